/// <reference lib="esnext.disposable" preserve="true" />
import type { Agent as Embedded } from "../agent/agent.ts";
import type { KeyOperation } from "../base/cluster/key-report.ts";
import type { Resolution } from "../observe/resolution.ts";
import type { RpcApi } from "../rpc/api.ts";
import { queryInProcess } from "../rpc/query-members.ts";
import type { AgentOptions } from "./agent-options.ts";
import {
  type Payload,
  validateBoolean,
  validateString,
  validateStringArray,
  validateStringRecord,
  validateUserEventArgs,
} from "./arguments.ts";
import {
  callWithRpcCode,
  iterateQueryReplies,
  rethrowJoinError,
  rethrowWithRpcCode,
  toKeyReport,
  toPublicMember,
  toPublicStats,
  toRpcMemberFilter,
  toRpcQuery,
} from "./conversions.ts";
import { type EventName, type EventOf, type Listener, validateSubscription } from "./events.ts";
import { AgentLifecycle } from "./lifecycle.ts";
import { ListenerRegistry } from "./listener-registry.ts";
import {
  type Coordinate,
  estimateRtt,
  type Member,
  type MemberFilter,
  type Stats,
  type StringRecord,
} from "./members.ts";
import { checkNodeVersion } from "./node-version.ts";
import type { KeyReport, QueryOptions, QueryReply } from "./queries.ts";

/**
 * A cluster member that runs inside the current process. It behaves like the agent started by `gossipd agent`.
 *
 * The agent responds to probes on the application's event loop, so blocking the loop for several
 * seconds causes other members to declare it failed. It keeps the process alive until {@link leave}
 * or {@link stop} is called.
 *
 * Failed operations throw or reject with an {@link OperatorError}. After the agent has stopped, you
 * can still call `leave`, `stop` and the synchronous accessors, but all other methods fail with an
 * `OperatorError`.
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
   * A promise that resolves when the agent stops, either because {@link leave} or {@link stop} was
   * called or because the agent shut itself down. The value is the reason that the agent stopped.
   */
  readonly closed: Promise<string>;
  readonly #embedded: Embedded;
  readonly #listeners: ListenerRegistry;
  readonly #lifecycle: AgentLifecycle;

  /**
   * Starts an agent. Binds its sockets, starts the RPC server if `rpcAddr` is set, joins the `join`
   * addresses, and starts retrying the `retryJoin` addresses in the background. Events that occur
   * during startup are buffered, so listeners added immediately after the promise resolves receive
   * them.
   *
   * Rejects with a single-line {@link OperatorError} if an option is invalid, an address is in use,
   * a file cannot be read, or no `join` address responds. If startup fails, all resources are
   * released.
   */
  static async start(options: AgentOptions = {}): Promise<Agent> {
    checkNodeVersion("an embedded agent");
    // Imported lazily so that applications that only use `RpcClient` do not load the agent.
    const { launchEmbeddedAgent } = await import("./embedded.ts");
    const listeners = new ListenerRegistry();
    const lifecycle = new AgentLifecycle();
    const embedded = await launchEmbeddedAgent(options, lifecycle, (event) =>
      listeners.emit(event),
    );
    setImmediate(() => listeners.flush());
    return new Agent(embedded, listeners, lifecycle);
  }

  private constructor(embedded: Embedded, listeners: ListenerRegistry, lifecycle: AgentLifecycle) {
    this.#embedded = embedded;
    this.#listeners = listeners;
    this.#lifecycle = lifecycle;
    this.closed = lifecycle.closed;
  }

  /** The local member, with its current tags and advertised address. */
  get self(): Member {
    return toPublicMember(this.#embedded.context.serf.local);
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
    const members = api.members(filter === undefined ? undefined : toRpcMemberFilter(filter));
    return members.map(toPublicMember);
  }

  /**
   * Resolves `name` (such as `web`, `_web._tcp` or `db1.node`) as the DNS server would, and reports
   * why each member is included or excluded. The DNS server does not have to be enabled.
   */
  async resolve(name: string): Promise<Resolution> {
    const { liveSettings, dns } = this.#embedded.context;
    return await this.#lifecycle.runUntilClosed(() =>
      dns.resolve(validateString("name", name), liveSettings.settings),
    );
  }

  /** Returns the agent's statistics, as shown by `gossipd info`. */
  stats(): Stats {
    return toPublicStats(this.#embedded.api.stats());
  }

  /**
   * Subscribes `listener` to future events that match `name`. Events are delivered in order and are
   * coalesced in the same way as for event handlers. Returns a function that removes the listener
   * and is safe to call more than once. Throws an {@link OperatorError} if `name` is not a valid
   * event name.
   */
  on<Name extends EventName>(name: Name, listener: Listener<EventOf<Name>>): () => void {
    validateSubscription(name, listener);
    return this.#listeners.add(name, listener);
  }

  /**
   * Joins a cluster through the members at `addresses` (`host` or `host:port`). Resolves with the
   * number of members contacted. Rejects with an {@link OperatorError} if no member responded or
   * the agent has already left the cluster. If `replay` is true (default: false), listeners also
   * receive user events sent before the agent started.
   */
  async join(
    addresses: readonly string[],
    { replay = false }: { readonly replay?: boolean | undefined } = {},
  ): Promise<number> {
    return await this.#callApi((api) =>
      api
        .join(validateStringArray("addresses", addresses), validateBoolean("replay", replay))
        .catch(rethrowJoinError),
    );
  }

  /**
   * Gracefully leaves the cluster and stops the agent. Other members see the agent as `left`.
   * Leaving takes a few seconds. If a leave is already in progress, this method waits for it to
   * finish.
   */
  async leave(): Promise<void> {
    if (!this.#lifecycle.isClosed)
      await this.#lifecycle.runUntilClosed(() => this.#embedded.leave());
    await this.#lifecycle.close("left the cluster");
  }

  /**
   * Stops the agent without notifying the cluster, so other members will see it as `failed`.
   * Handlers that are still running after three seconds are terminated.
   */
  async stop(): Promise<void> {
    await this.#lifecycle.close("stopped");
  }

  /** Calls {@link leave} when an agent declared with `await using` goes out of scope. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave();
  }

  /**
   * Forces the failed member `node` into the `left` state. If `prune` is true (default: false), the
   * member is removed from the member list immediately. No error is reported if the member does not
   * exist. Rejects with an {@link OperatorError} if the change is not broadcast within
   * `broadcastTimeout`.
   */
  async forceLeave(
    node: string,
    { prune = false }: { readonly prune?: boolean | undefined } = {},
  ): Promise<void> {
    await this.#callApi((api) =>
      api.forceLeave(validateString("node", node), validateBoolean("prune", prune)),
    );
  }

  /**
   * Updates the local member's tags: deletes the keys in `remove`, then applies `set`. Other tags
   * are unchanged. Resolves once the update has been broadcast. Rejects with an {@link
   * OperatorError} if the tags would exceed 512 bytes or the update is not broadcast within
   * `broadcastTimeout`.
   */
  async setTags(set: StringRecord, remove: readonly string[] = []): Promise<void> {
    await this.#callApi((api) =>
      api.setTags(validateStringRecord("set", set), validateStringArray("remove", remove)),
    ).catch(rethrowWithRpcCode);
  }

  /**
   * Broadcasts a user event to all members, including the local one. As with `gossipd event`,
   * `coalesce` defaults to true. When it is true and several events with the same name arrive
   * within a short period, listeners receive only the latest. Rejects with an {@link OperatorError}
   * if the name and payload exceed `userEventSizeLimit`.
   */
  async userEvent(
    name: string,
    payload: Payload = "",
    { coalesce = true }: { readonly coalesce?: boolean | undefined } = {},
  ): Promise<void> {
    this.#lifecycle.throwIfClosed();
    callWithRpcCode(() =>
      this.#embedded.api.userEvent(...validateUserEventArgs(name, payload, coalesce)),
    );
  }

  /**
   * Sends a query to the cluster, including the local member, and yields replies until the query
   * times out. The query is sent when iteration starts and is cancelled if iteration ends early.
   * Members are not required to respond. Rejects with an {@link OperatorError} if the name and
   * payload exceed `querySizeLimit` or `name` starts with `_serf_`.
   *
   * @example
   * ```js
   * const decoder = new TextDecoder();
   * for await (const reply of agent.query("load", "", { filterTags: { role: "web" } })) {
   *   if (reply.type === "response") console.log(reply.from, decoder.decode(reply.payload));
   * }
   * ```
   */
  query(
    name: string,
    payload: Payload = "",
    options: QueryOptions = {},
  ): AsyncGenerator<QueryReply, void, undefined> {
    return iterateQueryReplies(async (sink) => {
      this.#lifecycle.throwIfClosed();
      const params = toRpcQuery(name, payload, options);
      const { stop, done } = callWithRpcCode(() =>
        queryInProcess(this.#embedded.api, params, sink),
      );
      return { stop, done: this.#lifecycle.runUntilClosed(() => done) };
    });
  }

  /**
   * Adds the base64-encoded `key` to every member's keyring. All key operations reject with a
   * {@link KeyError} if any member reports an error or does not respond, or if the cluster is not
   * encrypted.
   */
  async installKey(key: string): Promise<KeyReport> {
    return await this.#runKeyOperation("install", key);
  }

  /** Makes `key` the primary encryption key on every member. The key must already be installed. */
  async useKey(key: string): Promise<KeyReport> {
    return await this.#runKeyOperation("use", key);
  }

  /** Removes `key` from every member's keyring. The primary key cannot be removed. */
  async removeKey(key: string): Promise<KeyReport> {
    return await this.#runKeyOperation("remove", key);
  }

  /** Lists the keys in the cluster and the number of members on which each key is installed. */
  async listKeys(): Promise<KeyReport> {
    return await this.#runKeyOperation("list", "");
  }

  /** Returns the Vivaldi network coordinate of `node`, or undefined if it is not known yet. */
  coordinate(node: string): Coordinate | undefined {
    return this.#embedded.api.coordinate(validateString("node", node));
  }

  /**
   * Returns the estimated round-trip time in milliseconds between `node` and `otherNode`, which
   * defaults to the local member. Returns undefined if either coordinate is unknown.
   */
  rtt(node: string, otherNode: string = this.self.name): number | undefined {
    return estimateRtt(this.coordinate(node), this.coordinate(otherNode));
  }

  async #runKeyOperation(operation: KeyOperation, key: string): Promise<KeyReport> {
    return toKeyReport(
      await this.#callApi((api) => api.keys(operation, validateString("key", key))),
    );
  }

  #callApi<Result>(command: (api: RpcApi) => Promise<Result>): Promise<Result> {
    return this.#lifecycle.runUntilClosed(() => command(this.#embedded.api));
  }
}
