import type { Instant, Millis } from "../base/units.ts";
import type { JoinIntent, LeaveIntent } from "../wire/serf-messages.ts";

/** A member's announced intention to join or leave. */
export type MemberIntent = Pick<JoinIntent | LeaveIntent, "kind" | "ltime">;

interface BufferedIntent extends MemberIntent {
  readonly receivedAt: Instant;
}

/**
 * Maximum number of buffered intents. It allows for a very large cluster with many departed members
 * that the local node never saw.
 */
const maxIntents = 32_768;

/**
 * Buffers intents for members that are not known yet, because gossip can deliver an intent before
 * the alive message.
 */
export class IntentBuffer {
  /**
   * Bounded by {@link maxIntents}, and entries expire after the timeout. When the buffer is full,
   * new names are rejected, because evicting an old intent would cause it to be rebroadcast as new.
   */
  readonly #intents = new Map<string, BufferedIntent>();
  readonly #timeout: Millis;

  constructor(timeout: Millis) {
    this.#timeout = timeout;
  }

  get size(): number {
    return this.#intents.size;
  }

  /** Buffers an intent. Returns true if it was stored as the latest one for `name`. */
  add(now: Instant, name: string, intent: MemberIntent): boolean {
    const existing = this.#get(now, name);
    if (existing === undefined && this.#intents.size >= maxIntents) return false;
    if (existing !== undefined && intent.ltime <= existing.ltime) return false;
    this.#intents.set(name, { kind: intent.kind, ltime: intent.ltime, receivedAt: now });
    return true;
  }

  /** Removes and returns the buffered intent of a member that has just joined. */
  take(now: Instant, name: string): MemberIntent | undefined {
    const intent = this.#get(now, name);
    this.#intents.delete(name);
    return intent;
  }

  expire(now: Instant): void {
    for (const name of this.#intents.keys()) this.#get(now, name);
  }

  #get(now: Instant, name: string): BufferedIntent | undefined {
    const intent = this.#intents.get(name);
    if (intent === undefined || now - intent.receivedAt <= this.#timeout) return intent;
    this.#intents.delete(name);
    return undefined;
  }
}
