import type { StructuredLogger } from "../base/log.ts";
import { type Instant, type Millis, seconds } from "../base/units.ts";
import { findCheckRemedy } from "./check-remedy.ts";
import type { AppReadiness } from "./readiness-monitor.ts";
import type { CheckFailure } from "./run-checks.ts";

export interface ReadinessTrackerDeps {
  readonly log: StructuredLogger;
  now(): Instant;
  /**
   * Called when the application's readiness changes. It is initially unready. `hasBeenReady` covers all
   * of the application's processes, so that a restart does not make it cold.
   */
  onReadinessChange(readiness: AppReadiness, hasBeenReady: boolean): void;
}

/** An application that has not become ready in this time probably has the wrong check. */
const neverReadyWarningDelay: Millis = seconds(30);

/** Holds an application's readiness and the reason for it, and logs their changes. */
export class ReadinessTracker {
  readonly #deps: ReadinessTrackerDeps;
  readonly #neverReadyRemedy: string;
  #readiness: AppReadiness = "unready";
  #hasBeenReady = false;
  /** The latest check failure. It is kept so that the same failure is logged only once. */
  #lastFailure: CheckFailure;
  #startedAt: Instant | undefined;
  /** When to warn that the application has never been ready. Cleared once it has been, and by the warning. */
  #warnUnreadyAt: Instant | undefined;

  constructor(deps: ReadinessTrackerDeps, neverReadyRemedy: string) {
    this.#deps = deps;
    this.#neverReadyRemedy = neverReadyRemedy;
  }

  /** Why the checks fail, in words that other members may read. */
  get reason(): string | undefined {
    return this.#lastFailure?.redactedMessage ?? this.#lastFailure?.message;
  }

  /** Returns the fields of `ApplicationStatus` that describe the readiness. */
  describe(isRunning: boolean) {
    const httpStatus = this.#lastFailure?.httpStatus;
    return {
      isReady: isRunning && this.#readiness === "ready",
      ...(isRunning && this.#readiness === "slow" && { isDegraded: true as const }),
      ...(isRunning && this.#readiness === "failing" && { isFailing: true as const }),
      complaint: this.#lastFailure?.message ?? null,
      ...(httpStatus !== undefined && { httpStatus }),
    } as const;
  }

  /** Records that the following results may concern a new process. */
  recordStart(): void {
    const now = this.#deps.now();
    if (this.#startedAt === undefined) this.#warnUnreadyAt = now + neverReadyWarningDelay;
    this.#startedAt = now;
  }

  recordResult(readiness: AppReadiness, failure: CheckFailure): void {
    const isDown = readiness === "unready" || readiness === "failing";
    if (readiness !== this.#readiness) this.#logTransition(readiness, failure);
    else if (isDown && failure?.message !== this.#lastFailure?.message)
      this.#deps.log.info(describeFailure(failure), "application is not ready yet");
    this.#lastFailure = failure;
    if (readiness === "ready") this.#warnUnreadyAt = undefined;
    else this.#warnIfNeverReady(failure);
    this.#setReadiness(readiness);
  }

  /** Logs nothing, because the reason is not a check. */
  markUnready(): void {
    this.#setReadiness("unready");
  }

  clearFailure(): void {
    this.#lastFailure = undefined;
  }

  #warnIfNeverReady(failure: CheckFailure): void {
    if (this.#warnUnreadyAt === undefined || this.#deps.now() < this.#warnUnreadyAt) return;
    this.#warnUnreadyAt = undefined;
    const { reason, remedy = this.#neverReadyRemedy } = describeFailure(failure);
    this.#deps.log.warn({ reason, remedy }, "application has never been ready");
  }

  #logTransition(readiness: AppReadiness, failure: CheckFailure): void {
    const { log } = this.#deps;
    const fields = describeFailure(failure);
    const elapsedMs = Math.round(this.#deps.now() - (this.#startedAt ?? 0));
    if (readiness === "ready") log.info({ elapsedMs }, "application is ready");
    else if (readiness === "slow")
      log.warn(fields, "application is slow; it gets traffic only if most servers are slow");
    else if (readiness === "failing")
      log.warn(fields, "application is no longer ready; it gets traffic only as a last resort");
    else if (this.#readiness === "ready") log.warn(fields, "application is no longer ready");
    else log.warn(fields, "application is not ready, and no longer counts as degraded");
  }

  #setReadiness(readiness: AppReadiness): void {
    if (readiness === this.#readiness) return;
    this.#readiness = readiness;
    this.#hasBeenReady ||= readiness === "ready";
    this.#deps.onReadinessChange(readiness, this.#hasBeenReady);
  }
}

/** Returns the log fields for a failed check. */
function describeFailure(failure: CheckFailure): { reason: string | undefined; remedy?: string } {
  const remedy = findCheckRemedy(failure?.httpStatus);
  return { reason: failure?.message, ...(remedy !== undefined && { remedy }) };
}
