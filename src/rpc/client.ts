import { deferred } from "../base/deferred.js";
import { OperatorError, type OperatorErrorCode } from "../base/errors.js";
import type { KeyOperation, KeyReport } from "../base/key-report.js";
import type { Member } from "../base/member.js";
import type { Bytes, Millis } from "../base/units.js";
import type { TopicName, Topics } from "../observe/topics.js";
import type {
  MemberFilter,
  QueryAnswer,
  RpcCoordinate,
  RpcEvent,
  RpcQuestion,
  Stats,
} from "./api.js";
import { RpcConnection, type RpcTarget } from "./connection.js";
import { toRpcError } from "./errors.js";
import { eventRecord, logRecord, queryRecord, rpcErrors } from "./messages.js";

/** A query that the agent has taken. */
export interface RemoteQuery {
  /** Ends it early; an agent of Serf's ignores that. */
  readonly stop: () => Promise<void>;
  /** Resolves when nothing more comes; rejects with an OperatorError if the connection is over before. */
  readonly done: Promise<void>;
}

/** The agent is one of Serf's, or older than the topic. */
export class UnknownTopicError extends OperatorError {
  constructor(topic: string) {
    super(
      `the agent does not know how to answer that (${topic}): it is one of Serf's, or an older gossipd`,
      { code: "GOSSIPD_ERR_UNSUPPORTED" },
    );
  }
}

/**
 * A client of an agent, gossipd's or Serf's. Every method rejects with an OperatorError that has
 * the agent's error text, or says why there is no answer; after the latter the connection is over.
 */
export class RpcClient {
  readonly #connection: RpcConnection;
  /** Whether the agent is one of Serf's; undefined until that is asked for. */
  #isSerf: boolean | undefined;

  /** Dials, shakes hands and authenticates. */
  static async connect(target: RpcTarget): Promise<RpcClient> {
    return new RpcClient(await RpcConnection.open(target));
  }

  private constructor(connection: RpcConnection) {
    this.#connection = connection;
  }

  /** Resolves when the connection is over, with the reason. */
  get closed(): Promise<string> {
    return this.#connection.closed;
  }

  /** All, or those that pass `filter`. */
  async members(filter?: MemberFilter): Promise<readonly Member[]> {
    if (filter === undefined) return await this.#connection.call("members", undefined);
    return await this.#connection.call("members-filtered", filter);
  }

  /** Resolves with the number of addresses that answered. */
  async join(existing: readonly string[], replay: boolean): Promise<number> {
    const patience = this.#connection.timeouts.cluster * (1 + existing.length);
    return await this.#connection.call("join", { existing, replay }, patience);
  }

  async leave(): Promise<void> {
    await this.#connection.call("leave", undefined, this.#connection.timeouts.cluster);
  }

  async forceLeave(node: string, prune: boolean): Promise<void> {
    await this.#connection.call("force-leave", { node, prune }, this.#connection.timeouts.cluster);
  }

  /** Deletes first, then sets. */
  async setTags(set: ReadonlyMap<string, string>, remove: readonly string[]): Promise<void> {
    const body = { deleteTags: remove, tags: set };
    await this.#connection.call("tags", body, this.#connection.timeouts.cluster);
  }

  async userEvent(name: string, payload: Bytes, coalesce: boolean): Promise<void> {
    await this.#connection.call("event", { coalesce, name, payload });
  }

  async stats(): Promise<Stats> {
    return await this.#connection.call("stats", undefined);
  }

  /** Follows the events that `filter` names; resolves with what {@link stop} takes. */
  async stream(filter: string, sink: (event: RpcEvent) => void): Promise<number> {
    const take = (record: unknown): void => sink(eventRecord.decode(record));
    return await this.#connection.follow("stream", filter, { take });
  }

  /** Follows the log, from the lines that the agent has kept on. */
  async monitor(level: string, sink: (line: string) => void): Promise<number> {
    const take = (record: unknown): void => sink(logRecord.decode(record));
    return await this.#connection.follow("monitor", level, { take });
  }

  /** Ends a stream or a monitor. */
  async stop(seq: number): Promise<void> {
    await this.#connection.call("stop", seq);
    this.#connection.forget(seq);
  }

  /** Asks the cluster; resolves when the agent has taken the query. `sink` gets what comes of it. */
  async query(question: RpcQuestion, sink: (answer: QueryAnswer) => void): Promise<RemoteQuery> {
    const connection = this.#connection;
    const done = deferred();
    // A caller that stops a query does not wait for its end.
    const ended = done.promise.catch(() => {});
    const take = (value: unknown, seq: number): void => {
      const record = queryRecord.decode(value);
      if (record.kind === "done") {
        connection.forget(seq);
        done.resolve();
      } else if (record.from !== "") {
        // Serf can send an answer without a sender when an answer and the deadline come together.
        sink(record);
      }
    };
    const end = (reason: string, code: OperatorErrorCode): void =>
      done.reject(new OperatorError(reason, { code }));
    const seq = await connection.follow("query", question, { take, end });
    const { answer, cluster } = connection.timeouts;
    const patience = question.timeout === undefined ? cluster : question.timeout + answer;
    const timer = connection.endAfter(patience, "the agent did not say that the query is over");
    void ended.then(() => clearTimeout(timer));
    return { stop: () => connection.call("stop", seq), done: done.promise };
  }

  /** Answers a query that came as an event on this connection. */
  async respond(id: number, payload: Bytes): Promise<void> {
    await this.#connection.call("respond", { id, payload });
  }

  /** `key` is in base64. The report is there also if the operation failed; rejects if the agent gave none. */
  async keys(operation: KeyOperation, key = ""): Promise<KeyReport> {
    const { cluster } = this.#connection.timeouts;
    const { error, body } =
      operation === "list"
        ? await this.#connection.exchange("list-keys", undefined, cluster)
        : await this.#connection.exchange(`${operation}-key`, key, cluster);
    if (body === undefined) throw toRpcError(error);
    return { ...body, error: error === "" ? undefined : error };
  }

  /** Where `node` is in Vivaldi's space; undefined if the agent does not know. */
  async coordinate(node: string): Promise<RpcCoordinate | undefined> {
    return await this.#connection.call("get-coordinate", node);
  }

  /**
   * Asks for what only our agents know (observe/topics.ts), with an answer as its types say. Serf's
   * reject with {@link UnknownTopicError}, and are not asked at all: they would close the connection.
   */
  async ask<Name extends TopicName>(
    topic: Name,
    ask: Topics[Name]["ask"],
    patience: Millis = this.#connection.timeouts.answer,
  ): Promise<Topics[Name]["answer"]> {
    this.#isSerf ??= isSerf(await this.stats());
    if (this.#isSerf) throw new UnknownTopicError(topic);
    const body = { body: JSON.stringify(ask), topic };
    const { body: answer, error } = await this.#connection.exchange("ask", body, patience);
    if (error === rpcErrors.command) throw new UnknownTopicError(topic);
    if (error !== "" || answer === undefined) throw toRpcError(error);
    return JSON.parse(answer) as Topics[Name]["answer"];
  }

  /** As {@link ask}; undefined if it is an agent of Serf's, or an older one. */
  async askIfKnown<Name extends TopicName>(
    topic: Name,
    ask: Topics[Name]["ask"],
  ): Promise<Topics[Name]["answer"] | undefined> {
    try {
      return await this.ask(topic, ask);
    } catch (thrown) {
      const isOlder = thrown instanceof OperatorError && thrown.code === "GOSSIPD_ERR_UNSUPPORTED";
      if (!isOlder) throw thrown;
      return undefined;
    }
  }

  close(): void {
    this.#connection.end("connection closed");
  }
}

/** Serf tells what version of Go it was built by, ours that of Node.js. */
function isSerf(stats: Stats): boolean {
  return /^go\d/.test(stats.get("runtime")?.get("version") ?? "");
}
