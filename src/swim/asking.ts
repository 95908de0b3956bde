import { type Address, sameAddress } from "../base/address.js";
import type { Instant } from "../base/units.js";
import type { Ping } from "../wire/swim-messages.js";
import { pickOthers, type SwimBaseContext } from "./base-context.js";
import type { Sender } from "./sender.js";
import type { Streams } from "./streams.js";

/** Called once: with true at the first answer, with false after a gossip interval without one. */
type Answered = (now: Instant, answered: boolean) => void;

type AskingNeeds = SwimBaseContext & { readonly sender: Sender; readonly streams: Streams };

/**
 * Finds out which member is at an address, by pings that carry a name: a member with another one stays silent,
 * and over TCP closes, in all versions of memberlist.
 *
 * Each question goes by UDP and TCP at once. Halfway, by UDP again and through as many others as help
 * with a probe: it may be only our own way to that address that is broken.
 */
export class Asking {
  readonly #ctx: AskingNeeds;
  /**
   * What ends the questions that are open, by the number of their pings: two of an inquiry, a few of our
   * own.
   */
  readonly #open = new Map<number, Answered>();

  constructor(ctx: AskingNeeds) {
    this.#ctx = ctx;
  }

  /** Questions that are open. */
  get size(): number {
    return this.#open.size;
  }

  /** Learns whether a member answers by `name` at `address`; our own answer does not count. */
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
    // Alone: the process there may belong to another group, which is not to hear of this one.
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
   * A ping that we are about to answer. If it is our own, the address that we ask at leads to ourselves,
   * as when we were told to advertise another one: no other member answers there.
   */
  handlePing(now: Instant, { seq, sourceIp, sourceNode, sourcePort }: Ping): void {
    const { address, name } = this.#ctx.local;
    if (sourceNode !== name || !sameAddress(address, { ip: sourceIp, port: sourcePort })) return;
    this.#open.get(seq)?.(now, false);
  }
}

/** Asks for `name` at all `addresses` at once; `done` learns in their order where a member answered. */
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
