import { type Address, sameAddress } from "../base/address.js";
import type { Instant } from "../base/units.js";
import type { Ping } from "../wire/swim-messages.js";
import { pickOthers, type SwimBaseContext } from "./base-context.js";
import type { Sender } from "./sender.js";
import type { Streams } from "./streams.js";

/**
 * Called exactly once: with true on the first ack, or with false if none arrives within one gossip
 * interval.
 */
type Answered = (now: Instant, answered: boolean) => void;

type AskingNeeds = SwimBaseContext & { readonly sender: Sender; readonly streams: Streams };

/**
 * Checks whether a node with a given name is running at an address. In every memberlist version, a
 * node ignores a UDP ping for another name and closes the connection on a TCP ping for another
 * name.
 *
 * The ping is sent over UDP and TCP at the same time. Halfway to the timeout it is repeated over
 * UDP and through `indirectChecks` relays, in case only our own route to the address is broken.
 */
export class Asking {
  readonly #ctx: AskingNeeds;
  /**
   * Completion callbacks of the probes in flight, keyed by sequence number. There are two per
   * address verification, plus a few for the local name.
   */
  readonly #open = new Map<number, Answered>();

  constructor(ctx: AskingNeeds) {
    this.#ctx = ctx;
  }

  /** Number of probes in flight. */
  get size(): number {
    return this.#open.size;
  }

  /** Checks whether `name` responds at `address`. A response from the local node does not count. */
  ask(now: Instant, name: string, address: Address, done: Answered): void {
    const { acks, config, host, sender, streams } = this.#ctx;
    const { gossipInterval: time, indirectChecks } = config.timing;
    const end: Answered = (then, answered) => {
      if (!this.#open.delete(seq)) return;
      acks.forget(seq);
      done(then, answered);
    };
    const seq = acks.expect({ handleAck: (then) => end(then, true) });
    this.#open.set(seq, end);
    const ping = sender.ping(seq, name);
    // Do not piggyback broadcasts, because the process at that address may belong to another
    // cluster.
    sender.sendAlone(address, ping);
    streams.dial(address, ping, now + time, (then, outcome) => {
      if (outcome.kind === "ack" && outcome.seq === seq) end(then, true);
    });
    host.timers.at(now + time / 2, () => {
      if (!this.#open.has(seq)) return;
      sender.sendAlone(address, ping);
      for (const helper of pickOthers(this.#ctx, indirectChecks, name)) {
        sender.sendAlone(helper.address, sender.indirectPing(seq, name, address, false));
      }
    });
    host.timers.at(now + time, (then) => end(then, false));
  }

  /**
   * Called before the local node acks a ping. If the ping is our own, the probed address routes
   * back to us, for example because we advertise a different address, so the probe fails.
   */
  handlePing(now: Instant, { seq, sourceIp, sourceNode, sourcePort }: Ping): void {
    const { address, name } = this.#ctx.local;
    if (sourceNode !== name || !sameAddress(address, { ip: sourceIp, port: sourcePort })) return;
    this.#open.get(seq)?.(now, false);
  }
}

/**
 * Probes `name` at all `addresses` in parallel. `done` receives one result per address, in the same
 * order.
 */
export function askAtEach(
  asking: Pick<Asking, "ask">,
  now: Instant,
  name: string,
  addresses: readonly Address[],
  done: (now: Instant, answered: readonly boolean[]) => void,
): void {
  const answers = addresses.map(() => false);
  let waiting = addresses.length;
  for (const [index, address] of addresses.entries()) {
    asking.ask(now, name, address, (then, answered) => {
      answers[index] = answered;
      waiting -= 1;
      if (waiting === 0) done(then, answers);
    });
  }
}
