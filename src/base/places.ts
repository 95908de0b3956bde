/** Options for {@link ConnectionLimiter}. */
export interface PlacesParts<Guest> {
  readonly limit: number;
  /**
   * Returns true if the connection may be evicted to admit a new one, for example because it is
   * unauthenticated or idle.
   */
  readonly mayGo: (guest: Guest) => boolean;
  /** Closes a connection that has been evicted. */
  readonly end: (guest: Guest) => void;
  /**
   * Called when the limit is reached. It is not called again until usage has dropped to half the
   * limit.
   */
  readonly full: () => void;
}

/**
 * Caps open connections, with LRU eviction. At the limit, a new connection replaces the least
 * recently active one that `canEvict` allows, so idle clients cannot lock out real peers.
 */
export class Places<Guest> {
  readonly #parts: PlacesParts<Guest>;
  /** Ordered from least to most recently active. */
  readonly #guests = new Set<Guest>();
  #isFull = false;

  constructor(parts: PlacesParts<Guest>) {
    this.#parts = parts;
  }

  /** Returns false if the limit is reached and no connection can be evicted. */
  take(guest: Guest): boolean {
    if (this.#guests.size >= this.#parts.limit && !this.#makeRoom()) return false;
    this.#guests.add(guest);
    return true;
  }

  /** Marks the connection as the most recently active. */
  hear(guest: Guest): void {
    if (this.#guests.delete(guest)) this.#guests.add(guest);
  }

  leave(guest: Guest): void {
    this.#guests.delete(guest);
    if (2 * this.#guests.size <= this.#parts.limit) this.#isFull = false;
  }

  #makeRoom(): boolean {
    const { end, full, mayGo } = this.#parts;
    if (!this.#isFull) full();
    this.#isFull = true;
    for (const guest of this.#guests) {
      if (!mayGo(guest)) continue;
      this.#guests.delete(guest);
      end(guest);
      return true;
    }
    return false;
  }
}
