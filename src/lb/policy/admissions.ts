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

/** The servers of a shared pool in one decision, without those that leave as planned. */
export interface Census {
  /** Sorted by key. */
  readonly alive: readonly PoolEntry[];
  /** The group calls them failed, but their services answer. */
  readonly disputed: readonly Lost[];
  /** How many those two are together. */
  readonly present: number;
  /** Servers that failed, vanished or are refused now, and that are not in dispute. */
  readonly lost: readonly Lost[];
}

/**
 * Lifeguard's awareness above which not even a probe of our own counts against a suspect. One silent
 * member makes it 3 without any fault of ours: so many helpers could not say that they tried (memberlist
 * state.go, probeNode).
 */
const mostAwareness = 3;

/**
 * Lists which servers a shared pool serves, and how, after it has judged its losses. Returns whether one is ready, and
 * not only for want of a better one.
 */
export function admit(look: Look, entries: PoolEntries, { alive, disputed }: Census): boolean {
  const held = entries.held();
  for (const { endpoint } of held) enlist(look, endpoint, "ready", "held");
  for (const { endpoint } of disputed) {
    // A member that was held out is not let in by failing once more.
    const isDamped = look.damping.until(look.now, endpoint.node) !== undefined;
    if (isDamped) enlist(look, endpoint, "drain", "damped");
    else enlist(look, lighter(endpoint), "ready", "disputed");
  }
  for (const entry of entries.all()) if (isLost(entry)) listDead(look, entry);
  listPlanned(look);
  return admitAlive(look, alive, entries.floor, held.length + disputed.length) || held.length > 0;
}

/** A server that failed and is not held is out, until its sessions are ended for sure. */
function listDead(look: Look, entry: Lost): void {
  const { phase, reason, releasedAt } = entry.loss;
  const end = releasedAt + lingerFor(look.pool);
  if (phase !== "released" || reason !== "failed" || look.now >= end) return;
  const spared = sparedUntil(look, entry);
  look.deadlines.push(end, spared);
  enlist(look, entry.endpoint, spared === undefined ? "out" : "drain", "failed");
}

/** Members that want to be out, or that the operator wants out. */
function listPlanned(look: Look): void {
  for (const [key, candidate] of look.candidates.byKey) {
    const wish = wishUnder(look, candidate);
    if (look.servers.has(key) || wish === "ready" || wish === "failed") continue;
    const override = look.overrides.of(candidate.node);
    if (override === undefined) enlist(look, candidate, "drain", wish);
    else enlist(look, candidate, override, "overridden");
  }
}

/** Living members are ready, unless they are not proven yet, flap or are suspected. `others` are served besides. */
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
  // A server that may not answer is better than none.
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

/** Whether a new server's service has not answered yet. An answer that never comes admits it. */
function isPending(look: Look, entry: PoolEntry): boolean {
  if (entry.admitted || entry.forced) return false;
  const service = serviceAt(look, entry.endpoint);
  if (service === undefined) return false;
  // One yes is enough: the service is not asked again after it.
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

/** A new server that was asked a moment ago: its answer will be here before a round could list it. */
function isJustAsked(look: Look, { askedSince, endpoint, listed }: PoolEntry): boolean {
  const service = serviceAt(look, endpoint);
  if (listed || service === undefined || askedSince === undefined) return false;
  const end = askedSince + service.probe.timeout;
  if (look.now >= end || inquire(look, service) !== "unknown") return false;
  look.deadlines.push(end);
  return true;
}

/** Servers that flap, the worst first, and no more than leaves enough. */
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
 * The `ready` servers that are taken out because their members are suspected.
 *
 * Never more than the share `maxSuspects` of them, rounded down; of two or more one may go all the same, or small
 * pools would gain nothing; one always stays, whatever is suspected. Those that are out already come
 * first, so that a new suspicion moves only its own member.
 */
function suspectsOf(look: Look, ready: readonly PoolEntry[]): ReadonlySet<PoolEntry> {
  const { awareness, candidates, isolated } = look;
  const { maxSuspects, onSuspect, probe } = look.pool;
  // An agent that is slow or alone finds all others silent.
  if (onSuspect === "none" || isolated) return new Set();
  const isUnwell = awareness > (probe === undefined ? 0 : mostAwareness);
  const suspects = ready.filter((entry) => {
    if (entry.forced || candidates.byKey.get(entry.endpoint.key)?.suspected !== true) return false;
    // The silence of the very member that is out makes us doubt ourselves: that does not bring it back.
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

/** How many of `ready` servers suspicion may take out. */
export function mostSuspects(ready: number, share: number): number {
  if (ready < 2 || share <= 0) return 0;
  return Math.min(ready - 1, Math.max(1, Math.floor(share * ready + 1e-9)));
}

/** With a tenth of its weight, but never without any. */
function lighter(endpoint: Endpoint): Endpoint {
  const { weight } = endpoint;
  return { ...endpoint, weight: Math.min(weight, Math.max(1, Math.round(weight / 10))) };
}
