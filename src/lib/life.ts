import { deferred } from "../base/deferred.js";
import { OperatorError } from "../base/errors.js";

/** Tracks whether an embedded agent is running, and rejects pending operations when it stops. */
export class Life {
  readonly #closed = deferred<string>();
  /** Resolves with the reason once shutdown is complete. */
  readonly closed = this.#closed.promise;
  #stop: () => Promise<void> = async () => {};
  #reason: string | undefined;
  /**
   * Reject functions of the pending operations. Bounded only by the application's concurrent calls.
   */
  readonly #waiting = new Set<(error: OperatorError) => void>();

  get isOver(): boolean {
    return this.#reason !== undefined;
  }

  /** Registers the function that `close` calls to stop the agent. */
  begin(stop: () => Promise<void>): void {
    this.#stop = stop;
  }

  /** Throws {@link OperatorError} if `close` has been called. */
  check(): void {
    if (this.#reason !== undefined) throw this.#over(this.#reason);
  }

  /**
   * Runs `operation` and resolves with its result. Rejects with {@link OperatorError} if the agent
   * stops first.
   */
  async whileIt<Result>(work: () => Promise<Result>): Promise<Result> {
    this.check();
    const ended = deferred<never>();
    this.#waiting.add(ended.reject);
    try {
      return await Promise.race([work(), ended.promise]);
    } finally {
      this.#waiting.delete(ended.reject);
    }
  }

  /** Stops the agent. Repeated calls wait for the first one, whose reason is kept. */
  async end(reason: string): Promise<void> {
    if (this.#reason === undefined) {
      this.#reason = reason;
      for (const giveUp of this.#waiting) giveUp(this.#over(reason));
      try {
        await this.#stop();
      } finally {
        this.#closed.resolve(reason);
      }
    }
    await this.closed;
  }

  #over(reason: string): OperatorError {
    return new OperatorError(`the agent has ended: ${reason}`, {
      code: "GOSSIPD_ERR_AGENT_STOPPED",
    });
  }
}
