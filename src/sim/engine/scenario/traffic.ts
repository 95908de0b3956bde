import type { Instant, Millis } from "../../../base/units.js";
import type { World } from "../world.js";

/** What IPv4 and UDP put around each packet. */
const packetHeaderBytes = 28;

/** What a member sends on average, per second. */
export interface TrafficRate {
  readonly packets: number;
  /** Of packets with the {@link packetHeaderBytes} around each. */
  readonly udpBytes: number;
  /** Without headers: push/pulls and pings over TCP, both ways of each. */
  readonly tcpBytes: number;
  /** Those that it takes part in, no matter which side began. */
  readonly pushPulls: number;
}

/** How much all members send; it is asked rarely, since it looks at every member. */
export class TrafficMeter {
  readonly #world: World;
  #up = 0;
  #memberTime: Millis = 0;
  #since: Instant = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** So many more members are up now, or fewer. */
  count(change: number): void {
    const { now } = this.#world;
    this.#memberTime += this.#up * (now - this.#since);
    this.#since = now;
    this.#up += change;
  }

  /** Each call of the result tells the traffic since the call before, the first since now. */
  measure(): () => TrafficRate {
    let after = this.#totals();
    return () => {
      const before = after;
      after = this.#totals();
      const memberSeconds = Math.max(1, after.memberTime - before.memberTime) / 1_000;
      return byFigure((figure) => (after[figure] - before[figure]) / memberSeconds);
    };
  }

  #totals() {
    this.count(0);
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

export function byFigure<Value>(of: (figure: keyof TrafficRate) => Value) {
  return {
    packets: of("packets"),
    udpBytes: of("udpBytes"),
    tcpBytes: of("tcpBytes"),
    pushPulls: of("pushPulls"),
  };
}
