import type { Bytes, Instant } from "../../../src/base/units.ts";
import type { TraceRecorder } from "../../../src/sim/engine/cluster-simulator.ts";

const fnvPrime = 0x01000193;

/**
 * A digest of everything that happens in a simulation: two FNV-1a hashes, 64 bits in total. A seed
 * yields the same digest on every machine and Node.js version, and any changed packet byte changes
 * it.
 *
 * The most recent lines are also kept as text, to show what led to a failure.
 */
export class Trace implements TraceRecorder {
  #low = 0x811c9dc5;
  #high = 0xcbf29ce4;
  readonly #maxLines: number;
  /** The most recent lines. Holds at most twice {@link #maxLines}. */
  #lines: { readonly at: Instant; readonly text: string }[] = [];
  readonly #word = new DataView(new ArrayBuffer(8));

  constructor(maxLines = 200) {
    this.#maxLines = maxLines;
  }

  /** The most recent lines, oldest first. */
  get lines(): readonly string[] {
    const latest = this.#lines.slice(-this.#maxLines);
    return latest.map(({ at, text }) => `${(at / 1_000).toFixed(3)} ${text}`);
  }

  /** The digest, as 16 hex digits. */
  get digest(): string {
    return [this.#high, this.#low].map((part) => part.toString(16).padStart(8, "0")).join("");
  }

  line(at: Instant, text: string): void {
    this.number(at);
    for (let index = 0; index < text.length; index += 1) this.#byte(text.charCodeAt(index));
    this.#lines.push({ at, text });
    if (this.#lines.length > 2 * this.#maxLines) this.#lines = this.#lines.slice(-this.#maxLines);
  }

  number(value: number): void {
    this.#word.setFloat64(0, value);
    for (let index = 0; index < 8; index += 1) this.#byte(this.#word.getUint8(index));
  }

  bytes(bytes: Bytes): void {
    let low = this.#low;
    let high = this.#high;
    for (let index = 0; index < bytes.length; index += 1) {
      const byte = bytes[index] as number;
      low = Math.imul(low ^ byte, fnvPrime);
      high = Math.imul(high ^ byte ^ 0x5a, fnvPrime) + (low >>> 24);
    }
    this.#low = low >>> 0;
    this.#high = high >>> 0;
  }

  #byte(code: number): void {
    this.#low = Math.imul(this.#low ^ code, fnvPrime) >>> 0;
    this.#high = (Math.imul(this.#high ^ code ^ 0x5a, fnvPrime) + (this.#low >>> 24)) >>> 0;
  }
}
