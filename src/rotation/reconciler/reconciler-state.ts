import type { Transitions } from "../../base/transitions.ts";
import type { DesiredState } from "../model/desired-state.ts";
import type { Coroutine } from "./coroutine.ts";

// The state machines of a reconciler. They are independent, because a periodic reconciliation can
// run or fail while the proxy still serves the desired state.

/**
 * What the reconciler is doing.
 *
 * - `idle`: no reconciliation is running, and the last one did not fail.
 * - `syncing`: it is rendering, writing or making runtime updates.
 * - `validating` and `reloading`: it is waiting for the proxy, which can be slow.
 * - `stalled`: it has been waiting for the disk for longer than a healthy one takes.
 * - `recovering`: it has failed, and is making the runtime updates that need no new file.
 * - `failed`: no reconciliation is running, and the last one failed.
 */
export type Phase =
  "idle" | "syncing" | "validating" | "reloading" | "stalled" | "recovering" | "failed";

/**
 * What is known about the proxy.
 *
 * - `verified`: it was seen to serve the desired state, and nothing has changed since.
 * - `unverified`: it may differ, and the next confirmation verifies it.
 * - `superseded`: the desired state has changed since the last reconciliation started, so that one
 *   cannot verify it. Comparing versions is not enough, because a change can be reverted after part
 *   of it has reached the proxy.
 */
export type Verification = "verified" | "unverified" | "superseded";

export type ReconcilerEvent =
  | "start"
  | "validate"
  | "reload"
  | "stall"
  | "resume"
  | "fail"
  | "finish"
  | "change"
  | "diverge"
  | "confirm";

const phaseTransitions: Transitions<Phase, ReconcilerEvent> = {
  idle: { start: "syncing" },
  syncing: {
    validate: "validating",
    reload: "reloading",
    stall: "stalled",
    fail: "recovering",
    finish: "idle",
  },
  validating: { resume: "syncing" },
  reloading: { resume: "syncing" },
  stalled: { resume: "syncing" },
  recovering: { finish: "failed" },
  failed: { start: "syncing" },
};

const verificationTransitions: Transitions<Verification, ReconcilerEvent> = {
  verified: { change: "superseded", diverge: "unverified" },
  unverified: { change: "superseded", confirm: "verified" },
  superseded: { start: "unverified" },
};

/** The state that the components of one reconciler share. It changes only through events. */
export class ReconcilerState {
  #phase: Phase = "idle";
  #verification: Verification = "unverified";
  #confirmedVersion: string | undefined;
  /** Whether the last reconciliation that started has been in the phase `stalled`. */
  #hasStalled = false;
  /** Whether an eviction has moved the proxy to a newer state than that reconciliation's. */
  #isOvertaken = false;

  /**
   * Whether the reconciliation must leave the proxy alone and start again. A rolling restart can go on
   * during a stall. The reconciliation would remove the servers that have returned since it started,
   * and a reload of its file would bring back those that have stopped.
   */
  get isObsolete(): boolean {
    return this.#hasStalled && this.#isOvertaken;
  }

  /** The version of the desired state that the proxy was last confirmed to serve in full. */
  get confirmedVersion(): string | undefined {
    return this.#confirmedVersion;
  }

  /**
   * Returns {@link confirmedVersion} for the status. Clients treat a match with the desired version as
   * success, so that version is returned only while it is verified.
   */
  getApplied(desired: Pick<DesiredState, "version">): string | undefined {
    const isStale = this.#confirmedVersion === desired.version && this.#verification !== "verified";
    return isStale ? undefined : this.#confirmedVersion;
  }

  /** Whether the proxy is confirmed to serve `desired`, which is the latest desired state. */
  isApplied(desired: Pick<DesiredState, "version">): boolean {
    return this.getApplied(desired) === desired.version;
  }

  confirm(version: string): void {
    this.#confirmedVersion = version;
    this.dispatch("confirm");
  }

  /** Records that an eviction is changing the proxy. */
  recordEviction(): void {
    if (this.#verification === "superseded") this.#isOvertaken = true;
  }

  isIn(...phases: readonly Phase[]): boolean {
    return phases.includes(this.#phase);
  }

  dispatch(event: ReconcilerEvent): void {
    this.#phase = phaseTransitions[this.#phase][event] ?? this.#phase;
    this.#verification = verificationTransitions[this.#verification][event] ?? this.#verification;
    if (event === "stall") this.#hasStalled = true;
    if (event === "start") {
      this.#hasStalled = false;
      this.#isOvertaken = false;
    }
  }

  /** Runs `operation` in the phase that `event` leads to. */
  *during<T>(event: "validate" | "reload", operation: Coroutine<T>): Coroutine<T> {
    this.dispatch(event);
    try {
      return yield* operation;
    } finally {
      this.dispatch("resume");
    }
  }
}
