import type { Bytes } from "../base/units.js";

/** Why bytes are refused: a fixed list, so that faults can be counted by reason. */
export const noFaults = {
  truncated: 0,
  malformed: 0,
  type: 0,
  limit: 0,
  label: 0,
  checksum: 0,
  compression: 0,
  encryption: 0,
};

type DecodeReason = keyof typeof noFaults;

/**
 * A peer's fault: bytes that are no message. Caught once, where the packet or stream enters; counted
 * by `reason`, logged at debug and dropped. Nothing else leaves a decoder.
 */
export class DecodeError extends Error {
  override readonly name: string = "DecodeError";

  readonly reason: DecodeReason;

  /** True if the peer on a stream is told: an err frame with `message`, which has memberlist's words. */
  readonly answered: boolean;

  constructor(reason: DecodeReason, message: string, answered = false) {
    super(message);
    this.reason = reason;
    this.answered = answered;
  }
}

/** Bytes that no key of ours opens, plaintext where a key is required, or the reverse. */
export class AuthenticationError extends DecodeError {
  override readonly name = "AuthenticationError";

  constructor(message: string) {
    super("encryption", message, true);
  }
}

/** What `decode` makes of `bytes`, or why they are no message. */
export function tryDecode<Value>(
  decode: (bytes: Bytes) => Value,
  bytes: Bytes,
): Value | DecodeError {
  try {
    return decode(bytes);
  } catch (thrown) {
    if (thrown instanceof DecodeError) return thrown;
    throw thrown;
  }
}
