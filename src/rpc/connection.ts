import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { formatHostPort } from "../base/cluster/address.ts";
import {
  asOperatorErrorOrRethrow,
  getErrorMessage,
  OperatorError,
  type OperatorErrorCode,
} from "../base/errors.ts";
import { formatSystemError, getErrnoCode } from "../base/system-errors.ts";
import { formatDuration } from "../base/time/duration.ts";
import { type Millis, maxTimerDelay, seconds } from "../base/units.ts";
import { toRpcError } from "./errors.ts";
import { FramingError, MsgpackStreamReader } from "./framing.ts";
import {
  emptyBodyCodec,
  packRpcMessage,
  type RpcCommand,
  type RpcRequestBody,
  type RpcResponseBody,
  requestHeaderCodec,
  responseHeaderCodec,
  rpcCommandCodecs,
  rpcErrorMessages,
  rpcSocketOptions,
  rpcVersion,
} from "./messages.ts";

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
   * Timeout for commands that wait for the cluster. For a join, it is extended by this amount for
   * each address.
   */
  cluster: seconds(60),
};

export type RpcTimeouts = Readonly<typeof rpcTimeouts>;

export interface RpcConnectOptions {
  readonly host: string;
  readonly port: number;
  /** Auth token. Not sent if empty. */
  readonly authKey: string;
  readonly timeouts?: Partial<RpcTimeouts>;
}

/** Maximum response size, enough for a member list with a few hundred thousand entries. */
const maxResponseBytes = 64 * 1024 * 1024;

/** Receives the stream records that follow a request's response. */
interface RecordSubscriber {
  /** Called for each record of request `seq`. Throws `FramingError` if the record is malformed. */
  onRecord(record: unknown, seq: number): void;
  /** Called when the connection closes. */
  onClose?(error: OperatorError): void;
}

interface RpcResponse<C extends RpcCommand> {
  /** The agent's error message, or an empty string on success. */
  readonly error: string;
  /** The response body. After an error it is present only for commands that set `hasErrorBody`. */
  readonly body: RpcResponseBody<C> | undefined;
  readonly warnings: readonly string[];
}

/** An in-flight request. The connection does not limit how many there are. */
interface PendingRequest {
  readonly hasBody: boolean;
  /** Resolves the request. Throws `FramingError` if `body` does not match the command. */
  readonly settle: (error: string, body?: unknown, warnings?: readonly string[]) => void;
  readonly reject: (error: Error) => void;
}

/** The peer accepted the connection, but did not respond to the handshake as an RPC server does. */
export class HandshakeError extends OperatorError {}

/** The client side of an RPC connection. Matches responses and stream records to their requests. */
export class RpcConnection {
  readonly timeouts: RpcTimeouts;
  /** Resolves with the reason when the connection closes. */
  readonly closed: Promise<string>;
  readonly #socket: Socket;
  readonly #reader = new MsgpackStreamReader(maxResponseBytes);
  #lastSeq = 0;
  readonly #pending = new Map<number, PendingRequest>();
  /**
   * Active subscriptions by request sequence number. The connection does not limit their number.
   */
  readonly #subscribers = new Map<number, RecordSubscriber>();
  /** A response header whose body has not arrived yet. */
  #header: { readonly error: string; readonly seq: number } | undefined;
  #stallTimer: NodeJS.Timeout | undefined;
  /** Why the connection closed, or undefined while it is open. */
  #closeError: OperatorError | undefined;

  /** Connects, performs the handshake and authenticates. Throws `OperatorError` on failure. */
  static async open(target: RpcConnectOptions): Promise<RpcConnection> {
    const timeouts = { ...rpcTimeouts, ...target.timeouts };
    const socket = await dial(target.host, target.port, timeouts.connect);
    const connection = new RpcConnection(socket, timeouts);
    try {
      await connection.#handshake();
      if (target.authKey !== "") await connection.call("auth", target.authKey);
    } catch (error) {
      connection.end("connection closed");
      throw error;
    }
    return connection;
  }

  private constructor(socket: Socket, timeouts: RpcTimeouts) {
    this.#socket = socket;
    this.timeouts = timeouts;
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    socket.on("error", (error) => this.end(getErrorMessage(error)));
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
    body: RpcRequestBody<C>,
    timeout = this.timeouts.answer,
  ): Promise<RpcResponseBody<C>> {
    const response = await this.sendRequest(command, body, timeout);
    if (response.error !== "") throw toRpcError(response.error);
    // A successful response always includes the body if the command has one.
    return response.body as RpcResponseBody<C>;
  }

  /**
   * Sends a request and returns the response, including any agent error. Throws `OperatorError`
   * only if there is no response.
   */
  async sendRequest<C extends RpcCommand>(
    command: C,
    body: RpcRequestBody<C>,
    timeout: Millis,
  ): Promise<RpcResponse<C>> {
    if (this.#closeError !== undefined) throw this.#closeError;
    this.#lastSeq += 1;
    const seq = this.#lastSeq;
    const { hasErrorBody, request, response } = rpcCommandCodecs[command];
    this.#socket.write(
      packRpcMessage(requestHeaderCodec.encode({ command, seq }), request.encode(body)),
    );
    const { promise, reject, resolve } = Promise.withResolvers<RpcResponse<C>>();
    const settle = (error: string, value?: unknown, warnings: readonly string[] = []): void => {
      const shouldDecode = value !== undefined && (error === "" || hasErrorBody);
      resolve({ error, body: shouldDecode ? response.decode(value) : undefined, warnings });
      this.#pending.delete(seq);
    };
    this.#pending.set(seq, { hasBody: response !== emptyBodyCodec, settle, reject });
    const timer = this.endAfter(
      timeout,
      `no response from the agent within ${formatDuration(timeout)}`,
    );
    return await promise.finally(() => clearTimeout(timer));
  }

  /**
   * Sends a streaming request. Resolves with its sequence number once the agent has accepted it.
   */
  async subscribe<C extends "stream" | "monitor" | "query">(
    command: C,
    body: RpcRequestBody<C>,
    subscriber: RecordSubscriber,
  ): Promise<number> {
    const seq = this.#lastSeq + 1;
    this.#subscribers.set(seq, subscriber);
    try {
      await this.call(command, body);
    } catch (error) {
      this.#subscribers.delete(seq);
      throw error;
    }
    return seq;
  }

  /** Removes the subscriber of request `seq`. */
  unsubscribe(seq: number): void {
    this.#subscribers.delete(seq);
  }

  /**
   * Closes the connection and fails all pending requests and subscribers. Returns the close reason,
   * which is that of the first call if it is called repeatedly.
   */
  end(reason: string, code: OperatorErrorCode = "GOSSIPD_ERR_CONNECTION_CLOSED"): string {
    this.#closeError ??= new OperatorError(reason, { code });
    clearTimeout(this.#stallTimer);
    this.#socket.destroy();
    for (const [seq, { reject }] of this.#pending) {
      // An agent that closes the connection may first send its error in a header without a body.
      const agentError = this.#header?.seq === seq ? this.#header.error : "";
      reject(agentError ? toRpcError(agentError) : this.#closeError);
    }
    this.#pending.clear();
    for (const subscriber of this.#subscribers.values()) subscriber.onClose?.(this.#closeError);
    this.#subscribers.clear();
    return this.#closeError.message;
  }

  /** Closes the connection after `timeout` unless the caller clears the returned timer. */
  endAfter(timeout: Millis, reason: string): NodeJS.Timeout {
    return setTimeout(
      () => this.end(reason, "GOSSIPD_ERR_TIMEOUT"),
      Math.min(timeout, maxTimerDelay),
    );
  }

  async #handshake(): Promise<void> {
    const { error } = await this.sendRequest("handshake", rpcVersion, this.timeouts.answer).catch(
      (cause: unknown) => {
        throw new HandshakeError(asOperatorErrorOrRethrow(cause).message, { cause });
      },
    );
    if (error !== "") throw toRpcError(error);
  }

  #receive(chunk: Buffer): void {
    this.#reader.feed(chunk);
    try {
      for (let item = this.#reader.next(); item !== undefined; item = this.#reader.next()) {
        this.#handleValue(item.value);
      }
    } catch (error) {
      if (!(error instanceof FramingError)) throw error;
      this.end(`invalid response from the agent: ${error.message}`, "GOSSIPD_ERR_PROTOCOL");
    }
    clearTimeout(this.#stallTimer);
    if (this.#closeError !== undefined || !(this.#reader.hasPartialValue || this.#header)) return;
    this.#stallTimer = this.endAfter(this.timeouts.answer, "incomplete response from the agent");
  }

  /** Handles one decoded value: a header, a response body or a stream record. */
  #handleValue(value: unknown): void {
    if (this.#header !== undefined) {
      const { error, seq } = this.#header;
      this.#header = undefined;
      const pending = this.#pending.get(seq);
      if (pending !== undefined) pending.settle(error, value);
      else this.#subscribers.get(seq)?.onRecord(value, seq);
      return;
    }
    const { error, seq: echoed, warnings } = responseHeaderCodec.decode(value);
    const seq = Number(echoed);
    const pending = this.#pending.get(seq);
    if (pending === undefined && !this.#subscribers.has(seq)) {
      throw new FramingError(`unexpected sequence number ${seq}`);
    }
    // After these errors the agent sends no body and closes the connection.
    const isRejection =
      error === rpcErrorMessages.authRequired || error === rpcErrorMessages.command;
    if (pending !== undefined && (!pending.hasBody || isRejection))
      pending.settle(error, undefined, warnings);
    else this.#header = { error, seq };
  }
}

/**
 * Opens a TCP connection. On failure, throws an `OperatorError` with the same Go-style message as
 * Serf's client.
 */
async function dial(host: string, port: number, timeout: Millis): Promise<Socket> {
  const socket = connect({ host, port, ...rpcSocketOptions });
  const attempt = `dial tcp ${formatHostPort(host, port)}`;
  const onTimeout = () =>
    socket.destroy(new OperatorError(`${attempt}: i/o timeout`, { code: "GOSSIPD_ERR_TIMEOUT" }));
  const timer = setTimeout(onTimeout, Math.min(timeout, maxTimerDelay));
  try {
    await once(socket, "connect");
    return socket;
  } catch (error) {
    if (error instanceof OperatorError) throw error;
    // If the host has several addresses, there is one error per address.
    const first: unknown = error instanceof AggregateError ? error.errors[0] : error;
    const code = getErrnoCode(first);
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
