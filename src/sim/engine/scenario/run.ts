import { assert } from "../../../base/errors.js";
import { intBelow, type Random, SeededRandom, shuffle } from "../../../base/random.js";
import { type Instant, type Millis, seconds } from "../../../base/units.js";
import type { Serf } from "../../../serf/serf.js";
import type { Timing } from "../../../swim/config.js";
import { minSuspicion } from "../../../swim/scaling.js";
import { encodeText } from "../../../wire/text.js";
import type { Conditions } from "../network.js";
import type { Process } from "../process.js";
import { World, type WorldNode } from "../world.js";
import { Onlooker } from "./onlooker.js";
import { reportSpreads, type Spread } from "./spread.js";
import { TrafficMeter, type TrafficRate } from "./traffic.js";

/** A group, what befalls it, and for how long it is watched. The same scenario gives the same report. */
export interface Scenario {
  readonly nodes: number;
  /** How many members have which fate; at least two have none, and stay. */
  readonly killed: number;
  readonly hostsLost: number;
  readonly leaving: number;
  readonly stalled: number;
  readonly seed: number;
  /** How the group begins: `cold`, all at once and all join the first; or `settled` long ago. */
  readonly start: "cold" | "settled";
  readonly timing: Timing;
  readonly conditions: Conditions;
  readonly compression: boolean;
  /** Whether refused connections count as evidence of a crash. */
  readonly refusals: boolean;
  /** How long nothing happens, for the steady traffic. */
  readonly steady: Millis;
  /** Kills happen by chance within so long; 0: all at the same moment. */
  readonly killSpread: Millis;
  /** How long stalled members stand still. */
  readonly stallTime: Millis;
  /**
   * How long the group is watched after the faults began; undefined: until all members know of all, and
   * at most as long as the longest suspicion lasts.
   */
  readonly watch: Millis | undefined;
}

export type ScenarioReport = ReturnType<ScenarioRun["run"]>;

type PhaseName = "join" | "settle" | "steady" | "event" | "tags" | "leave" | "faults";

/** Hears now and then the share that is done, 0 to 1. */
type Progress = (done: number) => void;

/** One run of a group in virtual time, measured. */
export function runScenario(scenario: Scenario, progress: Progress = () => {}): ScenarioReport {
  return new ScenarioRun(scenario, progress).run();
}

/** How often the run looks whether a phase is over. */
const stepTime: Millis = 100;
const sampleTime = seconds(1);

/** A storm that has not ended by then is reported as it is. */
const longestJoin = seconds(180);

/** After a join all that has to be gossiped gets so long at most, and anything gets so long at least. */
const longestSettling = seconds(60);
const shortestSettling = seconds(5);

/** News that have not reached all members by then go on unwatched, to be heard of late. */
const longestNews = seconds(20);

/** After all members know, false alarms get so long to be raised. */
const afterglow = seconds(5);

/** What one run of a scenario does, in order, and what it measures. */
class ScenarioRun {
  readonly #scenario: Scenario;
  readonly #progress: Progress;
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #roles;
  readonly #onlooker: Onlooker;
  readonly #meter: TrafficMeter;
  readonly #phases: { name: PhaseName; at: Instant }[] = [];
  /** What was sent per member and second in the time before `at`. */
  readonly #timeline: ({ at: Instant } & TrafficRate)[] = [];
  readonly #sample: () => TrafficRate;

  constructor(scenario: Scenario, progress: Progress) {
    const { compression, conditions, nodes, refusals, seed, start, timing } = scenario;
    this.#scenario = scenario;
    this.#progress = progress;
    this.#random = new SeededRandom(seed, 0xf00d);
    // Members tell at once what they know: handlers hear of it later, when changes have been collected.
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

  /** All at once, as after a power cut: the hardest way to begin. */
  #join(): void {
    this.#begin("join");
    for (const node of this.#world.nodes) {
      const process = this.#world.start(node);
      if (node.index > 0) process.join([this.#world.node(0)]);
    }
    this.#advance(longestJoin, () => this.#onlooker.join.isComplete);
  }

  /** Until no member has anything left to say. */
  #settle(): void {
    this.#begin("settle");
    this.#advance(shortestSettling);
    const end = this.#world.now + longestSettling;
    const gossips = ({ serf }: Process) => serf.queuedClaims > 0 || serf.stats().intentQueue > 0;
    while (this.#world.now < end && this.#world.processes().some(gossips))
      this.#advance(sampleTime);
  }

  /** A member that stays has something to say. */
  #spread(kind: "event" | "tags", say: (serf: Serf, now: Instant) => void): Spread {
    this.#begin(kind);
    const { staying } = this.#roles;
    const { process } = this.#world.node(staying[intBelow(this.#random, staying.length)] ?? 0);
    assert(process !== undefined, "a member that stays runs");
    const spread = this.#onlooker.expect(kind, process.node);
    process.feed((now) => say(process.serf, now));
    this.#advance(longestNews, () => spread.isComplete);
    return spread;
  }

  /** Gracefully, and the process ends when the leave is done. */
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

  /** Processes are killed, hosts are lost, others stand still. */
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

  /** Lets time pass, until `isOver` or for so long at most. */
  #advance(limit: Millis, isOver: () => boolean = () => false): void {
    const world = this.#world;
    const end = world.now + limit;
    while (world.now < end && !isOver()) {
      world.run(Math.min(stepTime, end - world.now));
      if (world.now >= (this.#timeline.at(-1)?.at ?? 0) + sampleTime) {
        this.#timeline.push({ at: world.now, ...this.#sample() });
      }
      // Phases end when they are over, so the share is a guess that comes nearer and nearer to 1.
      this.#progress(1 - Math.exp((-2 * world.now) / expectedTime(this.#scenario)));
    }
  }
}

/** The members of each fate, and those that stay. */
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

/** How long faults are watched at most: the longest suspicion that there can be, and some probes. */
function longestWatch(scenario: Scenario): Millis {
  const { killSpread, nodes, stallTime, stalled, timing } = scenario;
  const suspicion = minSuspicion(timing.suspicionMult, nodes, timing.probeInterval);
  const stall = stalled > 0 ? stallTime : 0;
  const longest = suspicion * timing.suspicionMaxTimeoutMult + 10 * timing.probeInterval;
  return longest + killSpread + stall;
}

/** What a run usually takes. */
function expectedTime(scenario: Scenario): Millis {
  const { nodes, start, steady, timing, watch } = scenario;
  const suspicion = minSuspicion(timing.suspicionMult, nodes, timing.probeInterval);
  const joining = start === "cold" ? seconds(10) : 0;
  const watching = watch ?? suspicion + 3 * timing.probeInterval + afterglow;
  return joining + shortestSettling + steady + seconds(5) + scenario.killSpread + watching;
}
