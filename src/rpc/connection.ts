import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { formatHostPort } from "../base/address.js";
import { deferred } from "../base/deferred.js";
import { OperatorError, type OperatorErrorCode, reasonOf } from "../base/errors.js";
import { systemCode, systemFault } from "../base/system-texts.js";
import { longestTimer, type Millis, seconds } from "../base/units.js";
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

/** The connection limit is Serf's. Its clients wait for answers without end. */
const rpcTimeouts = {
  connect: seconds(10),
  /** For an answer, counted from the request, and for the rest of a record that has begun. */
  answer: seconds(10),
  /** For the answer of a command that waits for the cluster; a join adds as much per address. */
  cluster: seconds(60),
};

export type RpcTimeouts = Readonly<typeof rpcTimeouts>;

export interface RpcTarget {
  readonly host: string;
  readonly port: number;
  /** Sent if it is not empty. */
  readonly authKey: string;
  readonly timeouts?: Partial<RpcTimeouts>;
}

/** Longest answer: that of an agent which knows some hundred thousand members. */
const maxAnswerBytes = 64 * 1024 * 1024;

/** What follows a request for longer than its answer. */
interface RecordTaker {
  /** Takes a record of the request `seq`. Throws FramingError if it is none. */
  take(record: unknown, seq: number): void;
  /** The connection is over. */
  end?(reason: string, code: OperatorErrorCode): void;
}

interface RpcAnswer<C extends RpcCommand> {
  /** Empty for success. */
  readonly error: string;
  /** With an error, it is only there for commands that say more in it. */
  readonly body: ResponseBody<C> | undefined;
}

/** A request that was sent. There are as many as the caller makes at once. */
interface Pending {
  readonly hasBody: boolean;
  /** Takes the answer. Throws FramingError if `body` is not that of the command. */
  readonly settle: (error: string, body?: unknown) => void;
  readonly reject: (error: Error) => void;
}

/** The client's end of a connection: requests with their answers, and the records that follow some. */
export class RpcConnection {
  readonly timeouts: RpcTimeouts;
  /** Resolves when the connection is over, with the reason. */
  readonly closed: Promise<string>;
  readonly #socket: Socket;
  readonly #reader = new ValueReader(maxAnswerBytes);
  #lastSeq = 0;
  readonly #pending = new Map<number, Pending>();
  /** By the Seq of the request; as many as the caller begins. */
  readonly #followers = new Map<number, RecordTaker>();
  /** A header whose body has not come yet. */
  #header: { readonly error: string; readonly seq: number } | undefined;
  #stalled: NodeJS.Timeout | undefined;
  #reason: string | undefined;
  /** The code that belongs to `#reason`. */
  #closeCode: OperatorErrorCode = "GOSSIPD_ERR_CONNECTION_CLOSED";

  /** Dials, shakes hands and authenticates. Throws OperatorError. */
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
    socket.on("error", (error) => this.end(reasonOf(error)));
    this.closed = new Promise((resolve) => {
      socket.on("close", () => resolve(this.end("connection closed by the agent")));
    });
  }

  /** The answer to a request. Throws OperatorError with the error in it, or if there is no answer. */
  async call<C extends RpcCommand>(
    command: C,
    body: RequestBody<C>,
    patience = this.timeouts.answer,
  ): Promise<ResponseBody<C>> {
    const answer = await this.exchange(command, body, patience);
    if (answer.error !== "") throw toRpcError(answer.error);
    // Without an error the body is there, if the command has one.
    return answer.body as ResponseBody<C>;
  }

  /** The answer to a request, an error or not. Throws OperatorError if there is no answer. */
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

  /** A request whose answer is followed by records; resolves with its Seq when it was accepted. */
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

  /** No record follows the request `seq` any more. */
  forget(seq: number): void {
    this.#followers.delete(seq);
  }

  /** Ends the connection, and with it all requests and followers; the first reason counts and is returned. */
  end(reason: string, code: OperatorErrorCode = "GOSSIPD_ERR_CONNECTION_CLOSED"): string {
    if (this.#reason === undefined) this.#closeCode = code;
    this.#reason ??= reason;
    clearTimeout(this.#stalled);
    this.#socket.destroy();
    for (const [seq, { reject }] of this.#pending) {
      // An agent that closes the connection says why in a header that no body follows.
      const said = this.#header?.seq === seq ? this.#header.error : "";
      reject(said ? toRpcError(said) : new OperatorError(this.#reason, { code: this.#closeCode }));
    }
    this.#pending.clear();
    for (const follower of this.#followers.values()) follower.end?.(this.#reason, this.#closeCode);
    this.#followers.clear();
    return this.#reason;
  }

  /** Ends the connection after `patience`, unless the caller clears the timer before. */
  endAfter(patience: Millis, reason: string): NodeJS.Timeout {
    return setTimeout(
      () => this.end(reason, "GOSSIPD_ERR_TIMEOUT"),
      Math.min(patience, longestTimer),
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

  /** Takes a header, the body of an answer, or a record. */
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
    // An agent that refuses a request in this way sends no body, and closes the connection.
    const isRefusal = error === rpcErrors.authRequired || error === rpcErrors.command;
    if (pending !== undefined && (!pending.hasBody || isRefusal)) pending.settle(error);
    else this.#header = { error, seq };
  }
}

/** Throws OperatorError in the words that Serf's users know. */
async function dial(host: string, port: number, timeout: Millis): Promise<Socket> {
  const socket = connect({ host, port, ...socketOptions });
  const attempt = `dial tcp ${formatHostPort(host, port)}`;
  const giveUp = () =>
    socket.destroy(new OperatorError(`${attempt}: i/o timeout`, { code: "GOSSIPD_ERR_TIMEOUT" }));
  const timer = setTimeout(giveUp, Math.min(timeout, longestTimer));
  try {
    await once(socket, "connect");
    return socket;
  } catch (thrown) {
    if (thrown instanceof OperatorError) throw thrown;
    // With several addresses of a host, there is one error for each.
    const first: unknown = thrown instanceof AggregateError ? thrown.errors[0] : thrown;
    const code = systemCode(first);
    if (code === "ENOTFOUND" || code === "EAI_AGAIN") {
      throw new OperatorError(`dial tcp: lookup ${host}: no such host`, {
        code: "GOSSIPD_ERR_HOST_NOT_FOUND",
      });
    }
    throw new OperatorError(`${attempt}: connect: ${systemFault(first)}`, {
      cause: first,
      code:
        code === "ECONNREFUSED" ? "GOSSIPD_ERR_CONNECTION_REFUSED" : "GOSSIPD_ERR_CONNECT_FAILED",
    });
  } finally {
    clearTimeout(timer);
  }
}
