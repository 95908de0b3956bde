import type { Bytes } from "../../base/units.ts";

/** A ring buffer that keeps the last `capacity` bytes of an output stream of any length. */
export class OutputTailBuffer {
  /** Total number of bytes written, including those that have been overwritten. */
  total = 0;
  readonly #capacity: number;
  /** Allocated by the first write, because most scripts print nothing. */
  #ring: Bytes = new Uint8Array();

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  write(chunk: Bytes): void {
    const capacity = this.#capacity;
    if (this.#ring.length === 0) this.#ring = new Uint8Array(capacity);
    const part = chunk.subarray(Math.max(0, chunk.length - capacity));
    const start = (this.total + chunk.length - part.length) % capacity;
    const first = part.subarray(0, capacity - start);
    this.#ring.set(first, start);
    this.#ring.set(part.subarray(first.length));
    this.total += chunk.length;
  }

  bytes(): Bytes {
    const capacity = this.#capacity;
    if (this.total <= capacity) return this.#ring.slice(0, this.total);
    const start = this.total % capacity;
    const tail = new Uint8Array(capacity);
    tail.set(this.#ring.subarray(start));
    tail.set(this.#ring.subarray(0, start), capacity - start);
    return tail;
  }
}
