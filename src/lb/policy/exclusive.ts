import { setNewest } from "../../base/collections.js";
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

/** More are not remembered; a primary changes more rarely than that. */
const maxRetired = 8;

/** The one server that is served, or was last. */
interface Primary {
  endpoint: Endpoint;
  /** Since when its member claims to be the primary no more; undefined: it does. */
  lostAt: Instant | undefined;
  /** It went as planned, or its service fell silent: it is not kept, but is out before another is ready. */
  gone: boolean;
  /** Its service was silent since its member is suspected. */
  silent: boolean;
}

/** The member that is served of those that claim to be the primary, and what is wrong with their claims. */
interface PrimaryChoice {
  readonly winner: Candidate | undefined;
  readonly problem?: string;
}

/**
 * A pool of which at most one server is ready, such as the primary of a database: writes that reach two
 * are worse than writes that reach none.
 *
 * Gossip gives no lease. What decides is the number that its promotion wrote into its tag; where
 * it decides nothing, nothing changes and people are told. Neither suspicion nor damping moves a
 * primary, and the guard against mass losses is `no_primary`.
 */
export class ExclusivePool implements PoolPolicy {
  readonly #pool: PoolConfig;
  #current: Primary | undefined;
  /** Servers before the current one, and until when they are listed as out; at most {@link maxRetired}. */
  readonly #retired = new Map<string, { readonly endpoint: Endpoint; readonly until: Instant }>();
  /** Since when failed members are known to have failed; as many as there are among the candidates. */
  #failed: ReadonlyMap<string, Instant> = new Map();

  /** Takes what {@link memory} gave at `then`. */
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
    setNewest(this.#retired, endpoint.key, { endpoint, until }, maxRetired);
  }

  /** Why the last primary stays listed while no member takes its place; undefined: it goes as in a drain. */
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
    // It is to be out: its member, its operator or ours wants that.
    last.gone = candidate ? !failed && state !== "ready" : state === "left";
    if (last.gone) return undefined;
    last.lostAt ??= now;
    const answer = failed ? inquire(look, serviceAt(look, endpoint)) : undefined;
    // Its address may be another database's at any moment: only its member brings it back.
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

  /** Candidates that are not served. Beside a winner they are out, so that there are never two. */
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
