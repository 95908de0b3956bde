import { OperatorError } from "../base/errors.js";
import type { Bytes, Instant } from "../base/units.js";
import type { RpcEvent, RpcQuestion, StreamRecord, Unsubscribe } from "./api.js";
import type { Sequence } from "./codecs.js";
import type { RpcHost } from "./host.js";
import {
  checkRelayFactor,
  eventRecord,
  logRecord,
  packResponse,
  queryRecord,
  rpcErrors,
} from "./messages.js";
import { type Outlet, OutletFeed } from "./outlet.js";

/** The active subscriptions of one kind, keyed by their record queue. */
type Running = Map<OutletFeed, { readonly seq: Sequence; readonly end: Unsubscribe }>;

/**
 * One client's subscriptions: event streams, the log monitor and running queries. Each has a record
 * queue that the session opens after sending the response, so that records never precede it.
 */
export class Subscriptions {
  readonly #outlet: Outlet;
  readonly #client: string;
  readonly #host: RpcHost;
  /** Holds at most `limits.streams` entries. */
  readonly #streams: Running = new Map();
  /** Holds at most one entry. */
  readonly #monitors: Running = new Map();
  /** Holds at most `limits.runningQueries` entries. */
  readonly #queries: Running = new Map();
  /**
   * Queries that the client can respond to, by per-connection ID. Holds at most
   * `limits.pendingQueries` entries.
   */
  readonly #answerable = new Map<number, { readonly id: number; readonly until: Instant }>();
  #lastId = 0;

  constructor(outlet: Outlet, client: string, host: RpcHost) {
    this.#outlet = outlet;
    this.#client = client;
    this.#host = host;
  }

  stream(seq: Sequence, filter: string): OutletFeed {
    const { api, limits } = this.#host;
    for (const stream of this.#streams.values()) {
      if (stream.seq === seq) throw new OperatorError(rpcErrors.streamExists);
    }
    if (this.#streams.size >= limits.streams) {
      throw new OperatorError(`a connection can have ${limits.streams} streams`);
    }
    const feed = this.#feed(seq);
    const end = api.subscribe(filter, (event) => {
      const now = performance.now();
      feed.push(() => packResponse(seq, "", eventRecord.encode(this.#renumber(event, now))));
    });
    this.#streams.set(feed, { seq, end });
    return feed;
  }

  monitor(seq: Sequence, level: string): OutletFeed {
    if (this.#monitors.size > 0) throw new OperatorError(rpcErrors.monitorExists);
    const feed = this.#feed(seq);
    const end = this.#host.api.monitor(level, (line) => {
      feed.push(() => packResponse(seq, "", logRecord.encode(line)));
    });
    this.#monitors.set(feed, { seq, end });
    return feed;
  }

  query(seq: Sequence, question: RpcQuestion): OutletFeed {
    const { api, limits } = this.#host;
    checkRelayFactor(question.relayFactor);
    if (this.#queries.size >= limits.runningQueries) {
      throw new OperatorError(`a connection can have ${limits.runningQueries} queries at a time`);
    }
    const feed = this.#feed(seq);
    let isOver = false;
    const end = api.query(question, (record) => {
      const encode = (): Uint8Array => packResponse(seq, "", queryRecord.encode(record));
      if (record.kind !== "done") return feed.push(encode);
      isOver = true;
      this.#queries.delete(feed);
      feed.conclude(encode);
    });
    if (!isOver) this.#queries.set(feed, { seq, end });
    return feed;
  }

  /**
   * Cancels the subscription started by request `seq`. Unlike Serf, this also ends a query and
   * sends its `done` record immediately.
   */
  stop(seq: Sequence): void {
    for (const query of this.#queries.values()) if (query.seq === seq) query.end();
    cutOff(this.#streams, seq);
    cutOff(this.#monitors, seq);
  }

  /** Responds to the query with the per-connection ID `id`. */
  respond(id: number, payload: Bytes): void {
    const query = this.#answerable.get(id);
    if (query === undefined || query.until < performance.now()) {
      this.#answerable.delete(id);
      throw new OperatorError(rpcErrors.query);
    }
    this.#host.api.respond(query.id, payload);
  }

  /**
   * Cancels all subscriptions. Queries get no `done` record, so the client cannot mistake partial
   * results for complete ones.
   */
  close(): void {
    for (const running of [this.#queries, this.#streams, this.#monitors]) cutOff(running);
    this.#answerable.clear();
  }

  #feed(seq: Sequence): OutletFeed {
    const { counters, limits, log } = this.#host;
    return new OutletFeed(this.#outlet, limits.queuedRecords, (dropped, over) => {
      const facts = { client: this.#client, seq, dropped };
      if (!over) return log.warn(facts, "rpc client is too slow, dropping records");
      counters.droppedRecords += dropped;
      log.warn(facts, "rpc client was too slow, records dropped");
    });
  }

  /** Replaces the ID of a query event with a per-connection ID, starting at 1. */
  #renumber(event: StreamRecord, since: Instant): RpcEvent {
    if (event.kind !== "query") return event;
    for (const [oldest, { until }] of this.#answerable) {
      const isFull = this.#answerable.size >= this.#host.limits.pendingQueries;
      if (!isFull && until > performance.now()) break;
      this.#answerable.delete(oldest);
    }
    this.#lastId += 1;
    this.#answerable.set(this.#lastId, { id: event.id, until: since + event.expiresIn });
    return { ...event, id: this.#lastId };
  }
}

/**
 * Cancels the subscription with sequence number `onlySeq`, or all of them, without sending further
 * records.
 */
function cutOff(running: Running, only?: Sequence): void {
  for (const [feed, { end, seq }] of running) {
    if (only !== undefined && seq !== only) continue;
    running.delete(feed);
    feed.close();
    end();
  }
}
