import { OperatorError } from "../base/errors.ts";

/** Tracks whether an embedded agent is running, and rejects pending operations when it stops. */
export class AgentLifecycle {
  readonly #closed = Promise.withResolvers<string>();
  /** Resolves with the reason once shutdown is complete. */
  readonly closed = this.#closed.promise;
  #stop: () => Promise<void> = async () => {};
  #reason: string | undefined;
  /** The `reject` callbacks of the pending operations, one per call in progress. */
  readonly #pending = new Set<(error: OperatorError) => void>();

  get isClosed(): boolean {
    return this.#reason !== undefined;
  }

  /** Registers the function that `close` calls to stop the agent. */
  onClose(stop: () => Promise<void>): void {
    this.#stop = stop;
  }

  /** Throws {@link OperatorError} if `close` has been called. */
  throwIfClosed(): void {
    if (this.#reason !== undefined) throw this.#closedError(this.#reason);
  }

  /**
   * Runs `operation` and resolves with its result. Rejects with {@link OperatorError} if the agent
   * stops first.
   */
  async runUntilClosed<Result>(operation: () => Promise<Result>): Promise<Result> {
    this.throwIfClosed();
    const aborted = Promise.withResolvers<never>();
    this.#pending.add(aborted.reject);
    try {
      return await Promise.race([operation(), aborted.promise]);
    } finally {
      this.#pending.delete(aborted.reject);
    }
  }

  /**
   * Stops the agent. Later calls wait for the first one to finish, and their `reason` is ignored.
   */
  async close(reason: string): Promise<void> {
    if (this.#reason === undefined) {
      this.#reason = reason;
      for (const reject of this.#pending) reject(this.#closedError(reason));
      try {
        await this.#stop();
      } finally {
        this.#closed.resolve(reason);
      }
    }
    await this.closed;
  }

  #closedError(reason: string): OperatorError {
    return new OperatorError(`agent is no longer running: ${reason}`, {
      code: "GOSSIPD_ERR_AGENT_STOPPED",
    });
  }
}
