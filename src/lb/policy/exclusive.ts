import { lruSet } from "../../base/collections.js";
import { isObject } from "../../base/json-object.js";
import type { Instant } from "../../base/units.js";
import type { PoolConfig } from "../config/config.js";
import type { Candidate, Endpoint } from "./backends.js";
import {
  enlist,
  hold,
  inquire,
  type Look,
  lingerFor,
  type PoolPolicy,
  patienceFor,
  serviceAt,
  wishUnder,
} from "./look.js";
import { endpointMemory, readEndpoint, readSpan } from "./memory.js";

/** Maximum number of former primaries to track. Failovers are rare enough for this bound. */
const maxRetired = 8;

/** The current or most recent primary. */
interface Primary {
  endpoint: Endpoint;
  /** Time at which the member stopped claiming to be primary, or undefined if it still does. */
  lostAt: Instant | undefined;
  /**
   * Whether the primary left gracefully or failed its health check. It is then not retained, but is
   * still taken out before another server becomes ready.
   */
  gone: boolean;
  /** Whether a health check has failed since the member became suspect. */
  silent: boolean;
}

/** The elected primary, if any, and a description of any conflict between the claimants. */
interface PrimaryChoice {
  readonly winner: Candidate | undefined;
  readonly problem?: string;
}

/**
 * A pool with at most one ready server, such as a database primary, where writing to two servers is
 * worse than writing to none.
 *
 * Gossip provides no lease or fencing. The claimant with the highest epoch tag wins. If the epochs
 * are inconclusive, nothing changes and a hold is reported. Suspicion and flap damping never move a
 * primary, and `no_primary` takes the place of the panic threshold.
 */
export class ExclusivePool implements PoolPolicy {
  readonly #pool: PoolConfig;
  #current: Primary | undefined;
  /**
   * Former primaries and the time until which they are listed as out, at most {@link maxRetired}.
   */
  readonly #retired = new Map<string, { readonly endpoint: Endpoint; readonly until: Instant }>();
  /**
   * Time at which each failed candidate was first seen as failed. Bounded by the number of
   * candidates.
   */
  #failed: ReadonlyMap<string, Instant> = new Map();

  /** Restores the state that {@link serialize} returned at `savedAt`. */
  constructor(pool: PoolConfig, then: Instant, remembered: unknown) {
    this.#pool = pool;
    if (!isObject(remembered)) return;
    const endpoint = readEndpoint(remembered.current);
    const lostAgo = readSpan(remembered.lostAgo);
    const lostAt = lostAgo === undefined ? undefined : then - lostAgo;
    this.#current = endpoint && { endpoint, lostAt, gone: remembered.gone === true, silent: false };
  }

  decide(look: Look): boolean {
    const candidates = [...look.candidates.byKey.values()];
    const failed = candidates.filter((one) => wishUnder(look, one) === "failed");
    this.#failed = new Map(failed.map(({ key }) => [key, this.#failed.get(key) ?? look.now]));
    const claims = candidates.filter((one) => wishUnder(look, one) === "ready");
    const { winner, problem } = this.#elect(look, claims);
    const last = this.#current;
    if (winner !== undefined) this.#promote(look, winner);
    else if (last?.gone === false) {
      const cause = this.#causeToKeep(look, last);
      if (cause) enlist(look, last.endpoint, cause === "failed" ? "drain" : "ready", cause);
      if (cause === "held") {
        const unclaimed = "no member claims to be the primary: the last one is kept until one does";
        hold(look, "no single primary", [last.endpoint], problem ?? unclaimed);
      }
    }
    if (problem && look.holds.length === 0) hold(look, "no single primary", claims, problem);
    this.#listOthers(look);
    this.#listRetired(look);
    return winner !== undefined;
  }

  accept(now: Instant): readonly string[] {
    const current = this.#current;
    if (current?.lostAt === undefined || current.gone) return [];
    this.#retire(now, current.endpoint);
    this.#current = undefined;
    return [current.endpoint.node];
  }

  memory(now: Instant): unknown {
    if (this.#current === undefined) return {};
    const { endpoint, gone, lostAt } = this.#current;
    const current = endpointMemory(endpoint);
    return { current, gone, lostAgo: lostAt === undefined ? undefined : now - lostAt };
  }

  #elect(look: Look, claims: readonly Candidate[]): PrimaryChoice {
    const forced = claims.find(({ node }) => look.overrides.of(node) === "ready");
    if (forced !== undefined) return { winner: forced };
    if (claims.length < 2) return { winner: claims[0] };
    const epochTag = look.pool.exclusive?.epochTag;
    const highest = Math.max(...claims.map(({ epoch }) => epoch ?? 0));
    const top = claims.filter(({ epoch }) => epoch === highest);
    const isDecided = top.length === 1 && claims.every(({ epoch }) => epoch !== undefined);
    if (isDecided) return { winner: top[0] };
    const incumbent = claims.find(({ key }) => key === this.#current?.endpoint.key);
    const outcome =
      incumbent === undefined ? "none of them is served" : `${incumbent.node} stays as it was`;
    return {
      winner: incumbent,
      problem: `${claims.length} members claim to be the primary and no highest ${epochTag} decides it: ${outcome}`,
    };
  }

  #promote(look: Look, winner: Candidate): void {
    const before = this.#current;
    const isAnother = before !== undefined && before.endpoint.key !== winner.key;
    if (isAnother) this.#retire(look.now, before.endpoint);
    this.#retired.delete(winner.key);
    const wasSilent = before?.silent === true && !isAnother;
    const silent =
      winner.suspected && (inquire(look, serviceAt(look, winner)) === "no" || wasSilent);
    this.#current = { endpoint: winner, lostAt: undefined, gone: false, silent };
    const isForced = look.overrides.of(winner.node) === "ready";
    enlist(look, winner, "ready", isForced ? "overridden" : "alive");
  }

  #retire(now: Instant, endpoint: Endpoint): void {
    const until = now + lingerFor(this.#pool);
    lruSet(this.#retired, endpoint.key, { endpoint, until }, maxRetired);
  }

  /**
   * Returns the cause with which the last primary stays listed while it has no successor, or
   * undefined if it should be drained.
   */
  #causeToKeep(look: Look, last: Primary): "held" | "disputed" | "failed" | undefined {
    const { candidates, deadlines, guard, heardBy, isolated, now, pool } = look;
    const { endpoint } = last;
    const candidate = candidates.byKey.get(endpoint.key);
    if (candidate === undefined && candidates.isTaken(endpoint)) {
      this.#current = undefined;
      return undefined;
    }
    const state = candidate ? wishUnder(look, candidate) : candidates.whereabouts(endpoint.node);
    const failed = state === "failed";
    // The member, its operator or an override asked for the server to be removed.
    last.gone = candidate ? !failed && state !== "ready" : state === "left";
    if (last.gone) return undefined;
    last.lostAt ??= now;
    const answer = failed ? inquire(look, serviceAt(look, endpoint)) : undefined;
    // Another database may take over the address at any time, so only the member's return restores
    // the server.
    last.gone = answer === "no" || (failed && last.silent) || candidate?.evicted === true;
    if (last.gone) return undefined;
    if (isolated || pool.exclusive?.noPrimary === "hold" || state === "refused") return "held";
    if (state === "vanished" && now < heardBy) {
      deadlines.push(heardBy);
      return "held";
    }
    const limit = last.lostAt + guard.disputeLimit;
    if (!failed || pool.probe === undefined || now >= limit) return undefined;
    const patience = last.lostAt + patienceFor(pool.probe);
    last.gone = answer === "unknown" && now >= patience;
    if (last.gone) return undefined;
    deadlines.push(answer === "yes" ? limit : Math.min(patience, limit));
    return answer === "yes" ? "disputed" : "failed";
  }

  /**
   * Adds the remaining candidates. While a primary is ready they are out, so that there are never
   * two.
   */
  #listOthers(look: Look): void {
    const isContested = [...look.servers.values()].some(({ admission }) => admission === "ready");
    for (const [key, candidate] of look.candidates.byKey) {
      if (look.servers.has(key)) continue;
      const wish = wishUnder(look, candidate);
      const override = look.overrides.of(candidate.node);
      if (wish === "failed") {
        const end = (this.#failed.get(key) ?? look.now) + lingerFor(look.pool);
        look.deadlines.push(end);
        if (look.now < end) enlist(look, candidate, "out", "failed");
      } else if (override === "out") enlist(look, candidate, "out", "overridden");
      else if (wish === "ready" || isContested) enlist(look, candidate, "out", "rival");
      else enlist(look, candidate, "drain", override === "drain" ? "overridden" : wish);
    }
  }

  #listRetired(look: Look): void {
    for (const [key, { endpoint, until }] of this.#retired) {
      look.deadlines.push(until);
      const isReplaced = look.servers.has(key) || look.candidates.isTaken(endpoint);
      if (look.now >= until) this.#retired.delete(key);
      else if (!isReplaced) enlist(look, endpoint, "out", "rival");
    }
  }
}
