/**
 * Key-value store that persists across restarts. Losing it costs at most one unnecessary reload.
 */
export interface StateStore {
  /** True if nothing outlives the process, so that state for the next one need not be written. */
  readonly isVolatile?: boolean;
  /** Returns the value last written under `key`, or undefined. */
  read(key: string): unknown;
  /** Stores `value`, which must be JSON-serialisable. Never throws. */
  write(key: string, value: unknown): void;
  /**
   * Resolves when all values are saved, if the store saves them in the background. Rejects with
   * OperatorError if they cannot be saved.
   */
  flush?(): Promise<void>;
}
