import { OperatorError } from "../../base/errors.ts";
import type { Bytes, Instant } from "../../base/units.ts";
import { DecodeError, tryDecode } from "../../wire/errors.ts";
import { decodeQueryFilter } from "../../wire/serf-codec.ts";
import { type QueryMessage, queryFlagAck, queryFlagNoBroadcast } from "../../wire/serf-messages.ts";
import type { SerfBaseContext } from "../base-context.ts";
import { DedupBuffer, recordDroppedMessage } from "../dedup-buffer.ts";
import { acceptAll } from "../remote-filter.ts";
import { InternalQueryHandler, isInternalQuery } from "./internal-queries.ts";
import { estimateRegexCost, PatternCache } from "./pattern-cache.ts";
import {
  type QueryReplyDeps,
  type QueryReplyTarget,
  sendQueryAck,
  sendQueryResponse,
} from "./query-replies.ts";

/** Maximum number of query IDs kept for deduplication, across all Lamport times. */
const maxBufferedQueries = 65_536;

/**
 * Maximum number of queries awaiting a local response. Beyond it, the oldest is evicted and can no
 * longer be answered.
 */
const maxPendingQueries = 1_024;

/** Maximum total cost of the filter expressions in one query. See {@link estimateRegexCost}. */
const maxQueryCost = 4_096;

/** Whether this node started a query, or received it from the network. */
type QuerySource = "local" | "remote";

/** A query that has been delivered and may still be responded to. */
interface PendingQuery {
  readonly origin: QueryReplyTarget;
  readonly deadline: Instant;
  responded: boolean;
}

/** Handles incoming queries. Each one is acked, delivered and rebroadcast at most once. */
export class QueryInbox {
  readonly #ctx: QueryReplyDeps;
  readonly recent: DedupBuffer<undefined>;
  readonly #internal: InternalQueryHandler;
  readonly #patterns = new PatternCache();
  /**
   * Bounded by {@link maxPendingQueries}. Expired entries are removed when the next query arrives.
   */
  readonly #pending = new Map<number, PendingQuery>();
  #lastId = 0;

  constructor(ctx: QueryReplyDeps) {
    this.#ctx = ctx;
    this.#internal = new InternalQueryHandler(ctx);
    this.recent = new DedupBuffer(ctx.clocks.query, ctx.config.queryBuffer, maxBufferedQueries);
  }

  /** Number of pending queries, including expired ones that have not been removed yet. */
  get pendingCount(): number {
    return this.#pending.size;
  }

  /**
   * Handles a query. Returns true if it should be rebroadcast, which does not depend on whether its
   * filters match or it is refused.
   */
  handle(now: Instant, message: QueryMessage, source: QuerySource = "remote"): boolean {
    const { clocks, counters, meter } = this.#ctx;
    // Most members never see our direct queries. If each one advanced the clock, the recipients
    // would get ahead of those members, and eventually drop their queries as too old.
    if (source === "remote" || isGossiped(message)) clocks.query.witness(message.ltime);
    const dedupResult = this.recent.add(message.ltime, String(message.id), 1, undefined);
    if (dedupResult !== "new") {
      recordDroppedMessage(this.#ctx, "query", message, dedupResult);
      return false;
    }
    counters.queries += 1;
    meter.count(`serf.queries.${message.name}`);
    if (matchesFilters(this.#ctx, this.#patterns, message.filters))
      this.#handleMatching(now, message, source);
    return isGossiped(message);
  }

  /**
   * Responds to a delivered query. Throws {@link OperatorError} if the query is unknown, expired or
   * already answered, or if the response is too large.
   */
  respond(now: Instant, id: number, payload: Bytes): void {
    const query = this.#pending.get(id);
    if (query === undefined) throw new OperatorError("No pending queries matching ID");
    const deadlineError = now > query.deadline ? "response is past the deadline" : undefined;
    const blockingError = query.responded ? "response already sent" : deadlineError;
    const failure = sendQueryResponse(this.#ctx, query.origin, payload, blockingError);
    if (failure !== undefined) throw new OperatorError(failure);
    query.responded = true;
  }

  #handleMatching(now: Instant, message: QueryMessage, source: QuerySource): void {
    const { localState, log, recorder } = this.#ctx;
    // Only gossip can repeat a query after a restart. The time of a direct query is still in use by
    // other members, so recording it would make the restarted node ignore their next queries.
    if (isGossiped(message)) recorder?.witness("query-clock", message.ltime);
    const filter = source === "local" ? acceptAll : localState.remoteFilter;
    const decision = filter.judgeQuery(now, message);
    if (decision.kind === "drop") return;
    if ((message.flags & queryFlagAck) !== 0) sendQueryAck(this.#ctx, message);
    if (decision.kind === "reject") {
      const reason = sendQueryResponse(this.#ctx, message, decision.response);
      if (reason) log.debug({ query: message.name, reason }, "failed to answer refused query");
      return;
    }
    if (isInternalQuery(message.name)) this.#internal.handle(now, message);
    else this.#deliver(now, message, decision.requiresNamedFilter);
  }

  #deliver(now: Instant, message: QueryMessage, requiresNamedFilter: boolean): void {
    const deadline = now + message.timeout;
    this.#lastId += 1;
    for (const [id, query] of this.#pending) {
      if (query.deadline < now || this.#pending.size >= maxPendingQueries) this.#pending.delete(id);
    }
    this.#pending.set(this.#lastId, { origin: copyOrigin(message), deadline, responded: false });
    this.#ctx.emit({
      kind: "query",
      id: this.#lastId,
      ltime: message.ltime,
      name: message.name,
      payload: Uint8Array.from(message.payload ?? []),
      deadline,
      from: message.sourceNode,
      ...(requiresNamedFilter && { requiresNamedFilter }),
    });
  }
}

/**
 * Returns true if all filters match the local node. An undecodable filter, or an invalid or overly
 * expensive expression, never matches.
 */
export function matchesFilters(
  { config, log, localState }: SerfBaseContext,
  patterns: PatternCache,
  filters: readonly Bytes[] = [],
): boolean {
  let cost = 0;
  return filters.every((bytes) => {
    const filter = tryDecode(decodeQueryFilter, bytes);
    if (filter instanceof DecodeError) {
      log.warn({ reason: filter.message }, "failed to decode a query filter");
      return false;
    }
    if (filter.kind === "nodes") return filter.nodes.includes(config.name);
    cost += estimateRegexCost(filter.expr);
    if (cost > maxQueryCost) {
      log.warn({ cost }, "query filters are too large to evaluate");
      return false;
    }
    const pattern = patterns.compile(filter.expr);
    if (pattern !== undefined) return pattern.test(localState.tags.get(filter.tag) ?? "");
    log.warn({}, `failed to compile filter regex (${filter.expr.slice(0, 256)})`);
    return false;
  });
}

function isGossiped({ flags }: QueryMessage): boolean {
  return (flags & queryFlagNoBroadcast) === 0;
}

/** Copies the fields needed to respond, so that they outlive the packet. */
function copyOrigin({
  ltime,
  id,
  ip,
  port,
  sourceNode,
  relayFactor,
}: QueryMessage): QueryReplyTarget {
  return { ltime, id, ip: Uint8Array.from(ip), port, sourceNode, relayFactor };
}
