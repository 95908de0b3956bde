/** Options for {@link ConnectionLimiter}. */
export interface ConnectionLimiterOptions<Connection> {
  readonly limit: number;
  /**
   * Returns true if the connection may be evicted to admit a new one, for example because it is
   * unauthenticated or idle.
   */
  readonly canEvict: (connection: Connection) => boolean;
  /** Closes a connection that has been evicted. */
  readonly evict: (connection: Connection) => void;
  /**
   * Called when the limit is reached. It is not called again until usage has dropped to half the
   * limit.
   */
  readonly onFull: () => void;
}

/**
 * Caps open connections, with LRU eviction. At the limit, a new connection replaces the least
 * recently active one that `canEvict` allows, so idle clients cannot lock out real peers.
 */
export class ConnectionLimiter<Connection> {
  readonly #options: ConnectionLimiterOptions<Connection>;
  /** Ordered from least to most recently active. */
  readonly #connections = new Set<Connection>();
  #isFull = false;

  constructor(options: ConnectionLimiterOptions<Connection>) {
    this.#options = options;
  }

  /** Returns false if the limit is reached and no connection can be evicted. */
  admit(connection: Connection): boolean {
    if (this.#connections.size >= this.#options.limit && !this.#evictOne()) return false;
    this.#connections.add(connection);
    return true;
  }

  /** Marks the connection as the most recently active. */
  touch(connection: Connection): void {
    if (this.#connections.delete(connection)) this.#connections.add(connection);
  }

  release(connection: Connection): void {
    this.#connections.delete(connection);
    if (2 * this.#connections.size <= this.#options.limit) this.#isFull = false;
  }

  #evictOne(): boolean {
    const { evict, onFull, canEvict } = this.#options;
    if (!this.#isFull) onFull();
    this.#isFull = true;
    for (const connection of this.#connections) {
      if (!canEvict(connection)) continue;
      this.#connections.delete(connection);
      evict(connection);
      return true;
    }
    return false;
  }
}
