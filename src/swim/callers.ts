import type { Address } from "../base/address.js";
import { type Instant, type Millis, seconds } from "../base/units.js";
import type { Ping } from "../wire/swim-messages.js";
import { isGone } from "./member.js";
import type { Parts } from "./parts.js";
import type { PushPull } from "./push-pull.js";
import { answerTo } from "./relay.js";
import type { Sender } from "./sender.js";

/** Gossip has this long to introduce a caller. */
const patience: Millis = seconds(1);

/**
 * Learns from who pings us. Members ping members: one whose view of us differs from ours of it is
 * told so, where memberlist waits for a push/pull, which comes by chance.
 *
 * - A member that we treat as gone is here: it was restarted, or its group has become one with ours. It
 *   hears what we believe, and refutes it.
 * - A member that we do not know takes us for who was here before our restart. We ask it for the others.
 */
export class Callers {
  readonly #parts: Parts;
  readonly #sender: Sender;
  readonly #pushPull: PushPull;
  /** True while a stranger is waited for or asked; one at a time is enough, as it knows the others. */
  #isAsking = false;

  constructor(parts: Parts, sender: Sender, pushPull: PushPull) {
    this.#parts = parts;
    this.#sender = sender;
    this.#pushPull = pushPull;
  }

  /** A ping that was meant for us. */
  handlePing(now: Instant, ping: Ping, from: Address): void {
    const { local, members } = this.#parts;
    const { sourceNode: node } = ping;
    if (node === "" || node === local.name) return;
    const caller = members.get(node);
    if (caller === undefined) this.#meet(now, node, answerTo(ping, from));
    else if (isGone(caller)) {
      const { incarnation } = caller;
      const claim = { kind: "dead", node, incarnation, from: local.name } as const;
      this.#sender.sendAlone(answerTo(ping, from), claim);
    }
  }

  #meet(now: Instant, node: string, address: Address): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    const { host, members } = this.#parts;
    host.timers.at(now + patience, (then) => {
      if (members.get(node) !== undefined) this.#isAsking = false;
      else {
        this.#pushPull.exchange(then, address, false, () => {
          this.#isAsking = false;
        });
      }
    });
  }
}
