import type { Instant, Millis } from "../../../base/units.ts";
import type { ClusterSimulator } from "../cluster-simulator.ts";

/** Combined size of the IPv4 and UDP headers. */
const packetHeaderBytes = 28;

/** Average outbound traffic rates. All values are per member per second. */
export interface TrafficRate {
  readonly packets: number;
  /** UDP bytes, including {@link packetHeaderBytes} per packet. */
  readonly udpBytes: number;
  /** TCP payload bytes of push/pulls and fallback pings, in both directions. */
  readonly tcpBytes: number;
  /** Push/pulls that the member takes part in, whichever side initiated them. */
  readonly pushPulls: number;
}

/**
 * Measures the outbound traffic of all members. Each reading iterates over every member, so it is
 * expensive in a large cluster.
 */
export class TrafficMeter {
  readonly #world: ClusterSimulator;
  #up = 0;
  #memberTime: Millis = 0;
  #since: Instant = 0;

  constructor(world: ClusterSimulator) {
    this.#world = world;
  }

  /** Adjusts the number of running members by `delta`. */
  addMembers(delta: number): void {
    const { now } = this.#world;
    this.#memberTime += this.#up * (now - this.#since);
    this.#since = now;
    this.#up += delta;
  }

  /**
   * Starts a measurement. Each call of the returned function yields the traffic rate since the
   * previous call.
   */
  measure(): () => TrafficRate {
    let after = this.#totals();
    return () => {
      const before = after;
      after = this.#totals();
      const memberSeconds = Math.max(1, after.memberTime - before.memberTime) / 1_000;
      return mapTrafficMetrics((metric) => (after[metric] - before[metric]) / memberSeconds);
    };
  }

  #totals() {
    this.addMembers(0);
    const packets = this.#world.total("packetsSent");
    return {
      memberTime: this.#memberTime,
      packets,
      udpBytes: this.#world.total("packetBytesSent") + packets * packetHeaderBytes,
      tcpBytes: this.#world.total("streamBytesSent"),
      pushPulls: this.#world.total("pushPulls"),
    };
  }
}

export function mapTrafficMetrics<Value>(getValue: (metric: keyof TrafficRate) => Value) {
  return {
    packets: getValue("packets"),
    udpBytes: getValue("udpBytes"),
    tcpBytes: getValue("tcpBytes"),
    pushPulls: getValue("pushPulls"),
  };
}
