import { isSameAddress } from "../../../src/base/cluster/address.ts";
import type { Bytes, Instant, Millis } from "../../../src/base/units.ts";
import type { SerfEvent } from "../../../src/serf/events.ts";
import type {
  ClusterSimulator,
  SimulationObserver,
} from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import type { TimingProfile } from "../../../src/swim/config.ts";
import {
  type ClusterTotals,
  checkBounds,
  checkPacket,
  checkSelf,
  clockCheck,
  DeliveryCheck,
  incarnationCheck,
  sequenceCheck,
  Violation,
} from "./checkers.ts";
import type { RevivalLog } from "./revival-log.ts";

/**
 * Larger clusters are checked only on a sample of steps, because each check is linear in the
 * cluster size.
 */
const maxFullyCheckedSize = 40;

/**
 * A node may give up its name only if a conflicting process was active within this time, which
 * covers the vote and shutdown.
 */
const conflictWindow: Millis = 30_000;

/** A node counts as healthy once it has had no fault for this long. */
const minHealthyTime: Millis = 10_000;

/** Creates the invariant checks and monitoring state for one process. */
function createProcessChecks(process: SimProcess, timing: TimingProfile) {
  return {
    checkIncarnations: incarnationCheck(process, timing.gossipToTheDeadTime),
    checkClocks: clockCheck(process, process.recovered),
    checkSequence: sequenceCheck(process.name),
    delivery: new DeliveryCheck(process.name, process.recovered),
    /** Virtual time of the process's last input. */
    lastAt: process.startedAt,
    /**
     * Time since which the process has seen each member as failed or leaving, updated by
     * `checkFailedViews`.
     */
    goneSince: new Map<string, Instant>(),
  };
}

/**
 * Checks the safety invariants after every step of every process. Throws {@link Violation} if one
 * fails.
 */
export class InvariantMonitor implements SimulationObserver {
  readonly #world: ClusterSimulator;
  readonly #timing: TimingProfile;
  readonly #bounds: ClusterTotals;
  readonly faults = new FaultTracker();
  /** The checks of every process that has ever run. */
  readonly processChecks = new Map<SimProcess, ReturnType<typeof createProcessChecks>>();
  /** Set for the runs whose revivals are of interest. */
  revivalLog: RevivalLog | undefined;
  #steps = 0;
  /**
   * Number of times that a healthy member declared another healthy member failed. This can happen
   * while other members have faults, but should be rare.
   */
  falseAlarms = 0;

  constructor(world: ClusterSimulator, timing: TimingProfile, bounds: ClusterTotals) {
    this.#world = world;
    this.#timing = timing;
    this.#bounds = bounds;
  }

  onStart(process: SimProcess): void {
    this.processChecks.set(process, createProcessChecks(process, this.#timing));
  }

  onStep(process: SimProcess): void {
    this.#steps += 1;
    const { nodes, now } = this.#world;
    const checks = this.processChecks.get(process);
    if (checks === undefined) return;
    checks.lastAt = now;
    this.revivalLog?.onStep(process);
    if (nodes.length > maxFullyCheckedSize && this.#steps % nodes.length !== 0) return;
    checks.checkIncarnations(process.now);
    checks.checkClocks();
    checkBounds(process, this.#bounds);
    checkSelf(process);
  }

  onSend(process: SimProcess, payload: Bytes): void {
    checkPacket(process.name, payload);
  }

  onEvent(process: SimProcess, event: SerfEvent): void {
    const checks = this.processChecks.get(process);
    checks?.delivery.record(event);
    checks?.checkSequence(event);
    if (event.kind !== "member-failed") return;
    const { now } = this.#world;
    const quietPeriod = getQuietPeriod(this.#timing);
    for (const { name } of event.members) {
      const failed = this.#findUniqueProcess(name);
      if (failed === undefined) continue;
      if (this.#isHealthy(process) && this.#isHealthy(failed)) this.falseAlarms += 1;
      if (!this.faults.isClusterFaultFree(now, quietPeriod) || now - failed.startedAt < quietPeriod)
        continue;
      throw new Violation("nobody fails in a calm", `${process.name} takes ${name} for failed`);
    }
  }

  onStop(process: SimProcess, reason: string): void {
    const { now } = this.#world;
    this.faults.recordGlobalFault(now);
    for (const [candidate, { lastAt }] of this.processChecks) {
      if (candidate === process || candidate.name !== process.name) continue;
      if (candidate.up || now - lastAt <= conflictWindow) return;
    }
    throw new Violation("nobody loses a name without a rival", `${process.name}: ${reason}`);
  }

  /**
   * Checks that a healthy member does not stay failed in a healthy member's view, provided that at
   * least half of the cluster has been healthy for long enough. Call this periodically, also while
   * faults are active.
   */
  checkFailedViews(): void {
    const { now } = this.#world;
    const timeout = 2 * getQuietPeriod(this.#timing);
    const live = this.#world.processes();
    const healthy = live.filter((process) => this.#isHealthy(process, timeout));
    const hasHealthyMajority = 2 * healthy.length >= live.length;
    for (const viewer of live) {
      const since = this.processChecks.get(viewer)?.goneSince;
      if (since === undefined) continue;
      const previous = new Map(since);
      since.clear();
      for (const { address, name, status } of viewer.serf.members()) {
        if (status !== "failed" && status !== "leaving") continue;
        const from = previous.get(name) ?? now;
        since.set(name, from);
        const member = this.#findUniqueProcess(name);
        if (!hasHealthyMajority || now - from < timeout || member === undefined) continue;
        if (!healthy.includes(viewer) || !healthy.includes(member)) continue;
        if (!isSameAddress(member.address, address) || member.serf.state !== "alive") continue;
        throw new Violation(
          "nobody stays failed who is here",
          `${viewer.name} holds ${name} for ${status} since ${from / 1_000} s`,
        );
      }
    }
  }

  #isHealthy({ node, startedAt, up }: SimProcess, time = minHealthyTime): boolean {
    const { now } = this.#world;
    return up && now - startedAt >= time && this.faults.isFaultFree(node, now, time);
  }

  /** Returns the running process with this name, or undefined unless there is exactly one. */
  #findUniqueProcess(name: string): SimProcess | undefined {
    const [first, second] = this.#world.processes().filter((process) => process.name === name);
    return second === undefined ? first : undefined;
  }
}

/**
 * Returns the fault-free time after which no member should consider another failed: the longest
 * suspicion timeout of a small cluster plus two push/pull intervals.
 */
function getQuietPeriod(timing: TimingProfile): Millis {
  const { probeInterval, pushPullInterval, suspicionMaxTimeoutMult, suspicionMult } = timing;
  const suspicion = 1.5 * suspicionMult * probeInterval * suspicionMaxTimeoutMult;
  return Math.max(120_000, suspicion + 2 * pushPullInterval);
}

/** Tracks which nodes have active faults and when their last fault ended. */
export class FaultTracker {
  /** For each node, the number of active faults and the time at which the last one ended. */
  readonly #active = new Map<number, number>();
  readonly #endedAt = new Map<number, Instant>();
  #allEndedAt: Instant = Number.NEGATIVE_INFINITY;
  #anyActive = 0;

  begin(nodes: readonly number[]): void {
    this.#anyActive += 1;
    for (const node of nodes) this.#active.set(node, (this.#active.get(node) ?? 0) + 1);
  }

  end(now: Instant, nodes: readonly number[]): void {
    this.#anyActive -= 1;
    this.#allEndedAt = now;
    for (const node of nodes) {
      this.#active.set(node, (this.#active.get(node) ?? 0) - 1);
      this.#endedAt.set(node, now);
    }
  }

  /** Records an instantaneous fault that affects the whole cluster. */
  recordGlobalFault(now: Instant): void {
    this.#allEndedAt = now;
  }

  /** Returns true if `node` has had no fault for at least `time`. */
  isFaultFree(node: number, now: Instant, time: Millis): boolean {
    if ((this.#active.get(node) ?? 0) > 0) return false;
    return now - (this.#endedAt.get(node) ?? Number.NEGATIVE_INFINITY) >= time;
  }

  /** Returns true if no node has had a fault for at least `time`. */
  isClusterFaultFree(now: Instant, time: Millis): boolean {
    return this.#anyActive === 0 && now - this.#allEndedAt >= time;
  }
}
