import { connect, type Socket } from "node:net";

export interface Request {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly host: string;
  readonly keepAlive: boolean;
}

export type RequestOutcome = RequestSuccess | RequestFailure;

/** A complete response with status 200. */
interface RequestSuccess {
  readonly kind: "answer";
  /** Name of the server that sent the response. */
  readonly server: string;
  /** Whether the peer will close the connection after this response. */
  readonly willClose: boolean;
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
export type FailureKind = "connect" | "write" | "reused" | "read" | "cut" | "timeout" | "status";

interface RequestFailure {
  readonly kind: "loss";
  readonly failure: FailureKind;
  /** A one-line description, such as the error code or HTTP status. */
  readonly detail: string;
  /** Name of the server that sent the truncated or error response, if known. */
  readonly server: string | undefined;
}

const postBody = "a few bytes";

/** Maximum size of the response head. A longer one cannot have come from a test server. */
const maxHeadBytes = 16_384;

/** Number of leading body bytes to keep, in order to read the server's name. */
const bodyPrefixBytes = 64;

/** A minimal HTTP/1.1 client connection that sends one request at a time. */
export class HttpConnection {
  readonly #socket: Socket;
  #connected = false;
  /** Number of requests completed on this connection. */
  #completedRequests = 0;
  #ended = false;
  #parser: ResponseParser | undefined;

  constructor(target: { readonly host: string; readonly port: number }) {
    this.#socket = connect({ ...target, noDelay: true });
    this.#socket.once("connect", () => {
      this.#connected = true;
    });
    this.#socket.on("data", (chunk: Buffer) => this.#parser?.feed(chunk));
    this.#socket.on("end", () => this.#handleClose("closed"));
    this.#socket.on("error", (error: NodeJS.ErrnoException) => {
      this.#handleClose(error.code ?? error.message, error.syscall);
    });
    this.#socket.on("close", () => this.#handleClose("closed"));
  }

  /** False as soon as the peer has closed the connection. */
  get usable(): boolean {
    return !this.#ended && !this.#socket.destroyed;
  }

  /** Sends one request and reads the response. Never rejects and never retries. */
  send(request: Request, timeout: number): Promise<RequestOutcome> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        this.#parser?.fail(this.#connected ? "timeout" : "connect", `no response in ${timeout} ms`);
        this.destroy();
      }, timeout);
      this.#parser = new ResponseParser((outcome) => {
        clearTimeout(timer);
        this.#parser = undefined;
        this.#completedRequests += 1;
        resolve(outcome);
      });
      if (this.#ended) this.#handleClose("closed");
      else this.#socket.write(serializeRequest(request), "latin1");
    });
  }

  destroy(): void {
    this.#ended = true;
    this.#socket.destroy();
  }

  #handleClose(detail: string, syscall = "read"): void {
    this.#ended = true;
    const parser = this.#parser;
    if (parser === undefined) return;
    if (!this.#connected) parser.fail("connect", detail);
    else if (parser.hasStarted) parser.end(detail);
    else if (this.#completedRequests > 0) parser.fail("reused", `${syscall} ${detail}`);
    else parser.fail(syscall === "write" ? "write" : "read", detail);
  }
}

function serializeRequest({ method, path, host, keepAlive }: Request): string {
  const head = `${method} ${path} HTTP/1.1\r\nhost: ${host}\r\n${keepAlive ? "" : "connection: close\r\n"}`;
  return method === "GET"
    ? `${head}\r\n`
    : `${head}content-type: text/plain\r\ncontent-length: ${postBody.length}\r\n\r\n${postBody}`;
}

/** Incremental parser for one HTTP response. */
class ResponseParser {
  readonly #onComplete: (outcome: RequestOutcome) => void;
  #head = "";
  #status = 0;
  #servedBy: string | undefined;
  #closes = false;
  /**
   * Expected body length. Undefined until the head has been parsed, and Infinity if there is no
   * Content-Length.
   */
  #contentLength: number | undefined;
  #receivedBytes = 0;
  #bodyPrefix = "";
  /** Set if the response uses chunked transfer encoding. */
  #chunked: ChunkedBodyScanner | undefined;

  constructor(onComplete: (outcome: RequestOutcome) => void) {
    this.#onComplete = onComplete;
  }

  /** Whether at least one byte has been received. */
  get hasStarted(): boolean {
    return this.#head !== "";
  }

  feed(chunk: Buffer): void {
    if (this.#contentLength !== undefined) {
      this.#feedBody(chunk);
      return;
    }
    // The head rarely spans several chunks, so concatenating strings is cheap enough.
    const before = this.#head.length;
    this.#head += chunk.toString("latin1");
    const end = this.#head.indexOf("\r\n\r\n");
    if (end < 0) {
      if (this.#head.length > maxHeadBytes) this.fail("status", "response headers too long");
      return;
    }
    this.#parseHead(this.#head.slice(0, end));
    const rest = chunk.subarray(end + 4 - before);
    if (rest.length > 0 || this.#contentLength === 0) this.#feedBody(rest);
  }

  /** Called when the peer closes the connection after the response has started. */
  end(detail: string): void {
    if (this.#contentLength === Number.POSITIVE_INFINITY && this.#chunked === undefined)
      this.#complete();
    else
      this.fail(
        "cut",
        `${detail} after ${this.#receivedBytes} of ${this.#contentLength ?? "?"} bytes`,
      );
  }

  fail(failure: FailureKind, detail: string): void {
    this.#onComplete({ kind: "loss", failure, detail, server: this.#servedBy });
  }

  #parseHead(head: string): void {
    this.#status = Number(/^HTTP\/1\.[01] (\d{3})/.exec(head)?.[1] ?? 0);
    const field = (name: string): string | undefined =>
      new RegExp(`^${name}: *(.*)$`, "im").exec(head)?.[1]?.trim();
    this.#servedBy = field("x-served-by");
    this.#closes = /close/i.test(field("connection") ?? "");
    const length = field("content-length");
    if (/chunked/i.test(field("transfer-encoding") ?? "")) this.#chunked = new ChunkedBodyScanner();
    this.#contentLength = length === undefined ? Number.POSITIVE_INFINITY : Number(length);
  }

  #feedBody(chunk: Buffer): void {
    this.#receivedBytes += chunk.length;
    if (this.#bodyPrefix.length < bodyPrefixBytes)
      this.#bodyPrefix += chunk.toString("latin1", 0, bodyPrefixBytes);
    if (this.#chunked?.feed(chunk) === true || this.#receivedBytes >= (this.#contentLength ?? 0))
      this.#complete();
  }

  #complete(): void {
    if (this.#status !== 200) {
      this.fail("status", `status ${this.#status}`);
      return;
    }
    // The first line of a chunked body is the chunk size, so skip it.
    const name = this.#chunked === undefined ? /^[^\r\n]*/ : /(?<=^[^\n]*\n)[^\r\n]*/;
    const server = this.#servedBy ?? name.exec(this.#bodyPrefix)?.[0] ?? "";
    this.#onComplete({ kind: "answer", server, willClose: this.#closes });
  }
}

/** Detects the end of a chunked body. */
class ChunkedBodyScanner {
  /** Bytes remaining in the current chunk, including its CRLF. */
  #remaining = 0;
  #line = "";

  /** Returns true when the last chunk has been reached. */
  feed(bytes: Buffer): boolean {
    let offset = 0;
    while (offset < bytes.length) {
      if (this.#remaining > 0) {
        const taken = Math.min(this.#remaining, bytes.length - offset);
        this.#remaining -= taken;
        offset += taken;
        continue;
      }
      this.#line += String.fromCharCode(bytes[offset] ?? 0);
      offset += 1;
      if (!this.#line.endsWith("\r\n")) continue;
      const size = Number.parseInt(this.#line, 16);
      this.#line = "";
      // Test servers send no trailers, so the final CRLF arrives together with the last chunk.
      if (size === 0) return true;
      this.#remaining = size + 2;
    }
    return false;
  }
}
