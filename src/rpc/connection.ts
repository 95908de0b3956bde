import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { formatHostPort } from "../base/address.js";
import { deferred } from "../base/deferred.js";
import { errorMessage, OperatorError, type OperatorErrorCode } from "../base/errors.js";
import { errnoCode, formatSystemError } from "../base/system-texts.js";
import { type Millis, maxTimerDelay, seconds } from "../base/units.js";
import { toRpcError } from "./errors.js";
import { FramingError, ValueReader } from "./framing.js";
import {
  commands,
  none,
  packMessage,
  type RequestBody,
  type ResponseBody,
  type RpcCommand,
  requestHeader,
  responseHeader,
  rpcErrors,
  rpcVersion,
  socketOptions,
} from "./messages.js";

/**
 * Default client timeouts. The connect timeout matches Serf's; Serf's client has no response
 * timeout.
 */
const rpcTimeouts = {
  connect: seconds(10),
  /**
   * Timeout for a response, measured from the request, and for the remainder of a partially
   * received record.
   */
  answer: seconds(10),
  /**
   * Timeout for commands that wait for the cluster. A join adds the same again for each address.
   */
  cluster: seconds(60),
};

export type RpcTimeouts = Readonly<typeof rpcTimeouts>;

export interface RpcTarget {
  readonly host: string;
  readonly port: number;
  /** Auth token. Not sent if empty. */
  readonly authKey: string;
  readonly timeouts?: Partial<RpcTimeouts>;
}

/** Maximum response size, enough for a member list with a few hundred thousand entries. */
const maxAnswerBytes = 64 * 1024 * 1024;

/** Receives the stream records that follow a request's response. */
interface RecordTaker {
  /** Called for each record of request `seq`. Throws `FramingError` if the record is malformed. */
  take(record: unknown, seq: number): void;
  /** Called when the connection closes. */
  end?(reason: string, code: OperatorErrorCode): void;
}

interface RpcAnswer<C extends RpcCommand> {
  /** The agent's error message, or an empty string on success. */
  readonly error: string;
  /** The response body. After an error it is present only for commands that set `explains`. */
  readonly body: ResponseBody<C> | undefined;
}

/** An in-flight request. Their number is bounded only by the caller's concurrency. */
interface Pending {
  readonly hasBody: boolean;
  /** Resolves the request. Throws `FramingError` if `body` does not match the command. */
  readonly settle: (error: string, body?: unknown) => void;
  readonly reject: (error: Error) => void;
}

/** The client side of an RPC connection. Matches responses and stream records to their requests. */
export class RpcConnection {
  readonly timeouts: RpcTimeouts;
  /** Resolves with the reason when the connection closes. */
  readonly closed: Promise<string>;
  readonly #socket: Socket;
  readonly #reader = new ValueReader(maxAnswerBytes);
  #lastSeq = 0;
  readonly #pending = new Map<number, Pending>();
  /** Active subscriptions by request sequence number. Bounded by the caller. */
  readonly #followers = new Map<number, RecordTaker>();
  /** A response header whose body has not arrived yet. */
  #header: { readonly error: string; readonly seq: number } | undefined;
  #stalled: NodeJS.Timeout | undefined;
  #reason: string | undefined;
  /** The code that belongs to `#reason`. */
  #closeCode: OperatorErrorCode = "GOSSIPD_ERR_CONNECTION_CLOSED";

  /** Connects, performs the handshake and authenticates. Throws `OperatorError` on failure. */
  static async open(target: RpcTarget): Promise<RpcConnection> {
    const timeouts = { ...rpcTimeouts, ...target.timeouts };
    const socket = await dial(target.host, target.port, timeouts.connect);
    const connection = new RpcConnection(socket, timeouts);
    try {
      await connection.call("handshake", rpcVersion);
      if (target.authKey !== "") await connection.call("auth", target.authKey);
    } catch (thrown) {
      connection.end("connection closed");
      throw thrown;
    }
    return connection;
  }

  private constructor(socket: Socket, timeouts: RpcTimeouts) {
    this.#socket = socket;
    this.timeouts = timeouts;
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    socket.on("error", (error) => this.end(errorMessage(error)));
    this.closed = new Promise((resolve) => {
      socket.on("close", () => resolve(this.end("connection closed by the agent")));
    });
  }

  /**
   * Sends a request and returns the response body. Throws `OperatorError` if the agent returns an
   * error or does not respond.
   */
  async call<C extends RpcCommand>(
    command: C,
    body: RequestBody<C>,
    patience = this.timeouts.answer,
  ): Promise<ResponseBody<C>> {
    const answer = await this.exchange(command, body, patience);
    if (answer.error !== "") throw toRpcError(answer.error);
    // A successful response always includes the body if the command has one.
    return answer.body as ResponseBody<C>;
  }

  /**
   * Sends a request and returns the response, including any agent error. Throws `OperatorError`
   * only if there is no response.
   */
  async exchange<C extends RpcCommand>(
    command: C,
    body: RequestBody<C>,
    patience: Millis,
  ): Promise<RpcAnswer<C>> {
    if (this.#reason !== undefined)
      throw new OperatorError(this.#reason, { code: this.#closeCode });
    this.#lastSeq += 1;
    const seq = this.#lastSeq;
    const { explains, request, response } = commands[command];
    this.#socket.write(packMessage(requestHeader.encode({ command, seq }), request.encode(body)));
    const { promise, reject, resolve } = deferred<RpcAnswer<C>>();
    const settle = (error: string, value?: unknown): void => {
      const isRead = value !== undefined && (error === "" || explains);
      resolve({ error, body: isRead ? response.decode(value) : undefined });
      this.#pending.delete(seq);
    };
    this.#pending.set(seq, { hasBody: response !== none, settle, reject });
    const timer = this.endAfter(patience, `no answer from the agent within ${patience / 1_000} s`);
    return await promise.finally(() => clearTimeout(timer));
  }

  /**
   * Sends a streaming request. Resolves with its sequence number once the agent has accepted it.
   */
  async follow<C extends "stream" | "monitor" | "query">(
    command: C,
    body: RequestBody<C>,
    follower: RecordTaker,
  ): Promise<number> {
    const seq = this.#lastSeq + 1;
    this.#followers.set(seq, follower);
    try {
      await this.call(command, body);
    } catch (thrown) {
      this.#followers.delete(seq);
      throw thrown;
    }
    return seq;
  }

  /** Removes the subscriber of request `seq`. */
  forget(seq: number): void {
    this.#followers.delete(seq);
  }

  /**
   * Closes the connection and fails all pending requests and subscribers. Returns the first reason
   * given.
   */
  end(reason: string, code: OperatorErrorCode = "GOSSIPD_ERR_CONNECTION_CLOSED"): string {
    if (this.#reason === undefined) this.#closeCode = code;
    this.#reason ??= reason;
    clearTimeout(this.#stalled);
    this.#socket.destroy();
    for (const [seq, { reject }] of this.#pending) {
      // An agent that closes the connection may first send its error in a header without a body.
      const said = this.#header?.seq === seq ? this.#header.error : "";
      reject(said ? toRpcError(said) : new OperatorError(this.#reason, { code: this.#closeCode }));
    }
    this.#pending.clear();
    for (const follower of this.#followers.values()) follower.end?.(this.#reason, this.#closeCode);
    this.#followers.clear();
    return this.#reason;
  }

  /** Closes the connection after `timeout` unless the caller clears the returned timer. */
  endAfter(patience: Millis, reason: string): NodeJS.Timeout {
    return setTimeout(
      () => this.end(reason, "GOSSIPD_ERR_TIMEOUT"),
      Math.min(patience, maxTimerDelay),
    );
  }

  #receive(chunk: Buffer): void {
    this.#reader.feed(chunk);
    try {
      for (let item = this.#reader.next(); item !== undefined; item = this.#reader.next()) {
        this.#take(item.value);
      }
    } catch (thrown) {
      if (!(thrown instanceof FramingError)) throw thrown;
      this.end(`the agent sent what is no answer: ${thrown.message}`, "GOSSIPD_ERR_PROTOCOL");
    }
    clearTimeout(this.#stalled);
    if (this.#reason !== undefined || !(this.#reader.partial || this.#header)) return;
    this.#stalled = this.endAfter(
      this.timeouts.answer,
      "the agent stopped in the middle of an answer",
    );
  }

  /** Handles one decoded value: a header, a response body or a stream record. */
  #take(value: unknown): void {
    if (this.#header !== undefined) {
      const { error, seq } = this.#header;
      this.#header = undefined;
      const pending = this.#pending.get(seq);
      if (pending !== undefined) pending.settle(error, value);
      else this.#followers.get(seq)?.take(value, seq);
      return;
    }
    const { error, seq: echoed } = responseHeader.decode(value);
    const seq = Number(echoed);
    const pending = this.#pending.get(seq);
    if (pending === undefined && !this.#followers.has(seq)) {
      throw new FramingError(`nothing was asked as ${seq}`);
    }
    // After these errors the agent sends no body and closes the connection.
    const isRefusal = error === rpcErrors.authRequired || error === rpcErrors.command;
    if (pending !== undefined && (!pending.hasBody || isRefusal)) pending.settle(error);
    else this.#header = { error, seq };
  }
}

/**
 * Opens a TCP connection. Throws an `OperatorError` with the Go-style message that Serf users know.
 */
async function dial(host: string, port: number, timeout: Millis): Promise<Socket> {
  const socket = connect({ host, port, ...socketOptions });
  const attempt = `dial tcp ${formatHostPort(host, port)}`;
  const giveUp = () =>
    socket.destroy(new OperatorError(`${attempt}: i/o timeout`, { code: "GOSSIPD_ERR_TIMEOUT" }));
  const timer = setTimeout(giveUp, Math.min(timeout, maxTimerDelay));
  try {
    await once(socket, "connect");
    return socket;
  } catch (thrown) {
    if (thrown instanceof OperatorError) throw thrown;
    // If the host has several addresses, there is one error per address.
    const first: unknown = thrown instanceof AggregateError ? thrown.errors[0] : thrown;
    const code = errnoCode(first);
    if (code === "ENOTFOUND" || code === "EAI_AGAIN") {
      throw new OperatorError(`dial tcp: lookup ${host}: no such host`, {
        code: "GOSSIPD_ERR_HOST_NOT_FOUND",
      });
    }
    throw new OperatorError(`${attempt}: connect: ${formatSystemError(first)}`, {
      cause: first,
      code:
        code === "ECONNREFUSED" ? "GOSSIPD_ERR_CONNECTION_REFUSED" : "GOSSIPD_ERR_CONNECT_FAILED",
    });
  } finally {
    clearTimeout(timer);
  }
}
