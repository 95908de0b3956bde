import { pluralize } from "../../base/phrases.js";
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

/**
 * The time at which each server started draining, keyed by pool, name and address. At most one
 * entry per server.
 */
export type Drains = ReadonlyMap<string, Instant>;

export interface RuntimePlan extends ProxyPlan {
  /** Pass this to the next `planSlots` call if the plan is applied. */
  readonly drains: Drains;
}

/**
 * Plans the runtime API commands that bring the live servers to the desired state.
 *
 * Each call derives the next steps from the observed state alone, so no step depends on having seen
 * an earlier one. A server is removed by draining it and setting it to maintenance once it is idle.
 * Only then can its slot get a new address, because HAProxy would otherwise keep reusing its
 * connections to the old one. Dynamic servers are deleted the same way, once they have no
 * connections.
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

/** Plans one pool. The returned recheck delay is infinite if nothing is pending. */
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
 * Returns the drains to defer because they would leave the pool without a serving server although
 * it should have one. Immediate removals are never deferred.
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
 * Orders the actions. Additions precede removals so that the pool is never empty. In an exclusive
 * pool removals come first, so that there are never two primaries. Urgent steps run before the file
 * is written, so actions that must not follow them become urgent too.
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

/**
 * Returns a reload reason if drains are deferred and no server is about to become ready. No slot
 * could then be freed without an outage.
 */
function deadlockOf({ pool }: PlannedPool, slots: readonly Slot[]): string | undefined {
  const isComing = ({ served, wish }: Slot) => wish.kind === "ready" && served.state !== "ready";
  if (slots.some(isComing)) return undefined;
  return `${pool}: the only servers that are ready must change their addresses`;
}

/** Returns a reload reason if the file has slots that the running process lacks. */
function lackOf({ pool, lines }: PlannedPool, missing: readonly ServerLine[]): string | undefined {
  const homeless = missing.filter((line) => line.node !== undefined && !line.disabled).length;
  if (homeless > 0) {
    return `${pool}: no slot in the running process for ${pluralize(homeless, "server")}`;
  }
  if (missing.length === 0) return undefined;
  return `${pool}: ${missing.length} of ${lines.length} slots of the file are not in the running process`;
}

/** Returns a reload reason if a server has an option that `add server` does not support. */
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

/** Returns true if a server still receives traffic after `removals`. */
function servesAfter(removals: readonly SlotAction[], slots: readonly Slot[]): boolean {
  const gone = new Set(removals.map(({ slot }) => slot));
  return slots.some((slot) => givesService(slot.served) && !gone.has(slot));
}

function givesService(server: ServedServer): boolean {
  return server.state === "ready" && server.weight > 0;
}

/**
 * Returns the polling delay for a drain. It starts short, when most drains finish, grows with
 * `age`, and never overshoots `limit`.
 */
function pollAfter(age: Millis, limit: Millis): Millis {
  const pause = Math.min(Math.max(age / 20, 20), 250);
  return age < limit ? Math.max(1, Math.min(pause, limit - age)) : pause;
}

function clockKey({ pool, name, ip, port }: ServedServer): string {
  return `${pool}/${name} ${ip} ${port}`;
}
