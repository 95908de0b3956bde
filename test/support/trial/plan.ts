import { type RandomSource, randomIntBelow, SeededRandom } from "../../../src/base/random.ts";
import { hours, type Instant, type Millis, seconds } from "../../../src/base/units.ts";
import type { AffectedLinks, NetworkConditions } from "../../../src/sim/engine/network.ts";
import type { DiskStateAfterCrash } from "../../../src/sim/engine/virtual-disk.ts";
import type { Fault, Operation, TrialStep } from "./faults.ts";

/** Everything that determines a simulation run. Plans are saved as JSON fixtures. */
export interface TrialPlan {
  readonly seed: number;
  /** Whether the outcome is also compared with runs that have the extensions disabled. */
  readonly comparesExtensions?: boolean;
  readonly profile: "lan" | "wan" | "local";
  readonly encrypted: boolean;
  readonly conditions: NetworkConditions;
  readonly settings: Settings;
  readonly nodes: readonly NodePlan[];
  /** Duration of the fault phase, from the start until all faults heal. */
  readonly trouble: Millis;
  readonly steps: readonly TrialStep[];
  /** What happens, in order, after the cluster has recovered from the steps. */
  readonly operations?: readonly Operation[];
}

/** Settings shared by all members. Older saved plans lack the failure detector extensions. */
type Settings = ReturnType<typeof drawSettings> & Partial<ReturnType<typeof drawExtensions>>;

export interface NodePlan {
  readonly startAt: Instant;
  readonly snapshot: boolean;
  /** Whether the node rejoins from its snapshot even after a leave. */
  readonly rejoins: boolean;
  /** If false, the operator does not join the node when its snapshot already lists peers. */
  readonly introduced: boolean;
  /** If true, the operator joins the node only on its first start. */
  readonly seedless?: boolean;
  /** Whether the node watches the other members, as a load balancer watches its servers. */
  readonly isBalancer?: boolean;
  /** Clock speed relative to virtual time; 1 means no drift. */
  readonly rate: number;
  /** Clock reading at the start of the simulation. */
  readonly offset: Instant;
}

type Kind = TrialStep["kind"];

/** The probability that each step kind is enabled for a seed. */
const kindProbabilities: Readonly<Record<Kind, number>> = {
  partition: 0.4,
  filter: 0.15,
  loss: 0.3,
  delay: 0.2,
  duplication: 0.15,
  reordering: 0.15,
  corruption: 0.1,
  bandwidth: 0.1,
  refusal: 0.15,
  crash: 0.5,
  leave: 0.3,
  pause: 0.3,
  block: 0.15,
  "full-disk": 0.3,
  twin: 0.08,
  rotation: 0.6,
  event: 0.5,
  burst: 0.06,
  query: 0.3,
  tags: 0.3,
  "force-leave": 0.2,
};

/** One in this many seeds uses a large cluster. */
const largeClusterOdds = 40;

/** One in this many of the other seeds has a long fault phase, to expose slow effects. */
const longRunOdds = 12;

/** The probability that a plan has operations, which take several minutes of virtual time. */
const operationsProbability = 0.2;

/**
 * Generates the plan for a seed. Each seed enables its own subset of step kinds, so that those
 * occur often (swarm testing).
 */
export function generatePlan(seed: number): TrialPlan {
  const random = new SeededRandom(seed, 0xa1b);
  const large = randomIntBelow(random, largeClusterOdds) === 0;
  const long = randomIntBelow(random, longRunOdds) === 0 && !large;
  const size = large ? 30 : 2 + Math.floor(random.next() * random.next() * (long ? 7 : 11));
  const trouble = seconds((long ? 400 : 20) + randomIntBelow(random, large ? 20 : long ? 300 : 60));
  const encrypted = randomBool(random, 0.25);
  const kinds = (Object.keys(kindProbabilities) as Kind[])
    .filter((kind) => random.next() < kindProbabilities[kind])
    .filter((kind) => encrypted || !onlyEncrypted.has(kind));
  const count = kinds.length === 0 ? 0 : 1 + randomIntBelow(random, long ? 20 : 12);
  const drift = randomBool(random, 0.3) ? pick(random, [0.01, 0.01, 0.1]) : 0;
  const plan: TrialPlan = {
    seed,
    profile: pick(random, ["lan", "lan", "lan", "local", "local", "wan"]),
    encrypted,
    conditions: drawConditions(random),
    settings: { ...drawSettings(random), ...drawExtensions(new SeededRandom(seed, 0xe71)) },
    nodes: Array.from({ length: size }, () => drawNode(random, drift)),
    trouble,
    steps: Array.from({ length: count }, (_, index) => {
      // Each step has its own random stream, so that adding or removing one does not change the
      // others.
      const stepRandom = new SeededRandom(seed, 0xb000 + index);
      const kind = pick(stepRandom, kinds);
      const begin = randomIntBelow(stepRandom, trouble);
      const duration = isAction(kind)
        ? 0
        : 100 + Math.floor(trouble * stepRandom.next() * stepRandom.next());
      const end = Math.min(begin + duration, trouble);
      return { ...drawFault(stepRandom, kind, index, size), begin, end };
    }),
  };
  return large ? plan : withOperations(plan);
}

/** Adds operations to some plans. They rely on departed members not being reaped meanwhile. */
export function withOperations(plan: TrialPlan): TrialPlan {
  const random = new SeededRandom(plan.seed, 0x09e);
  const { reconnectTimeout, tombstoneTimeout } = plan.settings;
  const reapsEarly = Math.min(reconnectTimeout, tombstoneTimeout) < hours(1);
  if (reapsEarly || !randomBool(random, operationsProbability)) return plan;
  const size = plan.nodes.length;
  const scaleInAndPartition: Operation[] = [
    { kind: "scale-in", count: 10 + randomIntBelow(random, 30) },
    { kind: "long-partition", nodes: splitNodes(random, size)[0] },
  ];
  const retirements = Array.from(
    { length: 1 + randomIntBelow(random, 2) },
    (): Operation => ({
      kind: "retire",
      ...(randomBool(random, 0.4) && { target: randomIntBelow(random, size) }),
      delay: randomIntBelow(random, seconds(90)),
      prune: randomBool(random, 0.4),
    }),
  );
  return { ...plan, operations: randomBool(random, 0.5) ? scaleInAndPartition : retirements };
}

/**
 * Step kinds that need encryption. Without it, key steps do nothing and corruption does too much:
 * not every packet has a checksum, and a corrupted name becomes a new member.
 */
const onlyEncrypted: ReadonlySet<Kind> = new Set<Kind>(["corruption", "full-disk", "rotation"]);

/**
 * Enables each extension to memberlist's failure detector in most plans, as agents do, and disables
 * it in the rest.
 */
function drawExtensions(random: RandomSource) {
  return { refusals: randomBool(random, 0.9), isolation: randomBool(random, 0.9) };
}

function drawSettings(random: RandomSource) {
  const reapsEarly = randomBool(random, 0.1);
  return {
    // With the smallest buffer, late events are dropped as too old.
    eventBuffer: pick<number>(random, [2, 16, 512, 512]),
    coalescePeriod: pick<Millis>(random, [0, 3_000]),
    userCoalescePeriod: pick<Millis>(random, [0, 3_000]),
    reconnectTimeout: reapsEarly ? seconds(40 + randomIntBelow(random, 60)) : hours(24),
    tombstoneTimeout: reapsEarly ? seconds(40 + randomIntBelow(random, 60)) : hours(24),
  };
}

/** Generates a node whose clock rate deviates by at most `drift`. */
export function drawNode(random: RandomSource, drift: number): NodePlan {
  return {
    startAt: randomIntBelow(random, 2_000),
    snapshot: randomBool(random, 0.5),
    rejoins: randomBool(random, 0.5),
    introduced: randomBool(random, 0.7),
    seedless: randomBool(random, 0.3),
    isBalancer: randomBool(random, 0.05),
    rate: drift > 0 ? 1 - drift + 2 * drift * random.next() : 1,
    offset: drift > 0 ? randomIntBelow(random, 1_000_000) : 0,
  };
}

function isAction(kind: Kind): boolean {
  return ["event", "burst", "query", "tags", "force-leave", "rotation", "twin"].includes(kind);
}

const restartModes = ["never", "same", "same", "elsewhere"] as const;

export function drawFault(random: RandomSource, kind: Kind, index: number, size: number): Fault {
  const node = randomIntBelow(random, size);
  switch (kind) {
    case "event": {
      const coalesce = randomBool(random, 0.3);
      const name = coalesce ? `wave-${randomIntBelow(random, 2)}` : `event-${index}`;
      return { kind, node, name, bytes: randomIntBelow(random, 300), coalesce };
    }
    case "burst":
      return { kind, node, name: `burst-${index}`, count: pick(random, [20, 100, 700]) };
    case "rotation":
      return { kind, node, key: 1 + randomIntBelow(random, 3) };
    case "twin":
    case "pause":
    case "block":
    case "full-disk":
      return { kind, node };
    case "query":
      return { kind, node, name: `query-${index}`, relayFactor: randomIntBelow(random, 3) };
    case "tags":
      return { kind, node, value: `v${index}` };
    case "force-leave":
      return { kind, node, target: randomIntBelow(random, size), prune: randomBool(random, 0.3) };
    case "leave": {
      const comeback = pick(random, restartModes);
      return { kind, node, comeback, leaveKind: pick(random, ["restart", "restart", "permanent"]) };
    }
    case "crash": {
      const comeback = pick(random, restartModes);
      const disk = pick<DiskStateAfterCrash>(random, ["kept", "torn", "lost"]);
      return { kind, node, comeback, disk, hostEnds: randomBool(random, 0.3) };
    }
    case "partition": {
      const period = randomBool(random, 0.3) ? 200 + randomIntBelow(random, 10_000) : 0;
      return { kind, period, ...drawLinks(random, size) };
    }
    case "filter":
      return { kind, protocol: pick(random, ["udp", "tcp"]), ...drawLinks(random, size) };
    case "loss":
      return { kind, rate: 0.05 + 0.6 * random.next(), ...drawLinks(random, size) };
    case "delay": {
      const maxDelay = randomBool(random, 0.2) ? 5_000 : 600;
      return { kind, extra: 10 + randomIntBelow(random, maxDelay), ...drawLinks(random, size) };
    }
    case "corruption":
    case "duplication":
      return { kind, rate: random.next(), ...drawLinks(random, size) };
    case "reordering": {
      const time = 1 + randomIntBelow(random, 300);
      return { kind, rate: random.next(), time, ...drawLinks(random, size) };
    }
    case "bandwidth":
      return {
        kind,
        perSecond: 1_000 + randomIntBelow(random, 20_000),
        nodes: splitNodes(random, size)[0],
      };
    case "refusal":
      return { kind, nodes: splitNodes(random, size)[0] };
  }
}

/**
 * Picks the links between a random subset and the other nodes or all nodes, in one or both
 * directions.
 */
function drawLinks(random: RandomSource, size: number): AffectedLinks {
  const [subset, rest] = splitNodes(random, size);
  // Sometimes affect only one other node, because the invariants are stricter for nodes without
  // faults.
  const single = rest[randomIntBelow(random, Math.max(1, rest.length))];
  const others = single !== undefined && randomBool(random, 0.3) ? [single] : rest;
  const both = randomBool(random, 0.6);
  const all = [...subset, ...others];
  const across = { from: subset, to: others, both };
  return pick(random, [
    across,
    across,
    { from: subset, to: all, both },
    { from: all, to: subset, both },
  ]);
}

/** Randomly splits the nodes into a non-empty subset and the rest. */
export function splitNodes(random: RandomSource, size: number): [number[], number[]] {
  const probability = random.next();
  const subset: number[] = [];
  const others: number[] = [];
  for (let node = 0; node < size; node += 1)
    (randomBool(random, probability) ? subset : others).push(node);
  return [subset.length > 0 ? subset : others.splice(0, 1), others];
}

function drawConditions(random: RandomSource): NetworkConditions {
  const faulty = randomBool(random, 0.4);
  return {
    latency: pick(random, [0.1, 0.2, 2, 20]),
    jitter: pick(random, [0, 1, 20]),
    tail: pick(random, [0, 0, 0.01]),
    loss: faulty ? 0.1 * random.next() : 0,
    duplication: faulty ? 0.1 * random.next() : 0,
    reordering: faulty ? 0.2 * random.next() : 0,
    reorderTime: 50,
  };
}

export function randomBool(random: RandomSource, probability: number): boolean {
  return random.next() < probability;
}

export function pick<T>(random: RandomSource, choices: readonly T[]): T {
  return choices[randomIntBelow(random, choices.length)] as T;
}
