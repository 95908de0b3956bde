/** What {@link Places} asks and tells. */
export interface PlacesParts<Guest> {
  readonly limit: number;
  /** Whether a guest may be sent away when another one wants its place: a stranger, or one that is only idle. */
  readonly mayGo: (guest: Guest) => boolean;
  /** Ends a guest that gives up its place. */
  readonly end: (guest: Guest) => void;
  /** All places are taken; told once, and again after half of them were free. */
  readonly full: () => void;
}

/**
 * The guests that are connected, at most as many as there are places. When all are taken, a new guest gets the place of the
 * one that may go and was silent longest: strangers, however many come, cannot keep out guests that belong here.
 */
export class Places<Guest> {
  readonly #parts: PlacesParts<Guest>;
  /** The guest that was heard last stands last. */
  readonly #guests = new Set<Guest>();
  #isFull = false;

  constructor(parts: PlacesParts<Guest>) {
    this.#parts = parts;
  }

  /** False if there is no place. */
  take(guest: Guest): boolean {
    if (this.#guests.size >= this.#parts.limit && !this.#makeRoom()) return false;
    this.#guests.add(guest);
    return true;
  }

  /** The guest said something. */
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
