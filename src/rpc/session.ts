import type { Socket } from "node:net";
import { errorMessage, InvariantError, OperatorError } from "../base/errors.js";
import { parseObject } from "../base/json-object.js";
import type { KeyReport } from "../base/key-report.js";
import type { Sequence } from "./codecs.js";
import { FramingError, ValueReader } from "./framing.js";
import type { RpcHost } from "./host.js";
import {
  commands,
  isCommandName,
  none,
  packResponse,
  type RequestBody,
  type ResponseBody,
  type RpcCommand,
  requestHeader,
  rpcErrors,
  rpcVersion,
} from "./messages.js";
import { Outlet, type OutletFeed } from "./outlet.js";
import { Subscriptions } from "./subscriptions.js";

interface ActionResult<Body> {
  readonly error?: string | undefined;
  readonly body?: Body;
  /** Called after the response has been written. */
  readonly after?: () => void;
}

/** The handler for each RPC command. The message of a thrown error becomes the response's error. */
type Actions = {
  readonly [C in RpcCommand]: (
    body: RequestBody<C>,
    seq: Sequence,
  ) => Promise<ActionResult<ResponseBody<C>>> | Promise<void>;
};

/**
 * The server side of one client connection. Requests are served sequentially, in order of arrival.
 */
export class Session {
  readonly #socket: Socket;
  readonly #host: RpcHost;
  readonly #client: string;
  readonly #reader: ValueReader;
  readonly #outlet: Outlet;
  readonly #subscriptions: Subscriptions;
  readonly #actions: Actions;
  #shookHands = false;
  #authenticated: boolean;
  /** A request header whose body has not arrived yet. */
  #header: { readonly command: RpcCommand; readonly seq: Sequence } | undefined;
  /** Active while waiting for the handshake, the auth token or the rest of a request. */
  #deadline: NodeJS.Timeout | undefined;

  constructor(socket: Socket, client: string, host: RpcHost) {
    this.#socket = socket;
    this.#client = client;
    this.#host = host;
    this.#authenticated = host.isToken === undefined;
    this.#reader = new ValueReader(host.limits.requestBytes);
    this.#outlet = new Outlet(socket);
    this.#subscriptions = new Subscriptions(this.#outlet, client, host);
    this.#actions = this.#actionsOf(host);
    // A socket error is always followed by `close`, which does the cleanup.
    socket.on("error", () => {});
    socket.on("close", () => this.#subscriptions.close());
  }

  /** Serves the client until it disconnects or violates the protocol. */
  async run(): Promise<void> {
    this.#expect();
    try {
      await this.#read();
    } catch (thrown) {
      if (thrown instanceof FramingError) {
        const facts = { client: this.#client, reason: thrown.message };
        this.#host.log.warn(facts, "malformed rpc request, closing the connection");
      } else if (!this.#socket.destroyed) {
        throw thrown;
      }
    }
    this.finish();
  }

  /** Closes the connection once pending output is flushed, or after `flushTimeout`. */
  finish(): void {
    clearTimeout(this.#deadline);
    this.#subscriptions.close();
    if (this.#socket.destroyed) return;
    this.#socket.end();
    // Discard unread input. Otherwise the close would become a TCP reset and the last response
    // could be lost.
    this.#socket.resume();
    const timer = setTimeout(() => this.#socket.destroy(), this.#host.limits.flushTimeout);
    this.#socket.once("close", () => clearTimeout(timer));
  }

  /** Reads and serves requests. The socket is not read while a request is being served. */
  async #read(): Promise<void> {
    for await (const chunk of this.#socket.iterator({ destroyOnReturn: false })) {
      this.#reader.feed(chunk as Buffer);
      for (let item = this.#reader.next(); item !== undefined; item = this.#reader.next()) {
        if (!(await this.#take(item.value))) return;
      }
      if (this.#reader.partial || this.#header !== undefined) this.#expect();
    }
  }

  #expect(): void {
    this.#deadline ??= setTimeout(() => {
      const facts = { client: this.#client, limit: this.#host.limits.requestTimeout };
      this.#host.log.warn(facts, "rpc request not complete in time, closing the connection");
      this.#socket.destroy();
    }, this.#host.limits.requestTimeout);
  }

  #relent(): void {
    clearTimeout(this.#deadline);
    this.#deadline = undefined;
  }

  /** Handles a request header or body. Returns false if the connection must be closed. */
  async #take(value: unknown): Promise<boolean> {
    if (this.#socket.destroyed) return false;
    if (this.#header !== undefined) {
      const { command, seq } = this.#header;
      this.#header = undefined;
      return this.#serve(command, seq, value);
    }
    const { command, seq } = requestHeader.decode(value);
    if (!this.#shookHands && command !== "handshake") {
      this.#outlet.send(packResponse(seq, rpcErrors.handshakeRequired));
      return false;
    }
    if (!isCommandName(command)) {
      if (!this.#authenticated && command !== "") return await this.#turnDown(seq);
      this.#outlet.send(packResponse(seq, rpcErrors.command));
      return false;
    }
    if (commands[command].request === none) return this.#serve(command, seq, undefined);
    this.#header = { command, seq };
    return true;
  }

  async #serve(command: RpcCommand, seq: Sequence, value: unknown): Promise<boolean> {
    if (this.isAdmitted) this.#relent();
    if (!this.#authenticated && command !== "handshake" && command !== "auth") {
      // Serf leaves the body in the stream and misreads it as the next header. We consume it
      // instead.
      return await this.#turnDown(seq);
    }
    this.#host.counters.requests += 1;
    const { error = "", body, after } = await this.#attempt(command, seq, value);
    this.#outlet.send(packResponse(seq, error, body));
    after?.();
    if (this.isAdmitted) this.#relent();
    await this.#outlet.ready();
    return true;
  }

  /**
   * Whether the client has completed the handshake and authentication. Until then its requests do
   * not extend the deadline, so unauthenticated clients cannot hold all connections.
   */
  get isAdmitted(): boolean {
    return this.#shookHands && this.#authenticated;
  }

  async #turnDown(seq: Sequence): Promise<boolean> {
    this.#outlet.send(packResponse(seq, rpcErrors.authRequired));
    await this.#outlet.ready();
    return true;
  }

  /**
   * Runs a command and returns its result with the body encoded. Throws `FramingError` if `value`
   * is not a valid request body.
   */
  async #attempt<C extends RpcCommand>(
    command: C,
    seq: Sequence,
    value: unknown,
  ): Promise<ActionResult<unknown>> {
    const { request, response } = commands[command];
    const asked = request.decode(value);
    // Clients read a body even after an error, so send one with zero values.
    const encode = (body = response.decode(undefined)) => response.encode(body);
    try {
      const answer = (await this.#actions[command](asked, seq)) ?? {};
      return { ...answer, body: encode(answer.body) };
    } catch (thrown) {
      if (thrown instanceof InvariantError) throw thrown;
      const reason = errorMessage(thrown);
      if (!(thrown instanceof OperatorError)) {
        this.#host.log.error({ command, reason }, "rpc request failed");
      }
      return { error: reason, body: encode() };
    }
  }

  #actionsOf({ api, isToken, limits, onLeft }: RpcHost): Actions {
    const subscriptions = this.#subscriptions;
    const followedBy = (feed: OutletFeed) => ({ after: () => feed.open() });
    const reporting = (report: KeyReport) => ({ error: report.error, body: report });
    return {
      handshake: async (version) => {
        if (version !== rpcVersion) throw new OperatorError(rpcErrors.version);
        if (this.#shookHands) throw new OperatorError(rpcErrors.handshakeRepeated);
        this.#shookHands = true;
      },
      auth: async (token) => {
        const isRight = isToken?.(token) ?? token === "";
        if (!isRight) throw new OperatorError(rpcErrors.authInvalid);
        this.#authenticated = true;
      },
      ask: async ({ body, topic }) => {
        const asked = parseObject(body);
        if (asked === undefined) return { error: "the body of an ask has to be an object of JSON" };
        return { body: JSON.stringify(await api.ask(topic, asked)) };
      },
      join: async ({ existing, replay }) => ({ body: await api.join(existing, replay) }),
      leave: async () => {
        await api.leave();
        return { after: () => void this.#outlet.flushed(limits.flushTimeout).then(onLeft) };
      },
      "force-leave": ({ node, prune }) => api.forceLeave(node, prune),
      event: async ({ coalesce, name, payload }) => api.userEvent(name, payload, coalesce),
      tags: ({ deleteTags, tags }) => api.setTags(tags, deleteTags),
      members: async () => ({ body: api.members() }),
      "members-filtered": async (filter) => ({ body: api.members(filter) }),
      stats: async () => ({ body: api.stats() }),
      "get-coordinate": async (node) => ({ body: api.coordinate(node) }),
      stream: async (filter, seq) => followedBy(subscriptions.stream(seq, filter)),
      monitor: async (level, seq) => followedBy(subscriptions.monitor(seq, level)),
      query: async (question, seq) => followedBy(subscriptions.query(seq, question)),
      stop: async (seq) => subscriptions.stop(seq),
      respond: async ({ id, payload }) => subscriptions.respond(id, payload),
      "install-key": async (key) => reporting(await api.keys("install", key)),
      "use-key": async (key) => reporting(await api.keys("use", key)),
      "remove-key": async (key) => reporting(await api.keys("remove", key)),
      "list-keys": async () => reporting(await api.keys("list", "")),
    };
  }
}
