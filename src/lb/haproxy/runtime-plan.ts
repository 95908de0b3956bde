import { counted } from "../../base/phrases.js";
import type { Instant, Millis } from "../../base/units.js";
import { getsRequests, type ProxyPlan, type ServedServer } from "../model.js";
import {
  endAgainAfter,
  isEmptying,
  nextFor,
  type PlannedPool,
  patienceWith,
  refusedOption,
  type Slot,
  type SlotAction,
  slotsOf,
} from "./runtime-slot.js";
import type { ServerLine } from "./server-lines.js";

/** Since when servers are being emptied, by pool, name and address. At most one per server of a pool. */
export type Drains = ReadonlyMap<string, Instant>;

export interface RuntimePlan extends ProxyPlan {
  /** To be given to the next call, if this plan is carried out. */
  readonly drains: Drains;
}

/**
 * How to get from the servers that HAProxy has to what the text and the desired pools say.
 *
 * Each round looks only at what is and says the next steps, so that nothing depends on a step before
 * having been seen. A server leaves by drain, then maintenance once nothing is under way, and only
 * then its slot may get another address: a slot in service is never given one, since the connections
 * that HAProxy keeps to the former address would go on being used. A server that
 * was added is deleted in the same way, and only without a connection.
 */
export function planSlots(
  now: Instant,
  pools: readonly PlannedPool[],
  servers: readonly ServedServer[],
  drains: Drains,
): RuntimePlan {
  const plans = pools.map((pool) => planPool(now, pool, servers, drains));
  const steps = plans.flatMap((plan) => plan.steps);
  const lookAgain = Math.min(...plans.map((plan) => plan.lookAgain));
  const reasons = plans.flatMap(({ reload }) => reload ?? []);
  return {
    steps: [...steps.filter((step) => step.urgent), ...steps.filter((step) => !step.urgent)],
    reload: reasons.length === 0 ? undefined : reasons.join("; "),
    waits: plans.flatMap((plan) => plan.waits),
    lookAgain: lookAgain === Number.POSITIVE_INFINITY ? undefined : lookAgain,
    drains: new Map(plans.flatMap((plan) => plan.drains)),
  };
}

/** Its `lookAgain` is infinite if nothing is under way. */
function planPool(
  now: Instant,
  pool: PlannedPool,
  servers: readonly ServedServer[],
  drains: Drains,
) {
  const served = servers.filter((server) => server.pool === pool.pool);
  const slots = slotsOf(pool, served);
  const actions: SlotAction[] = [];
  const waits: string[] = [];
  const clocks = new Map<string, Instant>();
  let lookAgain = Number.POSITIVE_INFINITY;
  for (const slot of slots) {
    const key = clockKey(slot.served);
    const known = drains.get(key);
    const since = known ?? now;
    const verdict = nextFor(pool, slot, now - since, known !== undefined);
    if (isEmptying(slot)) clocks.set(key, since);
    if (verdict.kind === "delete") clocks.set(key, now);
    if (verdict.kind === "end") clocks.set(key, now - patienceWith(pool, slot) + endAgainAfter);
    if (verdict.kind === "wait") {
      waits.push(`${pool.pool}/${slot.served.name}: ${verdict.why}`);
      lookAgain = Math.min(lookAgain, pollAfter(now - since, pool.drainLimit));
    } else if (verdict.kind !== "done") actions.push(verdict);
  }
  const held = pool.exclusive ? [] : heldBack(pool, slots, actions);
  for (const { slot } of held) {
    waits.push(`${pool.pool}/${slot.served.name}: drains once another server is ready`);
  }
  const doable = actions.filter((action) => !held.includes(action));
  for (const { slot } of doable.filter(isRemoval)) clocks.set(clockKey(slot.served), now);
  const steps = inOrder(pool, slots, doable).map(({ slot, what, urgent, commands }) => {
    return { words: `${pool.pool}/${slot.served.name}: ${what}`, urgent, commands };
  });
  const running = new Set(served.map((server) => server.name));
  const missing = pool.lines.filter((line) => !running.has(line.name));
  const lack = pool.dynamic === undefined ? lackOf(pool, missing) : whyNotAdded(pool, missing);
  const reload = lack ?? (held.length > 0 ? deadlockOf(pool, slots) : undefined);
  return { steps, reload, waits, lookAgain, drains: [...clocks] };
}

/**
 * Drains that must wait: with them the pool would have no server that gets requests, although it is
 * to have some. A server that has to be out at once is never held back.
 */
function heldBack(
  pool: PlannedPool,
  slots: readonly Slot[],
  actions: readonly SlotAction[],
): readonly SlotAction[] {
  const wanted = pool.desired.servers.some(getsRequests);
  if (!wanted || actions.some(isUsefulAdmission)) return [];
  if (servesAfter(actions.filter(isRemoval), slots)) return [];
  return actions.filter(({ kind, slot }) => kind === "stop" && givesService(slot.served));
}

/**
 * Admissions come before removals, so that the pool is never empty in between; in an exclusive pool
 * removals come first, so that there are never two primaries. Urgent steps are done before the file is
 * written, so those that must not come after them become urgent too.
 */
function inOrder(
  pool: PlannedPool,
  slots: readonly Slot[],
  actions: readonly SlotAction[],
): readonly SlotAction[] {
  const ranks: Readonly<Record<SlotAction["kind"], number>> = pool.exclusive
    ? { cut: 0, stop: 1, admit: 2, weight: 3, end: 4, tidy: 5, delete: 6 }
    : { admit: 0, weight: 1, cut: 2, stop: 3, end: 4, tidy: 5, delete: 6 };
  const sorted = [...actions].sort((one, other) => ranks[one.kind] - ranks[other.kind]);
  const removals = sorted.filter((action) => action.urgent && isRemoval(action));
  if (removals.length === 0 || (!pool.exclusive && servesAfter(removals, slots))) return sorted;
  return sorted.map((action) => ({
    ...action,
    urgent: action.urgent || action.kind === "admit" || (pool.exclusive && action.kind === "cut"),
  }));
}

/** Drains are held back and no server is on its way in: a slot could only become free by a gap. */
function deadlockOf({ pool }: PlannedPool, slots: readonly Slot[]): string | undefined {
  const isComing = ({ served, wish }: Slot) => wish.kind === "ready" && served.state !== "ready";
  if (slots.some(isComing)) return undefined;
  return `${pool}: the only servers that are ready must change their addresses`;
}

/** Slots that the process does not have. */
function lackOf({ pool, lines }: PlannedPool, missing: readonly ServerLine[]): string | undefined {
  const homeless = missing.filter((line) => line.node !== undefined && !line.disabled).length;
  if (homeless > 0) {
    return `${pool}: no slot in the running process for ${counted(homeless, "server")}`;
  }
  if (missing.length === 0) return undefined;
  return `${pool}: ${missing.length} of ${lines.length} slots of the file are not in the running process`;
}

/** Servers that cannot be added with the options that they should have. */
function whyNotAdded(pool: PlannedPool, missing: readonly ServerLine[]): string | undefined {
  const defaults = pool.dynamic?.defaults ?? "";
  const [option] = missing.flatMap((line) => refusedOption(line, defaults) ?? []);
  if (option === undefined) return undefined;
  return `${pool.pool}: only the file can give a server the option "${option}"`;
}

function isUsefulAdmission({ kind, slot: { wish } }: SlotAction): boolean {
  return kind === "admit" && wish.kind === "ready" && wish.server.weight > 0;
}

function isRemoval({ kind }: SlotAction): boolean {
  return kind === "stop" || kind === "cut";
}

/** Whether a server that gets requests is left. */
function servesAfter(removals: readonly SlotAction[], slots: readonly Slot[]): boolean {
  const gone = new Set(removals.map(({ slot }) => slot));
  return slots.some((slot) => givesService(slot.served) && !gone.has(slot));
}

function givesService(server: ServedServer): boolean {
  return server.state === "ready" && server.weight > 0;
}

/** Often at first, when most drains end, and less often later; and at the limit. */
function pollAfter(age: Millis, limit: Millis): Millis {
  const pause = Math.min(Math.max(age / 20, 20), 250);
  return age < limit ? Math.max(1, Math.min(pause, limit - age)) : pause;
}

function clockKey({ pool, name, ip, port }: ServedServer): string {
  return `${pool}/${name} ${ip} ${port}`;
}
