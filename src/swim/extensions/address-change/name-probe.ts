import { type Address, isSameAddress } from "../../../base/cluster/address.ts";
import type { Instant, Millis } from "../../../base/units.ts";
import type { PingMessage } from "../../../wire/swim-messages.ts";
import { pickRandomAlivePeers, type SwimBaseContext } from "../../base-context.ts";
import type { PacketSender } from "../../transport/packet-sender.ts";
import type { StreamManager } from "../../transport/stream-manager.ts";
import { RttPeak } from "./rtt-peak.ts";

/** The factor by which the default timeout exceeds the longest recent round trip. */
const rttMargin = 1.5;

/**
 * Called exactly once: with true on the first ack, or with false if none arrives in time. `source`
 * is the source address of an ack that came over UDP.
 */
export type NameProbeCallback = (now: Instant, answered: boolean, source?: Address) => void;

type NameProbeDeps = SwimBaseContext & {
  readonly sender: PacketSender;
  readonly streams: StreamManager;
};

/**
 * Checks whether a node with a given name is running at an address. In every memberlist version, a
 * node ignores a UDP ping for another name and closes the connection on a TCP ping for another
 * name.
 *
 * The ping is sent over UDP and TCP at the same time. Halfway to the timeout it is repeated over
 * UDP and through `indirectChecks` relays, in case only our own route to the address is broken.
 */
export class NodeIdentityProbe {
  /** The failure detector records its round trips here. They show how distant a node may be. */
  readonly rttPeak = new RttPeak();
  readonly #ctx: NameProbeDeps;
  /**
   * Completion callbacks of the probes in flight, keyed by sequence number. There are at most two
   * per address verification, one per rejoin verification, and a few for conflicts over the
   * local name.
   */
  readonly #pending = new Map<number, NameProbeCallback>();

  constructor(ctx: NameProbeDeps) {
    this.#ctx = ctx;
  }

  /** Number of probes in flight. */
  get size(): number {
    return this.#pending.size;
  }

  /** Checks whether `name` responds at `address`. A response from the local node does not count. */
  probe(
    now: Instant,
    name: string,
    address: Address,
    done: NameProbeCallback,
    timeout: Millis = this.#getDefaultTimeout(),
  ): void {
    const { acks, config, host, sender, streams } = this.#ctx;
    const { indirectChecks } = config.timing;
    const finish: NameProbeCallback = (time, answered, source) => {
      if (!this.#pending.delete(seq)) return;
      acks.unregister(seq);
      done(time, answered, source);
    };
    const seq = acks.register({ handleAck: (time, _payload, from) => finish(time, true, from) });
    this.#pending.set(seq, finish);
    const ping = sender.ping(seq, name);
    // Do not piggyback broadcasts, because the process at that address may belong to another
    // cluster.
    sender.sendBare(address, ping);
    streams.dial(address, ping, now + timeout, (time, outcome) => {
      if (outcome.kind === "ack" && outcome.seq === seq) finish(time, true);
    });
    host.timers.at(now + timeout / 2, () => {
      if (!this.#pending.has(seq)) return;
      sender.sendBare(address, ping);
      for (const relay of pickRandomAlivePeers(this.#ctx, indirectChecks, name)) {
        sender.sendBare(relay.address, sender.indirectPing(seq, name, address, false));
      }
    });
    host.timers.at(now + timeout, (time) => finish(time, false));
  }

  /**
   * Called before the local node acks a ping. If the ping was sent by one of our own name probes,
   * that probe fails, because the probed address leads back to the local node. This can happen when
   * the node advertises a different address.
   */
  handlePing(now: Instant, { seq, sourceIp, sourceNode, sourcePort }: PingMessage): void {
    const { address, name } = this.#ctx.local;
    if (sourceNode !== name || !isSameAddress(address, { ip: sourceIp, port: sourcePort })) return;
    this.#pending.get(seq)?.(now, false);
  }

  /** A node that has moved waits this long, so the timeout is as short as the network allows. */
  #getDefaultTimeout(): Millis {
    const { gossipInterval, probeInterval } = this.#ctx.config.timing;
    return Math.max(gossipInterval, Math.min(rttMargin * this.rttPeak.value, probeInterval));
  }
}

/**
 * Probes `name` at all `addresses` in parallel. `done` receives one result per address, in the same
 * order.
 */
export function probeNameAtAddresses(
  nameProbe: Pick<NodeIdentityProbe, "probe">,
  now: Instant,
  name: string,
  addresses: readonly Address[],
  done: (
    now: Instant,
    answered: readonly boolean[],
    sources: readonly (Address | undefined)[],
  ) => void,
): void {
  const results = addresses.map(() => false);
  const sources: (Address | undefined)[] = [];
  let remaining = addresses.length;
  for (const [index, address] of addresses.entries()) {
    nameProbe.probe(now, name, address, (time, answered, source) => {
      results[index] = answered;
      sources[index] = source;
      remaining -= 1;
      if (remaining === 0) done(time, results, sources);
    });
  }
}
