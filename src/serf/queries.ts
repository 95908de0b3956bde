import { OperatorError } from "../base/errors.js";
import { intBelow } from "../base/random.js";
import type { Bytes, Instant, Millis } from "../base/units.js";
import { queryTimeout } from "../swim/scaling.js";
import { encodeFilter, encodeSerfMessage } from "../wire/serf-codec.js";
import {
  flagAck,
  type LamportTime,
  type QueryMessage,
  type QueryResponse,
} from "../wire/serf-messages.js";
import type { SerfBaseContext } from "./base-context.js";
import type { Broadcasts } from "./broadcasts.js";
import type { QueryInbox } from "./query-inbox.js";

type QueryNeeds = SerfBaseContext & { readonly broadcasts: Broadcasts; readonly inbox: QueryInbox };

/** A question to the group. */
export interface QueryQuestion {
  readonly name: string;
  readonly payload: Bytes | undefined;
  /** Only these answer; empty for all. */
  readonly filterNodes: readonly string[];
  /** Tag to regular expression, not anchored; only members that match all of them answer. */
  readonly filterTags: ReadonlyMap<string, string>;
  /** True if those that are meant say at once that they heard of it. */
  readonly requestAck: boolean;
  /** Through how many others each answer is sent as well, 0 to 255. */
  readonly relayFactor: number;
  /** How long answers count; undefined or not above 0: the default, which grows with the group. */
  readonly timeout: Millis | undefined;
}

/** A question to all members that asks for no acks and no relays, with the default timeout. */
export function plainQuestion(name: string, payload: Bytes): QueryQuestion {
  return {
    name,
    payload,
    filterNodes: [],
    filterTags: new Map(),
    requestAck: false,
    relayFactor: 0,
    timeout: undefined,
  };
}

/** Hears the answers; called while a packet or a timer is handled. */
export interface QueryListener {
  /** At most once for each `from`. */
  handleAck?(now: Instant, from: string): void;
  /** At most once for each `from`; `payload` is the listener's. */
  handleResponse(now: Instant, from: string, payload: Bytes): void;
  /** Once, at the deadline, or when {@link RunningQuery.end} is called. Nothing comes after it. */
  handleDone(now: Instant): void;
}

/** A query whose answers are still collected. */
export interface RunningQuery {
  readonly deadline: Instant;
  /** Stops collecting; does nothing if that has happened. */
  end(now: Instant): void;
}

/** Serf's QueryTimeoutMult. */
const timeoutMult = 16;

/** Serf's protocol; members of older ones still answer. */
const firstProtocolWithQueries = 4;

/** Queries of ours at one time; any beyond are refused. */
const maxRunning = 4_096;

/**
 * How many may answer one query besides those that were here when it was asked: members that join
 * meanwhile. Further answers come from no real member.
 */
const latecomers = 128;

/** Ids have 31 random bits, as Serf's. */
const idBound = 2 ** 31;

/** Collects the answers to one query: one ack and one response of each sender. */
interface Collector extends RunningQuery {
  readonly ltime: LamportTime;
  readonly wantsAcks: boolean;
  readonly listener: QueryListener;
  /** Each at most {@link capacity}. */
  readonly acks: Set<string>;
  readonly responses: Set<string>;
  readonly capacity: number;
}

/** Queries of ours: each is gossiped, and its answers are collected until its deadline. */
export class Queries {
  readonly #ctx: QueryNeeds;
  /**
   * By id, at most {@link maxRunning}. Serf goes by the Lamport time alone; here two queries of one
   * time, as a clock at its end gives them, do not replace each other.
   */
  readonly #running = new Map<number, Collector>();

  constructor(ctx: QueryNeeds) {
    this.#ctx = ctx;
  }

  /** How many collect answers now. */
  get running(): number {
    return this.#running.size;
  }

  /**
   * Asks all members, us included. Nothing reaches `listener` during the call. Throws
   * {@link OperatorError} if the query is too long, too many are running, or we speak a protocol
   * that has no queries.
   */
  start(now: Instant, question: QueryQuestion, listener: QueryListener): RunningQuery {
    const { broadcasts, config, inbox, swim, timers } = this.#ctx;
    if (config.delegateVersion < firstProtocolWithQueries) {
      throw new OperatorError("Feature not supported");
    }
    const message = this.#messageOf(question);
    const encoded = encodeSerfMessage(message);
    const limit = config.querySizeLimit;
    if (encoded.length > limit) throw new OperatorError(`query exceeds limit of ${limit} bytes`);
    if (this.#running.size >= maxRunning) {
      throw new OperatorError(`more than ${maxRunning} queries are running`);
    }
    const deadline = now + message.timeout;
    const { id, ltime } = message;
    const collector: Collector = {
      ltime,
      deadline,
      wantsAcks: question.requestAck,
      listener,
      acks: new Set(),
      responses: new Set(),
      capacity: swim.members.here + latecomers,
      end: (then) => {
        if (this.#running.get(id) !== collector) return;
        this.#running.delete(id);
        // The timer holds on to the collector until the deadline.
        collector.acks.clear();
        collector.responses.clear();
        listener.handleDone(then);
      },
    };
    this.#running.set(id, collector);
    timers.at(deadline, collector.end);
    inbox.handle(now, message);
    broadcasts.add("query", encoded);
    return collector;
  }

  /** Takes in an ack or a response; what belongs to no running query of ours is dropped. */
  handleReply(now: Instant, reply: QueryResponse): void {
    const { counters, log } = this.#ctx;
    const { from, id, ltime } = reply;
    const collector = this.#running.get(id);
    if (collector === undefined || collector.ltime !== ltime) {
      log.debug({ ltime, id, from }, "reply for non-running query");
      return;
    }
    // The timer may be late: what comes now is too late as well.
    if (now > collector.deadline) return;
    const isAck = (reply.flags & flagAck) !== 0;
    if (isAck && !collector.wantsAcks) return;
    const senders = isAck ? collector.acks : collector.responses;
    if (senders.has(from)) {
      counters[isAck ? "duplicateQueryAcks" : "duplicateQueryResponses"] += 1;
    } else if (senders.size >= collector.capacity) {
      counters.overflows += 1;
      log.warn({ from }, "more answers to a query than members dropped");
    } else {
      senders.add(from);
      counters[isAck ? "queryAcks" : "queryResponses"] += 1;
      if (isAck) collector.listener.handleAck?.(now, from);
      else collector.listener.handleResponse(now, from, Uint8Array.from(reply.payload ?? []));
    }
  }

  #messageOf(question: QueryQuestion): QueryMessage {
    const { clocks, config, swim } = this.#ctx;
    const { ip, port } = swim.local.address;
    const { gossipInterval } = config.timing;
    const { timeout = 0 } = question;
    return {
      kind: "query",
      ltime: clocks.query.time,
      id: this.#freshId(),
      ip,
      port,
      sourceNode: config.name,
      filters: filtersOf(question),
      flags: question.requestAck ? flagAck : 0,
      relayFactor: question.relayFactor,
      timeout: timeout > 0 ? timeout : queryTimeout(gossipInterval, timeoutMult, swim.members.here),
      name: question.name,
      payload: question.payload,
    };
  }

  #freshId(): number {
    let id = intBelow(this.#ctx.random, idBound);
    while (this.#running.has(id)) id = (id + 1) % idBound;
    return id;
  }
}

function filtersOf({ filterNodes: nodes, filterTags }: QueryQuestion): Bytes[] | undefined {
  const filters: Bytes[] = [];
  if (nodes.length > 0) filters.push(encodeFilter({ kind: "nodes", nodes }));
  for (const [tag, expr] of filterTags) filters.push(encodeFilter({ kind: "tag", tag, expr }));
  return filters.length === 0 ? undefined : filters;
}
