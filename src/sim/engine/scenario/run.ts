import { assert } from "../../../base/errors.js";
import { type Random, randomIntBelow, SeededRandom, shuffle } from "../../../base/random.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import type { Serf } from "../../../serf/serf.js";
import type { Timing } from "../../../swim/config.js";
import { minSuspicionTimeout } from "../../../swim/scaling.js";
import { encodeText } from "../../../wire/text.js";
import type { Conditions } from "../network.js";
import type { Process } from "../process.js";
import { World, type WorldNode } from "../world.js";
import { Onlooker } from "./onlooker.js";
import { reportSpreads, type Spread } from "./spread.js";
import { TrafficMeter, type TrafficRate } from "./traffic.js";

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
  readonly timing: Timing;
  readonly conditions: Conditions;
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
type Progress = (done: number) => void;

/** Runs a scenario in virtual time and returns its measurements. */
export function runScenario(scenario: Scenario, progress: Progress = () => {}): ScenarioReport {
  return new ScenarioRun(scenario, progress).run();
}

/** Interval at which the run checks whether a phase has finished. */
const stepTime: Millis = 100;
const sampleTime = seconds(1);

/** A join storm that has not converged after this long is reported as incomplete. */
const longestJoin = seconds(180);

/** Upper and lower bounds on the time allowed for the gossip queues to drain. */
const longestSettling = seconds(60);
const shortestSettling = seconds(5);

/** Maximum time to wait for an update to reach all members. Later arrivals are still recorded. */
const longestNews = seconds(20);

/** Extra observation time after all failures are detected, to catch late false positives. */
const afterglow = seconds(5);

/** Executes the phases of one scenario in order and collects their measurements. */
class ScenarioRun {
  readonly #scenario: Scenario;
  readonly #progress: Progress;
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #roles;
  readonly #onlooker: Onlooker;
  readonly #meter: TrafficMeter;
  readonly #phases: { name: PhaseName; at: Instant }[] = [];
  /** Traffic samples, each per member and second over the interval that ends at `at`. */
  readonly #timeline: ({ at: Instant } & TrafficRate)[] = [];
  readonly #sample: () => TrafficRate;

  constructor(scenario: Scenario, progress: Progress) {
    const { compression, conditions, nodes, refusals, seed, start, timing } = scenario;
    this.#scenario = scenario;
    this.#progress = progress;
    this.#random = new SeededRandom(seed, 0xf00d);
    // Disable coalescing, so that events are measured when a member learns of them rather than when
    // handlers would.
    const config = { timing, compression, refusals, coalescePeriod: 0, userCoalescePeriod: 0 };
    this.#world = new World({ seed, conditions, config });
    const names = Array.from({ length: nodes }, (_, index) => `n${index + 1}`);
    if (start === "settled") this.#world.populate(names);
    else for (const name of names) this.#world.add(name);
    this.#roles = drawRoles(scenario, this.#random);
    this.#onlooker = new Onlooker(this.#world, this.#roles.staying, this.#roles.stalled);
    this.#world.observer = this.#onlooker;
    this.#meter = new TrafficMeter(this.#world);
    this.#sample = this.#meter.measure();
  }

  run() {
    const { nodes, seed, start } = this.#scenario;
    const onlooker = this.#onlooker;
    const overallTraffic = this.#meter.measure();
    this.#meter.count(nodes);
    if (start === "cold") this.#join();
    this.#settle();
    this.#begin("steady");
    const steadyTraffic = this.#meter.measure();
    this.#advance(this.#scenario.steady);
    const steady = steadyTraffic();
    const userEvent = this.#spread("event", (serf, now) =>
      serf.userEvent(now, "simulated", encodeText("payload"), false),
    );
    const tags = this.#spread("tags", (serf, now) =>
      serf.setTags(now, new Map([["role", "simulated"]]), () => {}),
    );
    this.#leave();
    this.#strike();
    this.#watch();
    this.#progress(1);
    const endsOf = (members: readonly number[]) =>
      reportSpreads(members.flatMap((member) => onlooker.news.end.get(member) ?? []));
    return {
      nodes,
      seed,
      start,
      join: start === "cold" ? onlooker.join.report() : undefined,
      userEvent: userEvent.report(),
      tags: tags.report(),
      leaves: reportSpreads([...onlooker.news.leave.values()]),
      killed: endsOf(this.#roles.killed),
      hostsLost: endsOf(this.#roles.hostsLost),
      ...onlooker.alarmReport(),
      steady,
      overall: overallTraffic(),
      timeline: this.#timeline,
      phases: this.#phases,
      virtualTime: this.#world.now,
    };
  }

  /** Starts and joins all nodes at once, as after a power outage. This is the worst case. */
  #join(): void {
    this.#begin("join");
    for (const node of this.#world.nodes) {
      const process = this.#world.start(node);
      if (node.index > 0) process.join([this.#world.node(0)]);
    }
    this.#advance(longestJoin, () => this.#onlooker.join.isComplete);
  }

  /** Runs until no member has queued broadcasts. */
  #settle(): void {
    this.#begin("settle");
    this.#advance(shortestSettling);
    const end = this.#world.now + longestSettling;
    const gossips = ({ serf }: Process) =>
      serf.queuedBroadcasts > 0 || serf.stats().intentQueue > 0;
    while (this.#world.now < end && this.#world.processes().some(gossips))
      this.#advance(sampleTime);
  }

  /** Broadcasts from a random unaffected member and tracks the dissemination. */
  #spread(kind: "event" | "tags", say: (serf: Serf, now: Instant) => void): Spread {
    this.#begin(kind);
    const { staying } = this.#roles;
    const { process } = this.#world.node(
      staying[randomIntBelow(this.#random, staying.length)] ?? 0,
    );
    assert(process !== undefined, "a member that stays runs");
    const spread = this.#onlooker.expect(kind, process.node);
    process.feed((now) => say(process.serf, now));
    this.#advance(longestNews, () => spread.isComplete);
    return spread;
  }

  /**
   * Makes the leaving members leave gracefully, and stops each process when its leave completes.
   */
  #leave(): void {
    const { leaving } = this.#roles;
    if (leaving.length === 0) return;
    this.#begin("leave");
    const world = this.#world;
    for (const index of leaving) {
      const node = world.node(index);
      const { process } = node;
      if (process === undefined) continue;
      this.#onlooker.expect("leave", index);
      process.feed((now) =>
        process.serf.leave(now, () => world.at(world.now, () => this.#end(node, false))),
      );
    }
    this.#advance(longestNews, () => areComplete(this.#onlooker.news.leave));
  }

  /** Kills processes, takes hosts down and pauses the stalled members. */
  #strike(): void {
    this.#begin("faults");
    const { hostsLost, killed, stalled } = this.#roles;
    const { killSpread, stallTime } = this.#scenario;
    const world = this.#world;
    const strike = (index: number, hostEnds: boolean): void => {
      const node = world.node(index);
      world.at(world.now + killSpread * this.#random.next(), () => {
        this.#onlooker.expect("end", index);
        this.#end(node, hostEnds);
      });
    };
    for (const index of killed) strike(index, false);
    for (const index of hostsLost) strike(index, true);
    for (const index of stalled) {
      const node = world.node(index);
      world.pause(node);
      world.at(world.now + stallTime, () => world.resume(node));
    }
  }

  #watch(): void {
    const { killSpread, stallTime, watch } = this.#scenario;
    if (watch !== undefined) {
      this.#advance(watch);
      return;
    }
    const { hostsLost, killed, stalled } = this.#roles;
    const until = this.#world.now + Math.max(killSpread, stalled.length > 0 ? stallTime : 0);
    const ends = this.#onlooker.news.end;
    const total = killed.length + hostsLost.length;
    const isKnown = () => this.#world.now >= until && ends.size >= total && areComplete(ends);
    this.#advance(longestWatch(this.#scenario), isKnown);
    this.#advance(afterglow);
  }

  #end(node: WorldNode, hostEnds: boolean): void {
    if (node.process?.up !== true) return;
    this.#meter.count(-1);
    this.#world.crash(node, "kept", hostEnds);
  }

  #begin(name: PhaseName): void {
    this.#phases.push({ name, at: this.#world.now });
  }

  /** Advances virtual time until `isDone` returns true or `limit` has passed. */
  #advance(limit: Millis, isOver: () => boolean = () => false): void {
    const world = this.#world;
    const end = world.now + limit;
    while (world.now < end && !isOver()) {
      world.run(Math.min(stepTime, end - world.now));
      if (world.now >= (this.#timeline.at(-1)?.at ?? 0) + sampleTime) {
        this.#timeline.push({ at: world.now, ...this.#sample() });
      }
      // Phase lengths are not known in advance, so progress is an estimate that approaches 1
      // asymptotically.
      this.#progress(1 - Math.exp((-2 * world.now) / expectedTime(this.#scenario)));
    }
  }
}

/** Randomly assigns members to each kind of fault. The rest stay healthy. */
function drawRoles(scenario: Scenario, random: Random) {
  const staying = Array.from({ length: scenario.nodes }, (_, index) => index);
  shuffle(random, staying);
  const killed = staying.splice(0, scenario.killed);
  const hostsLost = staying.splice(0, scenario.hostsLost);
  const leaving = staying.splice(0, scenario.leaving);
  const stalled = staying.splice(0, scenario.stalled);
  return { killed, hostsLost, leaving, stalled, staying };
}

function areComplete(spreads: ReadonlyMap<number, Spread>): boolean {
  return [...spreads.values()].every((spread) => spread.isComplete);
}

/**
 * Returns the maximum observation time after faults: the longest possible suspicion timeout plus
 * ten probe intervals.
 */
function longestWatch(scenario: Scenario): Millis {
  const { killSpread, nodes, stallTime, stalled, timing } = scenario;
  const suspicion = minSuspicionTimeout(timing.suspicionMult, nodes, timing.probeInterval);
  const stall = stalled > 0 ? stallTime : 0;
  const longest = suspicion * timing.suspicionMaxTimeoutMult + 10 * timing.probeInterval;
  return longest + killSpread + stall;
}

/** Estimates the virtual duration of a run, for progress reporting. */
function expectedTime(scenario: Scenario): Millis {
  const { nodes, start, steady, timing, watch } = scenario;
  const suspicion = minSuspicionTimeout(timing.suspicionMult, nodes, timing.probeInterval);
  const joining = start === "cold" ? seconds(10) : 0;
  const watching = watch ?? suspicion + 3 * timing.probeInterval + afterglow;
  return joining + shortestSettling + steady + seconds(5) + scenario.killSpread + watching;
}
