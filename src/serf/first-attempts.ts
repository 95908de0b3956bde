/**
 * Tracks the first attempt at each way into the cluster: a seed source, a seed address or the
 * snapshot. A node that has reached only itself is not known to be alone until all have ended.
 */
export class FirstAttempts {
  /** Whether the first attempt has ended, by key. The map is dropped by {@link close}. */
  #hasEnded: Map<string, boolean> | undefined = new Map();
  #onSettled: (() => void) | undefined;

  /** Registers an attempt that is planned or in flight. A repeated attempt has no effect. */
  expect(key: string): void {
    if (this.#hasEnded?.has(key) === false) this.#hasEnded.set(key, false);
  }

  end(key: string): void {
    this.#hasEnded?.set(key, true);
    this.#notify();
  }

  /** Stops waiting for any attempt, now and later. */
  close(): void {
    this.#hasEnded = undefined;
    this.#notify();
  }

  /** Calls `callback` as soon as no first attempt remains. It replaces a callback that is waiting. */
  whenSettled(callback: () => void): void {
    this.#onSettled = callback;
    this.#notify();
  }

  #notify(): void {
    const callback = this.#onSettled;
    if (callback === undefined || [...(this.#hasEnded?.values() ?? [])].includes(false)) return;
    this.#onSettled = undefined;
    callback();
  }
}
