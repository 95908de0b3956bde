/// <reference lib="esnext.disposable" preserve="true" />
import { OperatorError } from "../base/errors.js";
import type { Resolution } from "../observe/resolution.js";
import type { RpcClient as WireClient } from "../rpc/client.js";
import type { RpcTarget } from "../rpc/connection.js";
import {
  checkFunction,
  flagOf,
  type Payload,
  pairsOf,
  textOf,
  textsOf,
  userEventOf,
} from "./arguments.js";
import { checkListener, type EventName, type EventOf, isWanted, type Listener } from "./events.js";
import { call } from "./listeners.js";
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
  clusterEvent,
  failJoin,
  keyReportOf,
  patternsOf,
  publicMember,
  publicStats,
  questionOf,
  repliesTo,
} from "./translation.js";

/** Where an agent serves RPC clients. */
export interface RpcAddress {
  /** As `host:port` or `[v6]:port`. Default: `127.0.0.1:7373`. */
  readonly address?: string | undefined;
  /** The agent's `rpcAuth`. Default: none. */
  readonly authKey?: string | undefined;
}

/**
 * A connection to an agent, gossipd's or Serf's, in another process: one agent may be asked by many.
 *
 * Every method rejects with an {@link OperatorError} that has the agent's words, or that says why
 * there is no answer: after ten seconds without one, a minute for what waits for the cluster, the
 * connection is over. It keeps the process running until {@link close}.
 *
 * @example
 * ```js
 * const client = await RpcClient.connect({ address: "127.0.0.1:7373" });
 * console.log(await client.members({ status: "alive" }));
 * client.close();
 * ```
 */
export class RpcClient {
  /** Resolves when the connection is over, with the reason. */
  readonly closed: Promise<string>;
  readonly #connection: WireClient;

  /**
   * Connects, and authenticates if there is a key; without one that is wanted, every method rejects.
   * Rejects with an {@link OperatorError} if no agent answers within ten seconds, or the key is wrong.
   */
  static async connect(to: RpcAddress = {}): Promise<RpcClient> {
    const target = rpcTarget(to);
    const wire = await import("../rpc/client.js");
    return new RpcClient(await wire.RpcClient.connect(target));
  }

  private constructor(connection: WireClient) {
    this.#connection = connection;
    this.closed = connection.closed;
  }

  /**
   * All members that the agent remembers; with a filter those that match. Rejects with an
   * {@link OperatorError} if a pattern cannot be read.
   */
  async members(filter?: MemberFilter): Promise<readonly Member[]> {
    const patterns = filter === undefined ? undefined : patternsOf(filter);
    return (await this.#connection.members(patterns)).map(publicMember);
  }

  /**
   * What a program gets that looks up `name` in DNS, such as `web`, `_web._tcp` or `db1.node`, and why each
   * member is in it or not. That needs no `dnsAddr` of the agent, but an agent of gossipd.
   */
  async resolve(name: string): Promise<Resolution> {
    return await this.#connection.ask("resolve", { name: textOf("name", name) });
  }

  /** Numbers and facts about the agent, as `gossipd info` shows them. */
  async stats(): Promise<Stats> {
    return publicStats(await this.#connection.stats());
  }

  /**
   * Calls `listener` for every event that `name` says, from when this resolves on, in order. What it
   * resolves with ends that. Events are told as handlers hear of them: collected first where that
   * merges what belongs together. Rejects with an {@link OperatorError} if there is no such event.
   */
  async on<Name extends EventName>(
    name: Name,
    listener: Listener<EventOf<Name>>,
  ): Promise<() => Promise<void>> {
    checkListener(name, listener);
    const connection = this.#connection;
    return await this.#follow(name, listener, (tell) =>
      connection.stream(streamFilter(name), (record) => {
        const event = clusterEvent(record, (id, payload) => connection.respond(id, payload));
        if (event !== undefined && isWanted(name, event)) tell(event as EventOf<Name>);
      }),
    );
  }

  /**
   * Calls `listener` with the agent's log lines of at least `level`: first those that it has kept,
   * then all that follow. What it resolves with ends that. Rejects with an {@link OperatorError} if
   * there is no such level.
   */
  async monitor(
    level: "trace" | "debug" | "info" | "warn" | "err",
    listener: Listener<string>,
  ): Promise<() => Promise<void>> {
    checkFunction("listener", listener);
    return await this.#follow("the log", listener, (tell) =>
      this.#connection.monitor(textOf("level", level), tell),
    );
  }

  /**
   * Makes the agent join the cluster of those at `addresses`, `host` or `host:port` each. Resolves
   * with how many answered, at least one; rejects with an {@link OperatorError} if none did. With
   * `replay` (default false) the agent is also told the user events from before.
   */
  async join(
    addresses: readonly string[],
    { replay = false }: { readonly replay?: boolean | undefined } = {},
  ): Promise<number> {
    const joined = this.#connection.join(textsOf("addresses", addresses), flagOf("replay", replay));
    return await joined.catch(failJoin);
  }

  /** Makes the agent leave the cluster gracefully and end; resolves when it has left. */
  async leave(): Promise<void> {
    await this.#connection.leave();
  }

  /**
   * Declares that the failed member `node` has left; with `prune` (default false) it is forgotten at
   * once. An unknown name is no error.
   */
  async forceLeave(
    node: string,
    { prune = false }: { readonly prune?: boolean | undefined } = {},
  ): Promise<void> {
    await this.#connection.forceLeave(textOf("node", node), flagOf("prune", prune));
  }

  /** Changes the agent's tags: deletes those of `remove`, then sets those of `set`; the others stay. */
  async setTags(set: StringRecord, remove: readonly string[] = []): Promise<void> {
    await this.#connection.setTags(pairsOf("set", set), textsOf("remove", remove));
  }

  /**
   * Tells all members that something happened. With `coalesce` (default true, as for `gossipd event`)
   * listeners who are told of several events of one name within a moment hear of the newest alone.
   */
  async userEvent(
    name: string,
    payload: Payload = "",
    { coalesce = true }: { readonly coalesce?: boolean | undefined } = {},
  ): Promise<void> {
    await this.#connection.userEvent(...userEventOf(name, payload, coalesce));
  }

  /**
   * Makes the agent ask members, itself included, and gives what they say until the time for answers
   * is over. The query is sent when the first reply is asked for, and given up if the loop is left; a
   * member that has no answer is silent.
   */
  query(
    name: string,
    payload: Payload = "",
    options: QueryOptions = {},
  ): AsyncGenerator<QueryReply, void, undefined> {
    return repliesTo((sink) => this.#connection.query(questionOf(name, payload, options), sink));
  }

  /**
   * Puts `key`, in base64, into the keyring of every member, beside the others. This and the other
   * three reject with a {@link KeyError}, an OperatorError with the report, if a member could not do
   * it or did not answer, or if the cluster is not encrypted.
   */
  async installKey(key: string): Promise<KeyReport> {
    return keyReportOf(await this.#connection.keys("install", textOf("key", key)));
  }

  /** Makes `key`, which must be installed, the one that all members encrypt with. */
  async useKey(key: string): Promise<KeyReport> {
    return keyReportOf(await this.#connection.keys("use", textOf("key", key)));
  }

  /** Takes `key`, which must not be in use, out of the keyring of every member. */
  async removeKey(key: string): Promise<KeyReport> {
    return keyReportOf(await this.#connection.keys("remove", textOf("key", key)));
  }

  /** Counts on how many members each key is. */
  async listKeys(): Promise<KeyReport> {
    return keyReportOf(await this.#connection.keys("list"));
  }

  /** Where the member `node` is in Vivaldi's space; undefined if the agent does not know (yet). */
  async coordinate(node: string): Promise<Coordinate | undefined> {
    return await this.#connection.coordinate(textOf("node", node));
  }

  /**
   * The estimated round-trip time between two members in milliseconds, `other` being the agent by
   * default; undefined unless the agent knows the coordinates of both.
   */
  async rtt(node: string, other?: string): Promise<number | undefined> {
    const far = other ?? (await this.stats()).agent?.name ?? "";
    return estimatedRtt(await this.coordinate(node), await this.coordinate(far));
  }

  /** Ends the connection; whatever waits for an answer rejects. */
  close(): void {
    this.#connection.close();
  }

  /** As {@link close}, for `using`. */
  [Symbol.dispose](): void {
    this.close();
  }

  /** Hands the records of a stream to `listener`, until the function that it resolves with is called. */
  async #follow<Item>(
    name: string,
    listener: Listener<Item>,
    open: (tell: (item: Item) => void) => Promise<number>,
  ) {
    let isOver = false;
    const seq = await open((item) => {
      if (!isOver) call(name, listener, item);
    });
    return async () => {
      if (isOver) return;
      isOver = true;
      await this.#connection.stop(seq);
    };
  }
}

/** A filter on the wire is a list with commas: what a name with one means is decided here. */
function streamFilter(name: EventName): string {
  return name.includes(",") ? name.slice(0, name.indexOf(":")) : name;
}

/** What is to be dialled. Throws {@link OperatorError}. */
function rpcTarget({ address = "127.0.0.1:7373", authKey = "" }: RpcAddress): RpcTarget {
  if (typeof authKey !== "string")
    throw new OperatorError('"authKey" must be a string', { code: "GOSSIPD_ERR_INVALID_ARGUMENT" });
  const [, bracketed, plain, digits] =
    /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(String(address)) ?? [];
  const host = bracketed ?? plain;
  const port = Number(digits);
  if (host !== undefined && port <= 65_535) return { host, port, authKey };
  throw new OperatorError(
    `"address" must be host:port or [v6]:port, not ${JSON.stringify(address)}`,
    { code: "GOSSIPD_ERR_INVALID_ARGUMENT" },
  );
}
