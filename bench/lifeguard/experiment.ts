import { SeededRandom, shuffle } from "../../src/base/random.ts";
import { type Instant, type Millis, seconds } from "../../src/base/units.ts";
import type { SerfEvent } from "../../src/serf/events.ts";
import {
  ClusterSimulator,
  type SimNode,
  type SimNodeConfig,
  type SimulationObserver,
} from "../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../src/sim/engine/sim-process.ts";
import {
  allGossipExtensions,
  type LifeguardOptions,
  noGossipExtensions,
  timingProfiles,
} from "../../src/swim/config.ts";

/** The enabled Lifeguard components and the suspicion timeout parameters. */
export interface LifeguardConfiguration {
  readonly features: LifeguardOptions;
  /**
   * Enables `SwimConfig.isolation` and gossipd's gossip extensions, both of which go beyond
   * Lifeguard. If false, updates are disseminated as in memberlist, which is what the paper
   * measured.
   */
  readonly isolation: boolean;
  /**
   * Minimum suspicion timeout, as a multiple of the probe interval times log(cluster size). This is
   * α in the paper.
   */
  readonly alpha: number;
  /** Maximum suspicion timeout, as a multiple of the minimum. This is β in the paper. */
  readonly beta: number;
}

/**
 * The fault injected into the impaired members:
 *
 * - `block`: the member neither sends nor receives, but all its timers fire, like an event loop
 *   that has lost its network.
 * - `hang`: like `block`, but a task that tries to send stalls, as memberlist's blocked goroutines
 *   do in the paper. At most one probe fails during the anomaly.
 * - `pause`: the whole member stops, like a stalled event loop, a suspended process or a frozen VM.
 */
export type Anomaly = "block" | "hang" | "pause";

/** One parameter combination of the paper's Interval experiment. */
export interface IntervalCell {
  /** Number of concurrent anomalies (C). */
  readonly concurrent: number;
  /** Duration of each anomaly (D). */
  readonly duration: Millis;
  /** Interval between anomalies (I). */
  readonly interval: Millis;
}

export interface IntervalCounts {
  /** False positives: failure events, at any member, about a member that was never impaired. */
  readonly fp: number;
  /** The subset of {@link fp} that was raised at healthy members (FP− in the paper). */
  readonly fpMinus: number;
  /** Total number of datagrams sent. */
  readonly messages: number;
  /** Total bytes sent over UDP and TCP. */
  readonly bytes: number;
}

/** Time from the start of a member's anomaly until its failure was detected. */
export interface DetectionLatency {
  /** Until the first healthy member detected it. */
  readonly first: Millis;
  /** Until all healthy members had detected it. */
  readonly full: Millis;
}

/** The paper's parameters. The values of D and I are quoted from memory. */
export const paperCells = {
  concurrent: [1, 4, 8, 12, 16, 20, 24, 28, 32],
  duration: [128, 512, 2_048, 8_192, 16_384, 32_768],
  interval: [1, 4, 16, 64, 256, 1_024, 4_096, 16_384],
} as const;

/** Default cluster size. Tests use a smaller one. */
const clusterSize = 128;

/** Time before the first anomaly. */
const warmUpTime: Millis = seconds(15);

/** New anomaly cycles start for this long after the first. */
const cyclingTime: Millis = seconds(120);

/** A converged cluster with event coalescing disabled, so that every failure event is counted. */
class Experiment implements SimulationObserver {
  readonly world: ClusterSimulator;
  readonly impaired: readonly SimNode[];
  fp = 0;
  fpMinus = 0;
  readonly #detections = new Map<string, Instant[]>();
  readonly #impairedNames: ReadonlySet<string>;
  readonly #anomaly: Anomaly;

  constructor(
    configuration: LifeguardConfiguration,
    anomaly: Anomaly,
    concurrent: number,
    seed: number,
    size: number,
  ) {
    const { alpha, beta, isolation, features } = configuration;
    const config: SimNodeConfig = {
      timing: { ...timingProfiles.lan, suspicionMult: alpha, suspicionMaxTimeoutMult: beta },
      lifeguard: features,
      isolation,
      // The paper's configurations have none of gossipd's extensions.
      refusals: isolation,
      gossipExtensions: isolation ? allGossipExtensions : noGossipExtensions,
      compression: false,
      coalescePeriod: 0,
    };
    const world = new ClusterSimulator({ seed, config });
    this.world = world;
    this.#anomaly = anomaly;
    world.populate(Array.from({ length: size }, (_, index) => `n${index + 1}`));
    const candidates = [...world.nodes];
    shuffle(new SeededRandom(seed, 0xf004), candidates);
    this.impaired = candidates.slice(0, concurrent);
    this.#impairedNames = new Set(this.impaired.map(({ name }) => name));
    world.observer = this;
    world.run(warmUpTime);
  }

  startAnomaly(): void {
    for (const node of this.impaired) {
      if (this.#anomaly !== "pause") this.world.block(node, this.#anomaly === "hang");
      else this.world.pause(node);
    }
  }

  stopAnomaly(): void {
    for (const node of this.impaired) {
      if (this.#anomaly !== "pause") this.world.unblock(node);
      else this.world.resume(node);
    }
  }

  /** Returns the times at which healthy members reported `name` as failed, in order. */
  detectionTimes(name: string): readonly Instant[] {
    return this.#detections.get(name) ?? [];
  }

  onEvent(process: SimProcess, event: SerfEvent): void {
    if (event.kind !== "member-failed") return;
    const healthy = !this.#impairedNames.has(process.name);
    for (const { name } of event.members) {
      if (!this.#impairedNames.has(name)) {
        this.fp += 1;
        if (healthy) this.fpMinus += 1;
      } else if (healthy) {
        const times = this.#detections.get(name) ?? [];
        times.push(this.world.now);
        this.#detections.set(name, times);
      }
    }
  }
}

/** Runs the Interval experiment, which impairs members repeatedly and counts false positives. */
export function runInterval(
  configuration: LifeguardConfiguration,
  anomaly: Anomaly,
  { concurrent, duration, interval }: IntervalCell,
  seed: number,
  size = clusterSize,
): IntervalCounts {
  const experiment = new Experiment(configuration, anomaly, concurrent, seed, size);
  const { world } = experiment;
  for (const end = world.now + cyclingTime; world.now < end; world.run(interval)) {
    experiment.startAnomaly();
    world.run(duration);
    experiment.stopAnomaly();
  }
  const { fp, fpMinus } = experiment;
  const messages = world.total("packetsSent");
  const bytes = world.total("packetBytesSent") + world.total("streamBytesSent");
  return { fp, fpMinus, messages, bytes };
}

/**
 * Runs the Threshold experiment, which impairs members once and measures detection latency. An
 * entry is undefined if not all healthy members detected that failure.
 */
export function runThreshold(
  configuration: LifeguardConfiguration,
  anomaly: Anomaly,
  { concurrent, duration }: Omit<IntervalCell, "interval">,
  seed: number,
  size = clusterSize,
): readonly (DetectionLatency | undefined)[] {
  const experiment = new Experiment(configuration, anomaly, concurrent, seed, size);
  const { impaired, world } = experiment;
  const start = world.now;
  experiment.startAnomaly();
  world.run(duration);
  experiment.stopAnomaly();
  world.run(Math.max(0, cyclingTime - duration));
  return impaired.map(({ name }) => {
    const times = experiment.detectionTimes(name);
    const [first] = times;
    const full = times[size - concurrent - 1];
    return first === undefined || full === undefined
      ? undefined
      : { first: first - start, full: full - start };
  });
}
