import type { Admission, Cause } from "../model.js";
import type { Endpoint } from "./backends.js";
import { sparedUntil } from "./death.js";
import type { Floor } from "./floor.js";
import {
  enlist,
  hold,
  inquire,
  type Look,
  lingerFor,
  patienceFor,
  serviceAt,
  wishUnder,
} from "./look.js";
import {
  endpointOf,
  inKeyOrder,
  isLost,
  type Lost,
  type PoolEntries,
  type PoolEntry,
} from "./pool-entries.js";

/**
 * A shared pool's servers, classified for one decision. Servers that are leaving gracefully are
 * excluded.
 */
export interface Census {
  /** Servers whose members are alive, sorted by key. */
  readonly alive: readonly PoolEntry[];
  /** Servers whose members are failed according to gossip, but whose health checks pass. */
  readonly disputed: readonly Lost[];
  /** Number of alive and disputed servers. */
  readonly present: number;
  /** Servers whose members failed, vanished or are now rejected, excluding the disputed ones. */
  readonly lost: readonly Lost[];
}

/**
 * Lifeguard awareness score above which suspicion is ignored even if our health check fails. One
 * unresponsive member can raise the score to 3 on a healthy node, because each missing nack counts
 * (memberlist state.go, probeNode).
 */
const mostAwareness = 3;

/**
 * Adds a shared pool's servers to the desired state with their admin states, after failures have
 * been evaluated. Returns true if any server is ready other than as a last resort.
 */
export function admit(look: Look, entries: PoolEntries, { alive, disputed }: Census): boolean {
  const held = entries.held();
  for (const { endpoint } of held) enlist(look, endpoint, "ready", "held");
  for (const { endpoint } of disputed) {
    // Failing again must not put a flap-damped member back into rotation.
    const isDamped = look.damping.until(look.now, endpoint.node) !== undefined;
    if (isDamped) enlist(look, endpoint, "drain", "damped");
    else enlist(look, lighter(endpoint), "ready", "disputed");
  }
  for (const entry of entries.all()) if (isLost(entry)) listDead(look, entry);
  listPlanned(look);
  return admitAlive(look, alive, entries.floor, held.length + disputed.length) || held.length > 0;
}

/** Keeps a failed, released server listed as out until its sessions have certainly been closed. */
function listDead(look: Look, entry: Lost): void {
  const { phase, reason, releasedAt } = entry.loss;
  const end = releasedAt + lingerFor(look.pool);
  if (phase !== "released" || reason !== "failed" || look.now >= end) return;
  const spared = sparedUntil(look, entry);
  look.deadlines.push(end, spared);
  enlist(look, entry.endpoint, spared === undefined ? "out" : "drain", "failed");
}

/** Adds the members that asked to be out of rotation or that the operator has overridden. */
function listPlanned(look: Look): void {
  for (const [key, candidate] of look.candidates.byKey) {
    const wish = wishUnder(look, candidate);
    if (look.servers.has(key) || wish === "ready" || wish === "failed") continue;
    const override = look.overrides.of(candidate.node);
    if (override === undefined) enlist(look, candidate, "drain", wish);
    else enlist(look, candidate, override, "overridden");
  }
}

/**
 * Marks alive members as ready unless they are unverified, flap-damped or suspect. `otherServers`
 * is the number of held and disputed servers.
 */
function admitAlive(
  look: Look,
  alive: readonly PoolEntry[],
  floor: Floor,
  others: number,
): boolean {
  const { onSuspect } = look.pool;
  const pending = new Set(alive.filter((entry) => isPending(look, entry)));
  const proven = alive.filter((entry) => !pending.has(entry));
  const damped = dampedOf(look, proven, floor);
  // An unverified server is better than an empty pool.
  const isDesperate = proven.length - damped.size + others === 0;
  const ready = (isDesperate ? alive : proven).filter((entry) => !damped.has(entry));
  const suspended = suspectsOf(look, ready);
  let serves = false;
  for (const entry of alive) {
    entry.suspended = suspended.has(entry);
    const put = (admission: Admission, cause: Cause, endpoint = entry.endpoint): void => {
      entry.listed = true;
      enlist(look, endpoint, admission, cause);
      if (admission === "ready" && !pending.has(entry)) serves = true;
    };
    if (entry.forced) put("ready", "overridden");
    else if (damped.has(entry)) put("drain", "damped");
    else if (pending.has(entry) && !isDesperate) {
      if (!isJustAsked(look, entry)) put("drain", "pending");
    } else if (!entry.suspended) put("ready", "alive");
    else if (onSuspect === "weight") put("ready", "suspected", lighter(entry.endpoint));
    else put(onSuspect === "out" ? "out" : "drain", "suspected");
  }
  return serves;
}

/**
 * Returns true if a new server has not passed its first health check yet. If no result arrives in
 * time, the server is admitted.
 */
function isPending(look: Look, entry: PoolEntry): boolean {
  if (entry.admitted || entry.forced) return false;
  const service = serviceAt(look, entry.endpoint);
  if (service === undefined) return false;
  // One successful check is enough, and no further checks are requested.
  if (look.probes.answer(service) === "yes") {
    entry.admitted = true;
    entry.mark = look.probes.mark?.(service) || undefined;
    return false;
  }
  const answer = inquire(look, service);
  if (answer === "no" || entry.askedSince === undefined) entry.askedSince = look.now;
  const end = entry.askedSince + patienceFor(service.probe);
  if (answer === "unknown") look.deadlines.push(end);
  return look.now < end;
}

/**
 * Returns true if a new server's first check has only just started. Listing it as pending would be
 * wasted work, because the result will arrive first.
 */
function isJustAsked(look: Look, { askedSince, endpoint, listed }: PoolEntry): boolean {
  const service = serviceAt(look, endpoint);
  if (listed || service === undefined || askedSince === undefined) return false;
  const end = askedSince + service.probe.timeout;
  if (look.now >= end || inquire(look, service) !== "unknown") return false;
  look.deadlines.push(end);
  return true;
}

/**
 * Selects the flapping servers to suppress, worst first, without going below the panic threshold.
 */
function dampedOf(look: Look, proven: readonly PoolEntry[], floor: Floor): ReadonlySet<PoolEntry> {
  const { damping, deadlines, now } = look;
  const flapping = proven.flatMap((entry) => {
    const until = entry.forced ? undefined : damping.until(now, entry.endpoint.node);
    return until === undefined ? [] : [{ entry, until }];
  });
  if (flapping.length > 0) deadlines.push(floor.nextChange(now));
  flapping.sort((one, other) => other.until - one.until || inKeyOrder(one.entry, other.entry));
  const out = flapping.slice(0, Math.max(0, proven.length - floor.at(now)));
  if (out.length === 0) return new Set();
  const damped = out.map(({ entry }) => entry);
  const until = Math.min(...out.map((one) => one.until));
  deadlines.push(until);
  const reason =
    "failed again and again: held out until the penalty has fallen, or an operator forgives";
  hold(look, "damped", damped.map(endpointOf), reason, until);
  return new Set(damped);
}

/**
 * Selects the `ready` servers to take out of rotation because their members are suspect.
 *
 * The limit is the fraction `maxSuspects`, rounded down. It is at least one in a pool of two or
 * more, so that small pools benefit too, and one server always remains. Servers that are already
 * suspended take precedence, so that a new suspicion affects only its own member.
 */
function suspectsOf(look: Look, ready: readonly PoolEntry[]): ReadonlySet<PoolEntry> {
  const { awareness, candidates, isolated } = look;
  const { maxSuspects, onSuspect, probe } = look.pool;
  // An isolated or degraded agent suspects everyone, so its suspicions are unreliable.
  if (onSuspect === "none" || isolated) return new Set();
  const isUnwell = awareness > (probe === undefined ? 0 : mostAwareness);
  const suspects = ready.filter((entry) => {
    if (entry.forced || candidates.byKey.get(entry.endpoint.key)?.suspected !== true) return false;
    // The suspended member may itself be the cause of our raised awareness score, so keep it
    // suspended.
    if (isUnwell && !entry.suspended) return false;
    if (probe === undefined) return true;
    const answer = inquire(look, serviceAt(look, entry.endpoint));
    if (answer === "no") entry.silent = true;
    return answer === "no" || (answer === "unknown" && entry.suspended);
  });
  suspects.sort(
    (one, other) => Number(other.suspended) - Number(one.suspended) || inKeyOrder(one, other),
  );
  return new Set(suspects.slice(0, mostSuspects(ready.length, maxSuspects)));
}

/** Returns how many of `ready` servers may be suspended on suspicion. */
export function mostSuspects(ready: number, share: number): number {
  if (ready < 2 || share <= 0) return 0;
  return Math.min(ready - 1, Math.max(1, Math.floor(share * ready + 1e-9)));
}

/** Returns the endpoint with a tenth of its weight. A non-zero weight stays at least 1. */
function lighter(endpoint: Endpoint): Endpoint {
  const { weight } = endpoint;
  return { ...endpoint, weight: Math.min(weight, Math.max(1, Math.round(weight / 10))) };
}
