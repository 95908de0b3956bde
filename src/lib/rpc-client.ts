/// <reference lib="esnext.disposable" preserve="true" />
import { OperatorError } from "../base/errors.ts";
import type { Resolution } from "../observe/resolution.ts";
import type { RpcClient as WireClient } from "../rpc/client.ts";
import type { RpcConnectOptions } from "../rpc/connection.ts";
import {
  createInvalidArgumentError,
  type Payload,
  validateBoolean,
  validateFunction,
  validateString,
  validateStringArray,
  validateStringRecord,
  validateUserEventArgs,
} from "./arguments.ts";
import {
  iterateQueryReplies,
  rethrowJoinError,
  toClusterEvent,
  toKeyReport,
  toPublicMember,
  toPublicStats,
  toRpcMemberFilter,
  toRpcQuery,
} from "./conversions.ts";
import {
  type EventName,
  type EventOf,
  type Listener,
  matchesEventName,
  validateSubscription,
} from "./events.ts";
import { invokeListener } from "./listener-registry.ts";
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

/** Address and credentials of an agent's RPC server. */
export interface RpcAddress {
  /** Address as `host:port` or `[v6]:port`. Default: `127.0.0.1:7373`. */
  readonly address?: string | undefined;
  /** Auth token, which must match the agent's `rpcAuth`. Default: none. */
  readonly authKey?: string | undefined;
}

/**
 * An RPC client for a gossipd or Serf agent in another process. An agent can serve many clients.
 *
 * On failure, methods reject with an {@link OperatorError} that carries the agent's error message
 * or explains why there was no response. The request timeout is one minute for operations that wait
 * for other members, and ten seconds for all other operations. The connection is closed when a
 * request times out. The client keeps the process alive until {@link close} is called.
 *
 * @example
 * ```js
 * const client = await RpcClient.connect({ address: "127.0.0.1:7373" });
 * console.log(await client.members({ status: "alive" }));
 * client.close();
 * ```
 */
export class RpcClient {
  /** A promise that resolves when the connection closes. The value is the reason that it closed. */
  readonly closed: Promise<string>;
  readonly #connection: WireClient;

  /**
   * Connects to an agent, and authenticates if `authKey` is set. Rejects with an
   * {@link OperatorError} if the agent does not respond within ten seconds or the key is invalid.
   * If the agent requires a key and none is given, the connection succeeds but every request is
   * rejected.
   */
  static async connect(options: RpcAddress = {}): Promise<RpcClient> {
    checkNodeVersion("RpcClient");
    const target = parseRpcTarget(options);
    const wire = await import("../rpc/client.ts");
    return new RpcClient(await wire.RpcClient.connect(target));
  }

  private constructor(connection: WireClient) {
    this.#connection = connection;
    this.closed = connection.closed;
  }

  /**
   * Returns all members known to the agent, or only those that match `filter`. Rejects with an
   * {@link OperatorError} if a pattern is invalid.
   */
  async members(filter?: MemberFilter): Promise<readonly Member[]> {
    const patterns = filter === undefined ? undefined : toRpcMemberFilter(filter);
    return (await this.#connection.members(patterns)).map(toPublicMember);
  }

  /**
   * Resolves `name` (such as `web`, `_web._tcp` or `db1.node`) as the DNS server would, and reports
   * why each member is included or excluded. This method is not supported by Serf agents. The
   * agent's DNS server does not have to be enabled.
   */
  async resolve(name: string): Promise<Resolution> {
    return await this.#connection.ask("resolve", { name: validateString("name", name) });
  }

  /** Returns the agent's statistics, as shown by `gossipd info`. */
  async stats(): Promise<Stats> {
    return toPublicStats(await this.#connection.stats());
  }

  /**
   * Subscribes `listener` to events that match `name`. Events are delivered in order and are
   * coalesced in the same way as for event handlers. The promise resolves once the subscription is
   * active, and its value is a function that removes the listener. Rejects with an
   * {@link OperatorError} if `name` is not a valid event name.
   */
  async on<Name extends EventName>(
    name: Name,
    listener: Listener<EventOf<Name>>,
  ): Promise<() => Promise<void>> {
    validateSubscription(name, listener);
    const connection = this.#connection;
    return await this.#subscribe(name, listener, (emit) =>
      connection.stream(toStreamFilter(name), (record) => {
        const event = toClusterEvent(record, (id, payload) => connection.respond(id, payload));
        if (event !== undefined && matchesEventName(name, event)) emit(event as EventOf<Name>);
      }),
    );
  }

  /**
   * Streams the agent's log lines at `level` or above to `listener`, starting with the lines that
   * the agent has buffered. Resolves with a function that stops the stream. Rejects with an {@link
   * OperatorError} if `level` is invalid.
   */
  async monitor(
    level: "trace" | "debug" | "info" | "warn" | "err",
    listener: Listener<string>,
  ): Promise<() => Promise<void>> {
    validateFunction("listener", listener);
    return await this.#subscribe("the log", listener, (emit) =>
      this.#connection.monitor(validateString("level", level), emit),
    );
  }

  /**
   * Instructs the agent to join a cluster through the members at `addresses` (`host` or
   * `host:port`). Resolves with the number of members contacted, and rejects with an
   * {@link OperatorError} if no member responded. If `replay` is true (default: false), the agent
   * also receives user events sent before the agent started.
   */
  async join(
    addresses: readonly string[],
    { replay = false }: { readonly replay?: boolean | undefined } = {},
  ): Promise<number> {
    const joined = this.#connection.join(
      validateStringArray("addresses", addresses),
      validateBoolean("replay", replay),
    );
    return await joined.catch(rethrowJoinError);
  }

  /**
   * Instructs the agent to leave the cluster gracefully and shut down. Resolves once the agent has
   * left.
   */
  async leave(): Promise<void> {
    await this.#connection.leave();
  }

  /**
   * Forces the failed member `node` into the `left` state. If `prune` is true (default: false), the
   * member is removed from the member list immediately. No error is reported if the member does not
   * exist.
   */
  async forceLeave(
    node: string,
    { prune = false }: { readonly prune?: boolean | undefined } = {},
  ): Promise<void> {
    await this.#connection.forceLeave(
      validateString("node", node),
      validateBoolean("prune", prune),
    );
  }

  /**
   * Updates the agent's tags: deletes the keys in `remove`, then applies `set`. Other tags are
   * unchanged.
   */
  async setTags(set: StringRecord, remove: readonly string[] = []): Promise<void> {
    await this.#connection.setTags(
      validateStringRecord("set", set),
      validateStringArray("remove", remove),
    );
  }

  /**
   * Broadcasts a user event to all members. As with `gossipd event`, `coalesce` defaults to true.
   * When it is true and several events with the same name arrive within a short period, listeners
   * receive only the latest.
   */
  async userEvent(
    name: string,
    payload: Payload = "",
    { coalesce = true }: { readonly coalesce?: boolean | undefined } = {},
  ): Promise<void> {
    await this.#connection.userEvent(...validateUserEventArgs(name, payload, coalesce));
  }

  /**
   * Sends a query to the cluster, including the agent itself, and yields replies until the query
   * times out. The query is sent when iteration starts and is cancelled if iteration ends early.
   * Members are not required to respond.
   */
  query(
    name: string,
    payload: Payload = "",
    options: QueryOptions = {},
  ): AsyncGenerator<QueryReply, void, undefined> {
    return iterateQueryReplies((sink) =>
      this.#connection.query(toRpcQuery(name, payload, options), sink),
    );
  }

  /**
   * Adds the base64-encoded `key` to every member's keyring. All key operations reject with a
   * {@link KeyError} if any member reports an error or does not respond, or if the cluster is not
   * encrypted.
   */
  async installKey(key: string): Promise<KeyReport> {
    return toKeyReport(await this.#connection.keys("install", validateString("key", key)));
  }

  /** Makes `key` the primary encryption key on every member. The key must already be installed. */
  async useKey(key: string): Promise<KeyReport> {
    return toKeyReport(await this.#connection.keys("use", validateString("key", key)));
  }

  /** Removes `key` from every member's keyring. The primary key cannot be removed. */
  async removeKey(key: string): Promise<KeyReport> {
    return toKeyReport(await this.#connection.keys("remove", validateString("key", key)));
  }

  /** Lists the keys in the cluster and the number of members on which each key is installed. */
  async listKeys(): Promise<KeyReport> {
    return toKeyReport(await this.#connection.keys("list"));
  }

  /**
   * Returns the Vivaldi network coordinate of `node`, or undefined if the coordinate is not yet
   * available.
   */
  async coordinate(node: string): Promise<Coordinate | undefined> {
    return await this.#connection.coordinate(validateString("node", node));
  }

  /**
   * Returns the estimated round-trip time in milliseconds between `node` and `otherNode`, which
   * defaults to the agent. Returns undefined if either coordinate is unknown.
   */
  async rtt(node: string, otherNode?: string): Promise<number | undefined> {
    const otherName = otherNode ?? (await this.stats()).agent?.name ?? "";
    return estimateRtt(await this.coordinate(node), await this.coordinate(otherName));
  }

  /** Closes the connection and rejects all pending requests. */
  close(): void {
    this.#connection.close();
  }

  /** Calls {@link close} when a client declared with `using` goes out of scope. */
  [Symbol.dispose](): void {
    this.close();
  }

  /**
   * Opens a stream and passes its records to `listener`. Resolves with a function that stops the
   * stream.
   */
  async #subscribe<Item>(
    name: string,
    listener: Listener<Item>,
    open: (emit: (item: Item) => void) => Promise<number>,
  ) {
    let isStopped = false;
    const seq = await open((item) => {
      if (!isStopped) invokeListener(name, listener, item);
    });
    return async () => {
      if (isStopped) return;
      isStopped = true;
      await this.#connection.stop(seq);
    };
  }
}

/**
 * Returns the RPC stream filter for an event name. Filters are comma-separated, so for a name that
 * contains a comma this returns the whole event type and the client filters the events itself.
 */
function toStreamFilter(name: EventName): string {
  return name.includes(",") ? name.slice(0, name.indexOf(":")) : name;
}

/**
 * Validates and parses the connection options. Throws {@link OperatorError} if they are invalid.
 */
function parseRpcTarget({
  address = "127.0.0.1:7373",
  authKey = "",
}: RpcAddress): RpcConnectOptions {
  validateString("authKey", authKey);
  const [, bracketed, plain, digits] =
    /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(String(address)) ?? [];
  const host = bracketed ?? plain;
  const port = Number(digits);
  if (host !== undefined && port <= 65_535) return { host, port, authKey };
  throw createInvalidArgumentError(
    `"address" must be HOST:PORT or [IPV6]:PORT, got ${JSON.stringify(address)}`,
  );
}
