/** A duration in milliseconds. */
export type Millis = number;

/**
 * A point in time, in milliseconds on a monotonic clock that only the driver reads.
 *
 * Values may be fractional, because round-trip times on a LAN are below a millisecond. The core
 * compares and subtracts instants but never rounds them.
 */
export type Instant = number;

/** Raw bytes. The receiver takes ownership unless the function documents otherwise. */
export type Bytes = Uint8Array;

export const bytesPerMiB = 1_048_576;

export const seconds = (count: number): Millis => count * 1_000;
export const minutes = (count: number): Millis => count * 60_000;
export const hours = (count: number): Millis => count * 3_600_000;

/** Nanoseconds per millisecond. Go and the wire format express durations in nanoseconds. */
export const nanosPerMilli = 1e6;

/**
 * The maximum delay of a Node.js timer, about 25 days. A timer with a longer delay fires
 * immediately.
 */
export const maxTimerDelay: Millis = 2 ** 31 - 1;
