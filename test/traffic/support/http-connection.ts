import { connect, type Socket } from "node:net";

export interface Request {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly host: string;
  readonly keepAlive: boolean;
}

export type Outcome = Answer | Loss;

/** A complete response with status 200. */
interface Answer {
  readonly kind: "answer";
  /** Name of the server that sent the response. */
  readonly by: string;
  /** Whether the peer will close the connection after this response. */
  readonly closes: boolean;
}

/**
 * How a request failed:
 *
 * - `connect`: the connection could not be established.
 * - `write`: the connection broke before the request was sent.
 * - `reused`: a reused keep-alive connection closed before the first response byte.
 * - `read`: a new connection closed before the first response byte.
 * - `cut`: the response was truncated.
 * - `timeout`: the response did not complete in time.
 * - `status`: the status was not 200.
 */
export type LossKind = "connect" | "write" | "reused" | "read" | "cut" | "timeout" | "status";

interface Loss {
  readonly kind: "loss";
  readonly how: LossKind;
  /** A one-line description, such as the error code or HTTP status. */
  readonly detail: string;
  /** Name of the server that sent the truncated or error response, if known. */
  readonly by: string | undefined;
}

const body = "a few bytes";

/** Maximum size of the response head. A longer one cannot have come from a test server. */
const maxHeadBytes = 16_384;

/** Number of leading body bytes to keep, in order to read the server's name. */
const keptBodyBytes = 64;

/** A minimal HTTP/1.1 client connection that sends one request at a time. */
export class HttpConnection {
  readonly #socket: Socket;
  #connected = false;
  /** Number of requests completed on this connection. */
  #served = 0;
  #ended = false;
  #reading: Reading | undefined;

  constructor(target: { readonly host: string; readonly port: number }) {
    this.#socket = connect({ ...target, noDelay: true });
    this.#socket.once("connect", () => {
      this.#connected = true;
    });
    this.#socket.on("data", (chunk: Buffer) => this.#reading?.take(chunk));
    this.#socket.on("end", () => this.#close("closed"));
    this.#socket.on("error", (error: NodeJS.ErrnoException) => {
      this.#close(error.code ?? error.message, error.syscall);
    });
    this.#socket.on("close", () => this.#close("closed"));
  }

  /** False as soon as the peer has closed the connection. */
  get usable(): boolean {
    return !this.#ended && !this.#socket.destroyed;
  }

  /** Sends one request and reads the response. Never rejects and never retries. */
  ask(request: Request, patience: number): Promise<Outcome> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        this.#reading?.fail(this.#connected ? "timeout" : "connect", `nothing in ${patience} ms`);
        this.destroy();
      }, patience);
      this.#reading = new Reading((outcome) => {
        clearTimeout(timer);
        this.#reading = undefined;
        this.#served += 1;
        resolve(outcome);
      });
      if (this.#ended) this.#close("closed");
      else this.#socket.write(textOf(request), "latin1");
    });
  }

  destroy(): void {
    this.#ended = true;
    this.#socket.destroy();
  }

  #close(detail: string, syscall = "read"): void {
    this.#ended = true;
    const reading = this.#reading;
    if (reading === undefined) return;
    if (!this.#connected) reading.fail("connect", detail);
    else if (reading.begun) reading.end(detail);
    else if (this.#served > 0) reading.fail("reused", `${syscall} ${detail}`);
    else reading.fail(syscall === "write" ? "write" : "read", detail);
  }
}

function textOf({ method, path, host, keepAlive }: Request): string {
  const head = `${method} ${path} HTTP/1.1\r\nhost: ${host}\r\n${keepAlive ? "" : "connection: close\r\n"}`;
  return method === "GET"
    ? `${head}\r\n`
    : `${head}content-type: text/plain\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
}

/** Incremental parser for one HTTP response. */
class Reading {
  readonly #done: (outcome: Outcome) => void;
  #head = "";
  #status = 0;
  #by: string | undefined;
  #closes = false;
  /**
   * Expected body length. Undefined until the head has been parsed, and Infinity if there is no
   * Content-Length.
   */
  #due: number | undefined;
  #got = 0;
  #start = "";
  /** Set if the response uses chunked transfer encoding. */
  #chunks: Chunks | undefined;

  constructor(done: (outcome: Outcome) => void) {
    this.#done = done;
  }

  /** Whether at least one byte has been received. */
  get begun(): boolean {
    return this.#head !== "";
  }

  take(chunk: Buffer): void {
    if (this.#due !== undefined) {
      this.#takeBody(chunk);
      return;
    }
    // The head rarely spans several chunks, so concatenating strings is cheap enough.
    const before = this.#head.length;
    this.#head += chunk.toString("latin1");
    const end = this.#head.indexOf("\r\n\r\n");
    if (end < 0) {
      if (this.#head.length > maxHeadBytes) this.fail("status", "no end of the head");
      return;
    }
    this.#readHead(this.#head.slice(0, end));
    const rest = chunk.subarray(end + 4 - before);
    if (rest.length > 0 || this.#due === 0) this.#takeBody(rest);
  }

  /** Called when the peer closes the connection after the response has started. */
  end(detail: string): void {
    if (this.#due === Number.POSITIVE_INFINITY && this.#chunks === undefined) this.#complete();
    else this.fail("cut", `${detail} after ${this.#got} of ${this.#due ?? "?"} bytes`);
  }

  fail(how: LossKind, detail: string): void {
    this.#done({ kind: "loss", how, detail, by: this.#by });
  }

  #readHead(head: string): void {
    this.#status = Number(/^HTTP\/1\.[01] (\d{3})/.exec(head)?.[1] ?? 0);
    const field = (name: string): string | undefined =>
      new RegExp(`^${name}: *(.*)$`, "im").exec(head)?.[1]?.trim();
    this.#by = field("x-served-by");
    this.#closes = /close/i.test(field("connection") ?? "");
    const length = field("content-length");
    if (/chunked/i.test(field("transfer-encoding") ?? "")) this.#chunks = new Chunks();
    this.#due = length === undefined ? Number.POSITIVE_INFINITY : Number(length);
  }

  #takeBody(chunk: Buffer): void {
    this.#got += chunk.length;
    if (this.#start.length < keptBodyBytes)
      this.#start += chunk.toString("latin1", 0, keptBodyBytes);
    if (this.#chunks?.take(chunk) === true || this.#got >= (this.#due ?? 0)) this.#complete();
  }

  #complete(): void {
    if (this.#status !== 200) {
      this.fail("status", `status ${this.#status}`);
      return;
    }
    // The first line of a chunked body is the chunk size, so skip it.
    const name = this.#chunks === undefined ? /^[^\r\n]*/ : /(?<=^[^\n]*\n)[^\r\n]*/;
    const by = this.#by ?? name.exec(this.#start)?.[0] ?? "";
    this.#done({ kind: "answer", by, closes: this.#closes });
  }
}

/** Detects the end of a chunked body. */
class Chunks {
  /** Bytes remaining in the current chunk, including its CRLF. */
  #left = 0;
  #line = "";

  /** Returns true when the last chunk has been reached. */
  take(bytes: Buffer): boolean {
    let at = 0;
    while (at < bytes.length) {
      if (this.#left > 0) {
        const taken = Math.min(this.#left, bytes.length - at);
        this.#left -= taken;
        at += taken;
        continue;
      }
      this.#line += String.fromCharCode(bytes[at] ?? 0);
      at += 1;
      if (!this.#line.endsWith("\r\n")) continue;
      const size = Number.parseInt(this.#line, 16);
      this.#line = "";
      // Test servers send no trailers, so the final CRLF arrives together with the last chunk.
      if (size === 0) return true;
      this.#left = size + 2;
    }
    return false;
  }
}
