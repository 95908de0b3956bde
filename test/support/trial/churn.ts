import { type Address, isSameAddress } from "../../../src/base/cluster/address.ts";
import { type Instant, type Millis, seconds } from "../../../src/base/units.ts";
import type { SerfOutput } from "../../../src/serf/events.ts";
import { Serf } from "../../../src/serf/serf.ts";
import { ClusterSimulator, type SimNodeConfig } from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import { encodeAckFor, encodeJoinPacket, encodeLeavePacket } from "./short-lived-member.ts";

/** A cluster of lasting members through which short-lived members pass at a constant rate. */
export interface ChurnOptions {
  readonly seed: number;
  readonly config?: SimNodeConfig;
  readonly lastingMembers: number;
  readonly joinsPerSecond: number;
  /** Time from a short-lived member's join until it leaves. */
  readonly lifetime: Millis;
  /** Whether the short-lived members are complete Serf nodes, which is slow, or only scripted. */
  readonly shortLived: "complete" | "scripted";
}

/** The size of each table and queue of a node, by name. */
export type TableSizes = Readonly<Record<string, number>>;

/** The address that all scripted members share. No simulated node has it. */
const scriptedAddress: Address = { ip: Uint8Array.of(192, 0, 2, 1), port: 7_946 };

/** Time between two samples of the table sizes. It shares no period with the nodes' timers. */
const sampleInterval: Millis = 3_701;

/** Simulates sustained churn, and records how the lasting members cope with it. */
export class ChurnSimulator extends ClusterSimulator {
  readonly lasting: readonly SimProcess[];
  readonly #options: ChurnOptions;
  /** For each lasting member, the time of its last successful probe of each other one. */
  readonly #lastProbedAt = new Map<string, Instant>();
  #longestProbeGap: Millis = 0;
  #joinCount = 0;

  constructor(options: ChurnOptions) {
    super({
      seed: options.seed,
      config: { compression: false, isolation: true, ...options.config },
    });
    this.#options = options;
    const names = Array.from({ length: options.lastingMembers }, (_, index) => `lasting${index}`);
    this.lasting = names.map((name) => this.#startLasting(name, names));
    for (const process of this.lasting.slice(1)) process.join(this.lasting.slice(0, 1));
    this.at(seconds(1), () => this.#addShortLived());
  }

  /** The longest time for which a lasting member has not probed another one. */
  get longestProbeGap(): Millis {
    return Math.max(this.#longestProbeGap, this.now - Math.min(...this.#lastProbedAt.values()));
  }

  /** Runs for `duration` and returns the peak sizes among the lasting members. */
  measurePeakSizes(duration: Millis): TableSizes {
    const peaks: Record<string, number> = {};
    for (const end = this.now + duration; this.now < end; this.run(sampleInterval)) {
      for (const { serf } of this.lasting) {
        for (const [name, size] of Object.entries(readTableSizes(serf))) {
          peaks[name] = Math.max(peaks[name] ?? 0, size);
        }
      }
    }
    return peaks;
  }

  override execute(process: SimProcess, output: SerfOutput): void {
    if (output.kind !== "packet" || !isSameAddress(output.to, scriptedAddress)) {
      super.execute(process, output);
      return;
    }
    const ack = encodeAckFor(output.payload);
    if (ack !== undefined) this.at(this.now + 1, () => process.receive(scriptedAddress, ack));
  }

  #startLasting(name: string, names: readonly string[]): SimProcess {
    for (const peer of names) if (peer !== name) this.#lastProbedAt.set(`${name} ${peer}`, 0);
    return this.start(this.add(name), {
      createSerf: (config, host) =>
        new Serf(config, {
          ...host,
          observe: (observation) => {
            if (observation.kind === "acked") this.#recordProbe(`${name} ${observation.node}`);
          },
        }),
    });
  }

  #recordProbe(pair: string): void {
    const previous = this.#lastProbedAt.get(pair);
    if (previous === undefined) return;
    this.#longestProbeGap = Math.max(this.#longestProbeGap, this.now - previous);
    this.#lastProbedAt.set(pair, this.now);
  }

  #addShortLived(): void {
    const { joinsPerSecond, shortLived } = this.#options;
    this.#joinCount += 1;
    const name = `job${this.#joinCount}`;
    if (shortLived === "complete") this.#runComplete(name);
    else this.#runScripted(name);
    this.at(this.now + seconds(1) / joinsPerSecond, () => this.#addShortLived());
  }

  #runComplete(name: string): void {
    const node = this.add(name);
    const process = this.start(node);
    process.join(this.lasting.slice(0, 1));
    const exit = (): void => this.at(this.now, () => this.crash(node));
    this.at(this.now + this.#options.lifetime, () =>
      process.dispatch((now) => process.serf.leave(now, exit)),
    );
  }

  /** A scripted member does not gossip, so it sends its join and its leave to every lasting member. */
  #runScripted(name: string): void {
    const leave = encodeLeavePacket(name, this.#joinCount);
    for (const process of this.lasting) {
      process.receive(scriptedAddress, encodeJoinPacket(name, scriptedAddress));
      this.at(this.now + this.#options.lifetime, () => process.receive(scriptedAddress, leave));
    }
  }
}

function readTableSizes(serf: Serf): TableSizes {
  const { eventQueue, failed, intentQueue, members, queryQueue } = serf.stats();
  const { alive, dead, left, suspect } = serf.countByState();
  return {
    ...serf.resourceCounts(),
    members,
    failedMembers: failed,
    swimMembers: alive + suspect + dead + left,
    activeMembers: alive + suspect,
    broadcastQueue: serf.queuedBroadcasts,
    intentQueue,
    eventQueue,
    queryQueue,
  };
}
