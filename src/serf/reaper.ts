import { formatAddress } from "../base/address.js";
import { intBelow } from "../base/random.js";
import type { Instant } from "../base/units.js";
import type { Announcements } from "./announcements.js";
import type { SerfParts } from "./parts.js";

type Needs = SerfParts & { readonly announcements: Announcements };

/** Forgets those that have been gone for too long, and tries to find the others again. */
export class Reaper {
  readonly #parts: Needs;
  /** Those who were about to leave at the last look. */
  #leaving: ReadonlySet<string> = new Set();

  constructor(parts: Needs) {
    this.#parts = parts;
  }

  start(now: Instant): void {
    this.#reapAt(now + this.#parts.config.reapInterval);
    this.#remindAt(now + this.#parts.config.broadcastTimeout);
    this.#reconnectAt(now + this.#parts.config.reconnectInterval);
  }

  #reapAt(when: Instant): void {
    const { config, membership, timers } = this.#parts;
    timers.at(when, (now) => {
      membership.reap(now);
      this.#reapAt(now + config.reapInterval);
    });
  }

  /**
   * A member that leaves has left before the next look, or is dead. One that stays may be treated as leaving by few,
   * of whom it does not know: they heard of the leave of its life before, or an operator said it at the
   * Lamport time of its own join.
   */
  #remindAt(when: Instant): void {
    const { announcements, config, membership, timers } = this.#parts;
    timers.at(when, (now) => {
      const before = this.#leaving;
      this.#leaving = new Set(membership.leaving.keys());
      for (const { member } of membership.leaving.values()) {
        if (member.name !== config.name && before.has(member.name)) {
          announcements.remind(member);
        }
      }
      this.#remindAt(now + config.broadcastTimeout);
    });
  }

  #reconnectAt(when: Instant): void {
    const { config, timers } = this.#parts;
    timers.at(when, (now) => {
      this.#reconnect(now);
      this.#reconnectAt(now + config.reconnectInterval);
    });
  }

  /** So often that all members together try each failed one about once an interval. */
  #reconnect(now: Instant): void {
    const { log, membership, random } = this.#parts;
    const failed = [...membership.failed.values()];
    if (failed.length === 0) return;
    const here = membership.size - failed.length - membership.left.size;
    if (random.next() > failed.length / Math.max(1, here)) {
      log.debug({ failed: failed.length }, "forgoing reconnect for random throttling");
      return;
    }
    const chosen = failed[intBelow(random, failed.length)];
    if (chosen === undefined) return;
    const { address, name } = chosen.member;
    log.info({}, `attempting reconnect to ${name} ${formatAddress(address)}`);
    this.#parts.swim.join(now, [{ address, name }], () => {});
  }
}
