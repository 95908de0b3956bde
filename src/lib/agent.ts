/// <reference lib="esnext.disposable" preserve="true" />
import type { Agent as Embedded } from "../agent/agent.js";
import type { KeyOperation } from "../base/key-report.js";
import type { Resolution } from "../observe/resolution.js";
import type { RpcApi } from "../rpc/api.js";
import { queryInProcess } from "../rpc/ask-members.js";
import type { AgentOptions } from "./agent-options.js";
import { flagOf, type Payload, pairsOf, textOf, textsOf, userEventOf } from "./arguments.js";
import { checkListener, type EventName, type EventOf, type Listener } from "./events.js";
import { Life } from "./life.js";
import { Listeners } from "./listeners.js";
import {
  type Coordinate,
  estimatedRtt,
  type Member,
  type MemberFilter,
  type Stats,
  type StringRecord,
} from "./members.js";
import type { KeyReport, QueryOptions, QueryReply } from "./queries.js";
import {
  callWithRpcCode,
  failJoin,
  keyReportOf,
  patternsOf,
  publicMember,
  publicStats,
  questionOf,
  repliesTo,
  rethrowWithRpcCode,
} from "./translation.js";

/**
 * A cluster member that runs inside the current process. It is the same agent that `gossipd agent`
 * runs.
 *
 * The agent responds to probes on the application's event loop, so blocking the loop for several
 * seconds causes other members to declare it failed. It keeps the process alive until {@link leave}
 * or {@link stop} is called.
 *
 * Failed operations throw or reject with an {@link OperatorError}. After the agent has stopped,
 * every method other than the read-only accessors fails in the same way.
 *
 * @example
 * ```js
 * const agent = await Agent.start({ name: "web1", tags: { role: "web" }, join: ["10.0.0.5"] });
 * agent.on("member-failed", ({ members }) => console.log("lost", members[0].name));
 * // ...
 * await agent.leave();
 * ```
 */
export class Agent {
  /**
   * Resolves with the reason once the agent has stopped, whether through {@link leave}, {@link
   * stop} or on its own.
   */
  readonly closed: Promise<string>;
  readonly #embedded: Embedded;
  readonly #listeners: Listeners;
  readonly #life: Life;

  /**
   * Starts an agent. Binds its sockets, starts the RPC server if `rpcAddr` is set, joins the `join`
   * addresses, and starts retrying the `retryJoin` addresses in the background. Events that occur
   * during startup are buffered, so listeners added immediately after the promise resolves receive
   * them.
   *
   * Rejects with a single-line {@link OperatorError} if an option is invalid, an address is in use,
   * a file cannot be read, or no `join` address responds. All resources are released in that case.
   */
  static async start(options: AgentOptions = {}): Promise<Agent> {
    // Imported lazily so that applications that only use `RpcClient` do not load the agent.
    const { startEmbedded } = await import("./embedded.js");
    const listeners = new Listeners();
    const life = new Life();
    const embedded = await startEmbedded(options, life, (event) => listeners.tell(event));
    setImmediate(() => listeners.release());
    return new Agent(embedded, listeners, life);
  }

  private constructor(embedded: Embedded, listeners: Listeners, life: Life) {
    this.#embedded = embedded;
    this.#listeners = listeners;
    this.#life = life;
    this.closed = life.closed;
  }

  /** The local member, with its current tags and advertised address. */
  get self(): Member {
    return publicMember(this.#embedded.context.serf.local);
  }

  /**
   * The `host:port` at which local RPC clients can reach the agent, or undefined if `rpcAddr` is
   * not set.
   */
  get rpcAddress(): string | undefined {
    return this.#embedded.context.listeners.rpc || undefined;
  }

  /**
   * Returns all known members, including the local one, sorted by name. If `filter` is given,
   * returns only the members that match. Throws an {@link OperatorError} if a pattern is invalid.
   */
  members(filter?: MemberFilter): readonly Member[] {
    const { api } = this.#embedded;
    const found = api.members(filter === undefined ? undefined : patternsOf(filter));
    return found.map(publicMember);
  }

  /**
   * Resolves `name` (such as `web`, `_web._tcp` or `db1.node`) as the DNS server would, and reports
   * why each member is included or excluded. Does not require `dnsAddr`.
   */
  async resolve(name: string): Promise<Resolution> {
    const { liveSettings, dns } = this.#embedded.context;
    return await this.#life.whileIt(() => dns.resolve(textOf("name", name), liveSettings.settings));
  }

  /** Returns the agent's statistics, as shown by `gossipd info`. */
  stats(): Stats {
    return publicStats(this.#embedded.api.stats());
  }

  /**
   * Subscribes `listener` to future events that match `name`. Events are delivered in order and are
   * coalesced in the same way as for event handlers. Returns an idempotent function that
   * unsubscribes. Throws an {@link OperatorError} if `name` is not a valid event name.
   */
  on<Name extends EventName>(name: Name, listener: Listener<EventOf<Name>>): () => void {
    checkListener(name, listener);
    return this.#listeners.add(name, listener);
  }

  /**
   * Joins a cluster through the members at `addresses` (`host` or `host:port`). Resolves with the
   * number of members contacted. Rejects with an {@link OperatorError} if none responded or the
   * agent has left. If `replay` is true (default: false), listeners also receive user events sent
   * before the join.
   */
  async join(
    addresses: readonly string[],
    { replay = false }: { readonly replay?: boolean | undefined } = {},
  ): Promise<number> {
    return await this.#ask((api) =>
      api.join(textsOf("addresses", addresses), flagOf("replay", replay)).catch(failJoin),
    );
  }

  /**
   * Gracefully leaves the cluster and stops the agent. Other members see it as `left`. This takes a
   * few seconds, and repeated calls wait for the first one to finish.
   */
  async leave(): Promise<void> {
    if (!this.#life.isOver) await this.#life.whileIt(() => this.#embedded.leave());
    await this.#life.end("left the cluster");
  }

  /**
   * Stops the agent immediately without notifying the cluster, so other members will see it as
   * `failed`. Running handlers are allowed to finish.
   */
  async stop(): Promise<void> {
    await this.#life.end("stopped");
  }

  /** Calls {@link leave}. Supports `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave();
  }

  /**
   * Forces the failed member `node` into the `left` state. If `prune` is true (default: false), the
   * member is removed from the member list immediately. An unknown name is not an error. Rejects
   * with an {@link OperatorError} if the intent is not broadcast within `broadcastTimeout`.
   */
  async forceLeave(
    node: string,
    { prune = false }: { readonly prune?: boolean | undefined } = {},
  ): Promise<void> {
    await this.#ask((api) => api.forceLeave(textOf("node", node), flagOf("prune", prune)));
  }

  /**
   * Updates the local member's tags: deletes the keys in `remove`, then applies `set`. Other tags
   * are unchanged. Resolves once the update has been broadcast. Rejects with an {@link
   * OperatorError} if the tags would exceed 512 bytes or the update is not broadcast within
   * `broadcastTimeout`.
   */
  async setTags(set: StringRecord, remove: readonly string[] = []): Promise<void> {
    await this.#ask((api) => api.setTags(pairsOf("set", set), textsOf("remove", remove))).catch(
      rethrowWithRpcCode,
    );
  }

  /**
   * Broadcasts a user event to all members, including the local one. If `coalesce` is true (the
   * default, as for `gossipd event`), listeners receive only the latest of several events with the
   * same name that arrive close together. Rejects with an {@link OperatorError} if the name and
   * payload exceed `userEventSizeLimit`.
   */
  async userEvent(
    name: string,
    payload: Payload = "",
    { coalesce = true }: { readonly coalesce?: boolean | undefined } = {},
  ): Promise<void> {
    this.#life.check();
    callWithRpcCode(() => this.#embedded.api.userEvent(...userEventOf(name, payload, coalesce)));
  }

  /**
   * Sends a query to the cluster, including the local member, and yields replies until the query
   * times out. The query is sent when iteration starts and is cancelled if iteration ends early.
   * Members are not required to respond. Rejects with an {@link OperatorError} if the name and
   * payload exceed `querySizeLimit` or `name` starts with `_serf_`.
   *
   * @example
   * ```js
   * for await (const reply of agent.query("load", "", { filterTags: { role: "web" } })) {
   *   if (reply.type === "response") console.log(reply.from, new
   *   TextDecoder().decode(reply.payload));
   * }
   * ```
   */
  query(
    name: string,
    payload: Payload = "",
    options: QueryOptions = {},
  ): AsyncGenerator<QueryReply, void, undefined> {
    return repliesTo(async (sink) => {
      this.#life.check();
      const question = questionOf(name, payload, options);
      const { stop, done } = callWithRpcCode(() =>
        queryInProcess(this.#embedded.api, question, sink),
      );
      return { stop, done: this.#life.whileIt(() => done) };
    });
  }

  /**
   * Adds the base64-encoded `key` to every member's keyring. Like all key operations, rejects with
   * a {@link KeyError} if a member fails or does not respond, or if the cluster is not encrypted.
   */
  async installKey(key: string): Promise<KeyReport> {
    return await this.#keys("install", key);
  }

  /** Makes `key` the primary encryption key on every member. The key must already be installed. */
  async useKey(key: string): Promise<KeyReport> {
    return await this.#keys("use", key);
  }

  /** Removes `key` from every member's keyring. The primary key cannot be removed. */
  async removeKey(key: string): Promise<KeyReport> {
    return await this.#keys("remove", key);
  }

  /** Lists the installed keys, with the number of members that have each one. */
  async listKeys(): Promise<KeyReport> {
    return await this.#keys("list", "");
  }

  /** Returns the Vivaldi network coordinate of `node`, or undefined if it is not known yet. */
  coordinate(node: string): Coordinate | undefined {
    return this.#embedded.api.coordinate(textOf("node", node));
  }

  /**
   * Returns the estimated round-trip time in milliseconds between `node` and `otherNode`, which
   * defaults to the local member. Returns undefined if either coordinate is unknown.
   */
  rtt(node: string, other: string = this.self.name): number | undefined {
    return estimatedRtt(this.coordinate(node), this.coordinate(other));
  }

  async #keys(operation: KeyOperation, key: string): Promise<KeyReport> {
    return keyReportOf(await this.#ask((api) => api.keys(operation, textOf("key", key))));
  }

  #ask<Result>(command: (api: RpcApi) => Promise<Result>): Promise<Result> {
    return this.#life.whileIt(() => command(this.#embedded.api));
  }
}
