import { type RandomSource, randomIntBelow } from "../../base/random.ts";
import type { Bytes, Instant, Millis } from "../../base/units.ts";

/** Baseline network behaviour when no fault is injected. */
export interface NetworkConditions {
  /** Minimum one-way latency. */
  readonly latency: Millis;
  /** Maximum additional latency, uniformly distributed. */
  readonly jitter: Millis;
  /** Fraction of packets with a much higher latency, drawn from a Pareto tail. */
  readonly tail: number;
  /** Fraction of packets that are dropped. */
  readonly loss: number;
  /** Fraction of datagrams that are delivered twice. */
  readonly duplication: number;
  /** Fraction of datagrams that are reordered by delaying them for up to {@link reorderTime}. */
  readonly reordering: number;
  readonly reorderTime: Millis;
}

export const defaultNetworkConditions: NetworkConditions = {
  latency: 0.2,
  jitter: 0.8,
  tail: 0,
  loss: 0,
  duplication: 0,
  reordering: 0,
  reorderTime: 50,
};

/** The links that a fault affects: from any node in `from` to any node in `to`. */
export interface AffectedLinks {
  readonly from: readonly number[];
  readonly to: readonly number[];
  /** Whether the reverse direction is affected too. */
  readonly both: boolean;
}

/** An injected network fault. Nodes are identified by index, regardless of their address. */
export type NetworkFault =
  /**
   * Drops all packets. With a non-zero `period`, the link flaps: down for one period, then up for
   * one.
   */
  | ({ readonly kind: "partition"; readonly period: Millis } & AffectedLinks)
  /** Drops all packets of one protocol. */
  | ({ readonly kind: "filter"; readonly protocol: Protocol } & AffectedLinks)
  | ({ readonly kind: "loss"; readonly rate: number } & AffectedLinks)
  | ({ readonly kind: "delay"; readonly extra: Millis } & AffectedLinks)
  | ({ readonly kind: "duplication"; readonly rate: number } & AffectedLinks)
  | ({ readonly kind: "reordering"; readonly rate: number; readonly time: Millis } & AffectedLinks)
  /** Flips bits in datagrams or truncates them. */
  | ({ readonly kind: "corruption"; readonly rate: number } & AffectedLinks)
  /**
   * Limits each node's outbound bytes per second. Packets that would queue for too long are
   * dropped.
   */
  | { readonly kind: "bandwidth"; readonly nodes: readonly number[]; readonly perSecond: number }
  /** Makes these nodes refuse TCP connections, as if nothing were listening. */
  | { readonly kind: "refusal"; readonly nodes: readonly number[] };

type Protocol = "udp" | "tcp";

/** Packets that would queue for longer than this on a saturated link are dropped. */
const maxQueueDelay: Millis = 500;

/** Approximate per-packet header overhead. */
const headerBytes = 42;

/** Caps tail latency at this multiple of the normal latency. */
const maxTailFactor = 50;

interface ActiveFault {
  readonly fault: NetworkFault;
  readonly startedAt: Instant;
  readonly from: ReadonlySet<number>;
  readonly to: ReadonlySet<number>;
  readonly both: boolean;
}

function affectsLink({ both, from, to }: ActiveFault, source: number, target: number): boolean {
  if (from.has(source) && to.has(target)) return true;
  return both && from.has(target) && to.has(source);
}

/**
 * The simulated network, which decides the delay, loss and duplication of every packet. It draws
 * from a single random stream in send order, so runs are deterministic.
 */
export class SimulatedNetwork {
  conditions: NetworkConditions;
  /** The nodes whose TCP connections pass through a proxy, as in a service mesh. */
  readonly proxiedNodes = new Set<number>();
  readonly #random: RandomSource;
  /** The active faults. Bounded by the number of faults in the plan. */
  #active: ActiveFault[] = [];
  /** For each bandwidth-limited node, the time at which its send queue will be empty. */
  readonly #linkFreeAt = new Map<number, Instant>();
  /** Result buffer of {@link transmitDatagram}, reused between calls. */
  readonly #arrivals: Instant[] = [];

  constructor(random: RandomSource, conditions: NetworkConditions) {
    this.#random = random;
    this.conditions = conditions;
  }

  injectFault(now: Instant, fault: NetworkFault): void {
    const links = "from" in fault ? fault : { from: fault.nodes, to: fault.nodes, both: false };
    const sets = { from: new Set(links.from), to: new Set(links.to) };
    this.#active.push({ fault, startedAt: now, both: links.both, ...sets });
  }

  clearFault(fault: NetworkFault): void {
    this.#active = this.#active.filter((active) => active.fault !== fault);
  }

  /** Clears all faults, including baseline loss, duplication and reordering. */
  heal(): void {
    this.#active = [];
    this.conditions = { ...this.conditions, loss: 0, duplication: 0, reordering: 0 };
  }

  /** Returns `payload`, or a corrupted copy if a corruption fault triggers. */
  maybeCorrupt(from: number, to: number, payload: Bytes): Bytes {
    if (!this.#roll(this.#faultRate("corruption", from, to))) return payload;
    if (this.#roll(0.3)) return payload.slice(0, randomIntBelow(this.#random, payload.length));
    const corrupted = payload.slice();
    for (let flips = 1 + randomIntBelow(this.#random, 8); flips > 0; flips -= 1) {
      const index = randomIntBelow(this.#random, corrupted.length);
      corrupted[index] = (corrupted[index] as number) ^ (1 << randomIntBelow(this.#random, 8));
    }
    return corrupted;
  }

  /**
   * Returns the arrival time of each copy of a datagram. The array is valid only until the next
   * call.
   */
  transmitDatagram(now: Instant, from: number, to: number, bytes: number): readonly Instant[] {
    const arrivals = this.#arrivals;
    arrivals.length = 0;
    const { duplication } = this.conditions;
    const copies = this.#roll(duplication + this.#faultRate("duplication", from, to)) ? 2 : 1;
    for (let copy = 0; copy < copies; copy += 1) {
      const delay = this.transmitPacket(now, from, to, bytes, "udp");
      if (delay !== undefined) arrivals.push(now + delay + this.#reorderDelay(from, to));
    }
    return arrivals;
  }

  /** Returns true if `node` refuses TCP connections. */
  refusesConnections(node: number): boolean {
    return this.#active.some(({ fault, to }) => fault.kind === "refusal" && to.has(node));
  }

  /** Returns the delay of one packet, or undefined if it is dropped. */
  transmitPacket(
    now: Instant,
    from: number,
    to: number,
    bytes: number,
    protocol: Protocol = "tcp",
  ): Millis | undefined {
    const { jitter, latency, loss, tail } = this.conditions;
    // Always draw three random numbers, so that removing a fault from a plan does not shift the
    // random sequence for later packets.
    const [lossDraw, jitterDraw, tailDraw] = [
      this.#random.next(),
      this.#random.next(),
      this.#random.next(),
    ];
    let delay = latency + jitter * jitterDraw;
    if (tailDraw < tail) delay *= Math.min(maxTailFactor, tail / (tailDraw + tail / maxTailFactor));
    if (this.#active.length === 0) return lossDraw < loss ? undefined : delay;
    let lossRate = loss;
    for (const active of this.#active) {
      const { startedAt, fault } = active;
      if (fault.kind === "bandwidth") {
        if (!active.from.has(from)) continue;
        const queued = this.#queueDelay(now, from, bytes, fault.perSecond);
        if (queued === undefined) return undefined;
        delay += queued;
        continue;
      }
      if (!affectsLink(active, from, to)) continue;
      if (fault.kind === "partition" && isPartitionActive(now - startedAt, fault.period))
        return undefined;
      if (fault.kind === "filter" && fault.protocol === protocol) return undefined;
      if (fault.kind === "loss") lossRate += fault.rate;
      if (fault.kind === "delay") delay += fault.extra;
    }
    return lossDraw < lossRate ? undefined : delay;
  }

  #queueDelay(now: Instant, node: number, bytes: number, perSecond: number): Millis | undefined {
    const free = Math.max(now, this.#linkFreeAt.get(node) ?? now);
    if (free - now > maxQueueDelay) return undefined;
    const sent = free + ((bytes + headerBytes) * 1_000) / perSecond;
    this.#linkFreeAt.set(node, sent);
    return sent - now;
  }

  #reorderDelay(from: number, to: number): Millis {
    const { reordering, reorderTime } = this.conditions;
    let rate = reordering;
    let time = reorderTime;
    for (const active of this.#active) {
      const { fault } = active;
      if (fault.kind !== "reordering" || !affectsLink(active, from, to)) continue;
      rate += fault.rate;
      time = Math.max(time, fault.time);
    }
    return this.#roll(rate) ? time * this.#random.next() : 0;
  }

  #faultRate(kind: "corruption" | "duplication", from: number, to: number): number {
    let rate = 0;
    for (const active of this.#active) {
      const { fault } = active;
      if (fault.kind === kind && affectsLink(active, from, to)) rate += fault.rate;
    }
    return rate;
  }

  #roll(rate: number): boolean {
    return rate > 0 && this.#random.next() < rate;
  }
}

function isPartitionActive(elapsed: Millis, period: Millis): boolean {
  return period === 0 || Math.floor(elapsed / period) % 2 === 0;
}
