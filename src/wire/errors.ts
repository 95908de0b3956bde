import type { Bytes } from "../base/units.ts";

/**
 * Initial values of the decode error counters, keyed by reason. The set of reasons is fixed, which
 * bounds the number of counters.
 */
export const initialDecodeErrorCounts = {
  truncated: 0,
  malformed: 0,
  type: 0,
  limit: 0,
  label: 0,
  checksum: 0,
  compression: 0,
  encryption: 0,
};

type DecodeReason = keyof typeof initialDecodeErrorCounts;

/**
 * Thrown when a peer sends bytes that are not a valid message. Decoders throw no other error. It is
 * caught where the packet or stream enters, counted by `reason`, logged at debug level and dropped.
 */
export class DecodeError extends Error {
  override readonly name: string = "DecodeError";

  readonly reason: DecodeReason;

  /**
   * Whether to send the peer an error frame with this error's message. It applies only to streams,
   * and such messages use memberlist's wording.
   */
  readonly notifyPeer: boolean;

  constructor(reason: DecodeReason, message: string, notifyPeer = false) {
    super(message);
    this.reason = reason;
    this.notifyPeer = notifyPeer;
  }
}

/**
 * Thrown when no installed key decrypts a message, or when only one side has encryption enabled.
 */
export class AuthenticationError extends DecodeError {
  override readonly name = "AuthenticationError";

  /** False if the input is probably not from an agent, such as an HTTP health check. */
  readonly resemblesGossip: boolean;

  constructor(message: string, resemblesGossip: boolean) {
    super("encryption", message, true);
    this.resemblesGossip = resemblesGossip;
  }
}

/** Returns the result of `decode`, or the {@link DecodeError} that it throws. */
export function tryDecode<Value>(
  decode: (bytes: Bytes) => Value,
  bytes: Bytes,
): Value | DecodeError {
  try {
    return decode(bytes);
  } catch (error) {
    if (error instanceof DecodeError) return error;
    throw error;
  }
}
