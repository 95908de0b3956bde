import type { KeyOperation, KeyReport } from "../base/cluster/key-report.ts";
import type { Member } from "../base/cluster/member.ts";
import { OperatorError } from "../base/errors.ts";
import type { Bytes, Millis } from "../base/units.ts";
import type {
  IntrospectionMethodName,
  IntrospectionMethods,
} from "../observe/introspection-methods.ts";
import type {
  MemberFilter,
  RpcCoordinate,
  RpcEvent,
  RpcQueryParams,
  RpcQueryReply,
  RpcStats,
} from "./api.ts";
import { RpcConnection, type RpcConnectOptions } from "./connection.ts";
import { toRpcError } from "./errors.ts";
import {
  eventRecordCodec,
  logRecordCodec,
  queryRecordCodec,
  rpcErrorMessages,
} from "./messages.ts";

/** A running query that the agent has accepted. */
export interface RemoteQuery {
  /** Ends the query early. Serf agents ignore the request. */
  readonly stop: () => Promise<void>;
  /**
   * Resolves when the query ends. Rejects with an `OperatorError` if the connection closes first.
   */
  readonly done: Promise<void>;
}

/**
 * Thrown by `RpcClient.ask` when the agent does not support the introspection method, because it is
 * a Serf agent.
 */
export class UnknownIntrospectionMethodError extends OperatorError {
  constructor(topic: string) {
    super(`the agent does not support the "${topic}" request (it is Serf)`, {
      code: "GOSSIPD_ERR_UNSUPPORTED",
    });
  }
}

/**
 * RPC client for gossipd and Serf agents. Every method rejects with an `OperatorError` that carries
 * either the agent's error message or a transport error. A transport error also closes the
 * connection.
 */
export class RpcClient {
  readonly #connection: RpcConnection;
  /** Whether the peer is a Serf agent. Determined lazily on the first `ask`. */
  #isSerf: boolean | undefined;

  /** Connects, performs the handshake and authenticates. */
  static async connect(target: RpcConnectOptions): Promise<RpcClient> {
    return new RpcClient(await RpcConnection.open(target));
  }

  private constructor(connection: RpcConnection) {
    this.#connection = connection;
  }

  /** Resolves with the reason when the connection closes. */
  get closed(): Promise<string> {
    return this.#connection.closed;
  }

  /** Returns the members that match `filter`, or all members. */
  async members(filter?: MemberFilter): Promise<readonly Member[]> {
    if (filter === undefined) return await this.#connection.call("members", undefined);
    return await this.#connection.call("members-filtered", filter);
  }

  /** Like {@link members}, but reports gossip's statuses even to a script of `-handler-pool`. */
  gossipMembers(filter?: MemberFilter): Promise<readonly Member[]> {
    return this.members({ name: "", status: "", tags: new Map(), ...filter, ignorePool: true });
  }

  /**
   * Joins the cluster through the addresses in `existing`. Resolves with the number that were
   * contacted successfully.
   */
  async join(existing: readonly string[], replay: boolean): Promise<number> {
    const timeout = this.#connection.timeouts.cluster * (1 + existing.length);
    return await this.#connection.call("join", { existing, replay }, timeout);
  }

  /** Returns the reasons why the member's drain was not confirmed. */
  async leave(): Promise<readonly string[]> {
    const timeout = this.#connection.timeouts.cluster;
    const { error, warnings } = await this.#connection.sendRequest("leave", undefined, timeout);
    if (error !== "") throw toRpcError(error);
    return warnings;
  }

  async forceLeave(node: string, prune: boolean): Promise<void> {
    await this.#connection.call("force-leave", { node, prune }, this.#connection.timeouts.cluster);
  }

  /** Removes the tags in `remove`, then applies `set`. */
  async setTags(set: ReadonlyMap<string, string>, remove: readonly string[]): Promise<void> {
    const body = { deleteTags: remove, tags: set };
    await this.#connection.call("tags", body, this.#connection.timeouts.cluster);
  }

  async userEvent(name: string, payload: Bytes, coalesce: boolean): Promise<void> {
    await this.#connection.call("event", { coalesce, name, payload });
  }

  async stats(): Promise<RpcStats> {
    return await this.#connection.call("stats", undefined);
  }

  /**
   * Subscribes to the events that match `filter`. Resolves with the sequence number to pass to
   * {@link stop}.
   */
  async stream(filter: string, listener: (event: RpcEvent) => void): Promise<number> {
    const onRecord = (record: unknown): void => listener(eventRecordCodec.decode(record));
    return await this.#connection.subscribe("stream", filter, { onRecord });
  }

  /** Streams the agent's log, starting with its buffered lines. */
  async monitor(level: string, listener: (line: string) => void): Promise<number> {
    const onRecord = (record: unknown): void => listener(logRecordCodec.decode(record));
    return await this.#connection.subscribe("monitor", level, { onRecord });
  }

  /** Cancels a stream or monitor subscription. */
  async stop(seq: number): Promise<void> {
    await this.#connection.call("stop", seq);
    this.#connection.unsubscribe(seq);
  }

  /**
   * Sends a query and resolves once the agent has accepted it. `listener` receives the acks and
   * responses.
   */
  async query(
    params: RpcQueryParams,
    listener: (reply: RpcQueryReply) => void,
  ): Promise<RemoteQuery> {
    const connection = this.#connection;
    const done = Promise.withResolvers<void>();
    // Avoid an unhandled rejection: a caller that stops the query does not await `done`.
    const ended = done.promise.catch(() => {});
    const onRecord = (value: unknown, seq: number): void => {
      const record = queryRecordCodec.decode(value);
      if (record.kind === "done") {
        connection.unsubscribe(seq);
        done.resolve();
      } else if (record.from !== "") {
        // Serf can send a record without a sender when a response races with the deadline.
        listener(record);
      }
    };
    const seq = await connection.subscribe("query", params, { onRecord, onClose: done.reject });
    const { answer, cluster } = connection.timeouts;
    const timeout = params.timeout === undefined ? cluster : params.timeout + answer;
    const timer = connection.endAfter(
      timeout,
      "timed out waiting for the agent to finish the query",
    );
    void ended.then(() => clearTimeout(timer));
    return { stop: () => connection.call("stop", seq), done: done.promise };
  }

  /** Responds to a query that was received as an event on this connection. */
  async respond(id: number, payload: Bytes): Promise<void> {
    await this.#connection.call("respond", { id, payload });
  }

  /**
   * Runs a keyring operation with a base64 `key`. Resolves with the report even if the operation
   * failed, and rejects only if the agent sent no report.
   */
  async keys(operation: KeyOperation, key = ""): Promise<KeyReport> {
    // The agent installs a key again before it uses it.
    const timeout = this.#connection.timeouts.cluster * (operation === "use" ? 2 : 1);
    const { error, body } =
      operation === "list"
        ? await this.#connection.sendRequest("list-keys", undefined, timeout)
        : await this.#connection.sendRequest(`${operation}-key`, key, timeout);
    if (body === undefined) throw toRpcError(error);
    return { ...body, error: error === "" ? undefined : error };
  }

  /** Returns the network coordinate of `node`, or undefined if the agent has none. */
  async coordinate(node: string): Promise<RpcCoordinate | undefined> {
    return await this.#connection.call("get-coordinate", node);
  }

  /**
   * Requests one of gossipd's introspection methods (observe/introspection-methods.ts). Rejects with {@link
   * UnknownIntrospectionMethodError} for a Serf agent without sending the request, because Serf would close the
   * connection.
   */
  async ask<Name extends IntrospectionMethodName>(
    topic: Name,
    request: IntrospectionMethods[Name]["ask"],
    timeout: Millis = this.#connection.timeouts.answer,
  ): Promise<IntrospectionMethods[Name]["answer"]> {
    this.#isSerf ??= isSerf(await this.stats());
    if (this.#isSerf) throw new UnknownIntrospectionMethodError(topic);
    const body = { body: JSON.stringify(request), topic };
    const { body: response, error } = await this.#connection.sendRequest("ask", body, timeout);
    if (error === rpcErrorMessages.command) throw new UnknownIntrospectionMethodError(topic);
    if (error !== "" || response === undefined) throw toRpcError(error);
    return JSON.parse(response) as IntrospectionMethods[Name]["answer"];
  }

  /** Like {@link ask}, but resolves with undefined if the agent does not support the topic. */
  async askIfSupported<Name extends IntrospectionMethodName>(
    topic: Name,
    request: IntrospectionMethods[Name]["ask"],
    timeout?: Millis,
  ): Promise<IntrospectionMethods[Name]["answer"] | undefined> {
    try {
      return await this.ask(topic, request, timeout);
    } catch (error) {
      const isUnknownTopic =
        error instanceof OperatorError && error.code === "GOSSIPD_ERR_UNSUPPORTED";
      if (!isUnknownTopic) throw error;
      return undefined;
    }
  }

  close(): void {
    this.#connection.end("connection closed");
  }
}

/**
 * Returns true if the stats come from a Serf agent. Serf reports a Go version as its runtime
 * version, whereas gossipd reports a Node.js version.
 */
function isSerf(stats: RpcStats): boolean {
  return /^go\d/.test(stats.get("runtime")?.get("version") ?? "");
}
