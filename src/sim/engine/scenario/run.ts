import { assert } from "../../../base/errors.ts";
import { type RandomSource, randomIntBelow, SeededRandom, shuffle } from "../../../base/random.ts";
import { type Instant, type Millis, seconds } from "../../../base/units.ts";
import type { Serf } from "../../../serf/serf.ts";
import type { TimingProfile } from "../../../swim/config.ts";
import { computeMinSuspicionTimeout } from "../../../swim/scaling.ts";
import { encodeText } from "../../../wire/text.ts";
import { ClusterSimulator, type SimNode } from "../cluster-simulator.ts";
import type { NetworkConditions } from "../network.ts";
import type { SimProcess } from "../sim-process.ts";
import { aggregateDisseminationStats, type DisseminationTracker } from "./dissemination.ts";
import { ScenarioMetrics } from "./metrics.ts";
import { TrafficMeter, type TrafficRate } from "./traffic.ts";

/**
 * The parameters of a simulation run: the cluster, its faults and how long it is observed. The same
 * scenario always yields the same report.
 */
export interface Scenario {
  readonly nodes: number;
  /** Number of members with each kind of fault. At least two members are unaffected. */
  readonly killed: number;
  readonly hostsLost: number;
  readonly leaving: number;
  readonly stalled: number;
  readonly seed: number;
  /**
   * `cold` starts all nodes at once and joins them through the first; `settled` starts with a
   * converged cluster.
   */
  readonly start: "cold" | "settled";
  readonly timing: TimingProfile;
  readonly conditions: NetworkConditions;
  readonly compression: boolean;
  /** Whether refused connections count as evidence of a crash. */
  readonly refusals: boolean;
  /** Duration of the idle phase in which steady-state traffic is measured. */
  readonly steady: Millis;
  /** Kills happen at random times within this interval. 0 makes them simultaneous. */
  readonly killSpread: Millis;
  /** Duration of the pause of stalled members. */
  readonly stallTime: Millis;
  /**
   * How long to observe the cluster after injecting faults. If undefined, observation lasts until
   * every member has detected every failure, up to the maximum suspicion timeout.
   */
  readonly watch: Millis | undefined;
}

export type ScenarioReport = ReturnType<ScenarioRun["run"]>;

type PhaseName = "join" | "settle" | "steady" | "event" | "tags" | "leave" | "faults";

/** Called periodically with the completed fraction, from 0 to 1. */
type ProgressListener = (done: number) => void;

/** Runs a scenario in virtual time and returns its measurements. */
export function runScenario(
  scenario: Scenario,
  progress: ProgressListener = () => {},
): ScenarioReport {
  return new ScenarioRun(scenario, progress).run();
}

/** Interval at which the run checks whether a phase has finished. */
const stepInterval: Millis = 100;
const sampleInterval = seconds(1);

/**
 * Maximum time for the cluster to converge after a cold start. If it takes longer, the join phase
 * is reported as incomplete.
 */
const maxJoinTime = seconds(180);

/** Upper and lower bounds on the time allowed for the gossip queues to drain. */
const maxSettleTime = seconds(60);
const minSettleTime = seconds(5);

/** Maximum time to wait for an update to reach all members. Later arrivals are still recorded. */
const maxDisseminationTime = seconds(20);

/** Extra observation time after all failures are detected, to catch late false positives. */
const falsePositiveGrace = seconds(5);

/** Executes the phases of one scenario in order and collects their measurements. */
class ScenarioRun {
  readonly #scenario: Scenario;
  readonly #progress: ProgressListener;
  readonly #world: ClusterSimulator;
  readonly #random: SeededRandom;
  readonly #roles;
  readonly #metrics: ScenarioMetrics;
  readonly #meter: TrafficMeter;
  readonly #phases: { name: PhaseName; at: Instant }[] = [];
  /**
   * Traffic samples. Each is the rate per member and second over the interval that ends at `at`.
   */
  readonly #timeline: ({ at: Instant } & TrafficRate)[] = [];
  readonly #sample: () => TrafficRate;

  constructor(scenario: Scenario, progress: ProgressListener) {
    const { compression, conditions, nodes, refusals, seed, start, timing } = scenario;
    this.#scenario = scenario;
    this.#progress = progress;
    this.#random = new SeededRandom(seed, 0xf00d);
    // Disable coalescing, so that an event is timed when a member learns of it and not when its
    // handlers would run.
    const config = { timing, compression, refusals, coalescePeriod: 0, userCoalescePeriod: 0 };
    this.#world = new ClusterSimulator({ seed, conditions, config });
    const names = Array.from({ length: nodes }, (_, index) => `n${index + 1}`);
    if (start === "settled") this.#world.populate(names);
    else for (const name of names) this.#world.add(name);
    this.#roles = assignRoles(scenario, this.#random);
    this.#metrics = new ScenarioMetrics(this.#world, this.#roles.staying, this.#roles.stalled);
    this.#world.observer = this.#metrics;
    this.#meter = new TrafficMeter(this.#world);
    this.#sample = this.#meter.measure();
  }

  run() {
    const { nodes, seed, start } = this.#scenario;
    const metrics = this.#metrics;
    const overallTraffic = this.#meter.measure();
    this.#meter.addMembers(nodes);
    if (start === "cold") this.#join();
    this.#settle();
    this.#beginPhase("steady");
    const steadyTraffic = this.#meter.measure();
    this.#advance(this.#scenario.steady);
    const steady = steadyTraffic();
    const userEvent = this.#measureDissemination("event", (serf, now) =>
      serf.userEvent(now, "simulated", encodeText("payload"), false),
    );
    const tags = this.#measureDissemination("tags", (serf, now) =>
      serf.setTags(now, new Map([["role", "simulated"]]), () => {}),
    );
    this.#leave();
    this.#injectFaults();
    this.#observeFaults();
    this.#progress(1);
    const reportCrashes = (members: readonly number[]) =>
      aggregateDisseminationStats(
        members.flatMap((member) => metrics.trackers.end.get(member) ?? []),
      );
    return {
      nodes,
      seed,
      start,
      join: start === "cold" ? metrics.join.report() : undefined,
      userEvent: userEvent.report(),
      tags: tags.report(),
      leaves: aggregateDisseminationStats([...metrics.trackers.leave.values()]),
      killed: reportCrashes(this.#roles.killed),
      hostsLost: reportCrashes(this.#roles.hostsLost),
      ...metrics.reportFalsePositives(),
      steady,
      overall: overallTraffic(),
      timeline: this.#timeline,
      phases: this.#phases,
      virtualTime: this.#world.now,
    };
  }

  /** Starts and joins all nodes at once, as after a power outage. This is the worst case. */
  #join(): void {
    this.#beginPhase("join");
    for (const node of this.#world.nodes) {
      const process = this.#world.start(node);
      if (node.index > 0) process.join([this.#world.node(0)]);
    }
    this.#advance(maxJoinTime, () => this.#metrics.join.isComplete);
  }

  /** Runs until no member has queued broadcasts. */
  #settle(): void {
    this.#beginPhase("settle");
    this.#advance(minSettleTime);
    const end = this.#world.now + maxSettleTime;
    const hasPendingGossip = ({ serf }: SimProcess) =>
      serf.queuedBroadcasts > 0 || serf.stats().intentQueue > 0;
    while (this.#world.now < end && this.#world.processes().some(hasPendingGossip))
      this.#advance(sampleInterval);
  }

  /** Broadcasts from a random unaffected member and tracks the dissemination. */
  #measureDissemination(
    kind: "event" | "tags",
    send: (serf: Serf, now: Instant) => void,
  ): DisseminationTracker {
    this.#beginPhase(kind);
    const { staying } = this.#roles;
    const { process } = this.#world.node(
      staying[randomIntBelow(this.#random, staying.length)] ?? 0,
    );
    assert(process !== undefined, "a surviving member is running");
    const tracker = this.#metrics.track(kind, process.node);
    process.dispatch((now) => send(process.serf, now));
    this.#advance(maxDisseminationTime, () => tracker.isComplete);
    return tracker;
  }

  /**
   * Starts a graceful leave on the members chosen to leave, and stops each process when its leave
   * completes.
   */
  #leave(): void {
    const { leaving } = this.#roles;
    if (leaving.length === 0) return;
    this.#beginPhase("leave");
    const world = this.#world;
    for (const index of leaving) {
      const node = world.node(index);
      const { process } = node;
      if (process === undefined) continue;
      this.#metrics.track("leave", index);
      process.dispatch((now) =>
        process.serf.leave(now, () => world.at(world.now, () => this.#stopNode(node, false))),
      );
    }
    this.#advance(maxDisseminationTime, () => areComplete(this.#metrics.trackers.leave));
  }

  /** Kills processes, takes hosts down and pauses the stalled members. */
  #injectFaults(): void {
    this.#beginPhase("faults");
    const { hostsLost, killed, stalled } = this.#roles;
    const { killSpread, stallTime } = this.#scenario;
    const world = this.#world;
    const scheduleCrash = (index: number, hostDown: boolean): void => {
      const node = world.node(index);
      world.at(world.now + killSpread * this.#random.next(), () => {
        this.#metrics.track("end", index);
        this.#stopNode(node, hostDown);
      });
    };
    for (const index of killed) scheduleCrash(index, false);
    for (const index of hostsLost) scheduleCrash(index, true);
    for (const index of stalled) {
      const node = world.node(index);
      world.pause(node);
      world.at(world.now + stallTime, () => world.resume(node));
    }
  }

  #observeFaults(): void {
    const { killSpread, stallTime, watch } = this.#scenario;
    if (watch !== undefined) {
      this.#advance(watch);
      return;
    }
    const { hostsLost, killed, stalled } = this.#roles;
    const until = this.#world.now + Math.max(killSpread, stalled.length > 0 ? stallTime : 0);
    const crashes = this.#metrics.trackers.end;
    const total = killed.length + hostsLost.length;
    const isDetected = () =>
      this.#world.now >= until && crashes.size >= total && areComplete(crashes);
    this.#advance(getMaxWatchTime(this.#scenario), isDetected);
    this.#advance(falsePositiveGrace);
  }

  #stopNode(node: SimNode, hostDown: boolean): void {
    if (node.process?.up !== true) return;
    this.#meter.addMembers(-1);
    this.#world.crash(node, "kept", hostDown);
  }

  #beginPhase(name: PhaseName): void {
    this.#phases.push({ name, at: this.#world.now });
  }

  /** Advances virtual time until `isDone` returns true or `limit` has passed. */
  #advance(limit: Millis, isDone: () => boolean = () => false): void {
    const world = this.#world;
    const end = world.now + limit;
    while (world.now < end && !isDone()) {
      world.run(Math.min(stepInterval, end - world.now));
      if (world.now >= (this.#timeline.at(-1)?.at ?? 0) + sampleInterval) {
        this.#timeline.push({ at: world.now, ...this.#sample() });
      }
      // Phase lengths are not known in advance, so progress is an estimate that approaches 1
      // asymptotically.
      this.#progress(1 - Math.exp((-2 * world.now) / estimateDuration(this.#scenario)));
    }
  }
}

/** Randomly assigns members to each kind of fault. The rest stay healthy. */
function assignRoles(scenario: Scenario, random: RandomSource) {
  const staying = Array.from({ length: scenario.nodes }, (_, index) => index);
  shuffle(random, staying);
  const killed = staying.splice(0, scenario.killed);
  const hostsLost = staying.splice(0, scenario.hostsLost);
  const leaving = staying.splice(0, scenario.leaving);
  const stalled = staying.splice(0, scenario.stalled);
  return { killed, hostsLost, leaving, stalled, staying };
}

function areComplete(trackers: ReadonlyMap<number, DisseminationTracker>): boolean {
  return [...trackers.values()].every((tracker) => tracker.isComplete);
}

/**
 * Returns the maximum observation time after faults: the longest possible suspicion timeout plus
 * ten probe intervals.
 */
function getMaxWatchTime(scenario: Scenario): Millis {
  const { killSpread, nodes, stallTime, stalled, timing } = scenario;
  const suspicion = computeMinSuspicionTimeout(timing.suspicionMult, nodes, timing.probeInterval);
  const stall = stalled > 0 ? stallTime : 0;
  const longest = suspicion * timing.suspicionMaxTimeoutMult + 10 * timing.probeInterval;
  return longest + killSpread + stall;
}

/** Estimates the virtual duration of a run, for progress reporting. */
function estimateDuration(scenario: Scenario): Millis {
  const { nodes, start, steady, timing, watch } = scenario;
  const suspicion = computeMinSuspicionTimeout(timing.suspicionMult, nodes, timing.probeInterval);
  const joining = start === "cold" ? seconds(10) : 0;
  const watching = watch ?? suspicion + 3 * timing.probeInterval + falsePositiveGrace;
  return joining + minSettleTime + steady + seconds(5) + scenario.killSpread + watching;
}
