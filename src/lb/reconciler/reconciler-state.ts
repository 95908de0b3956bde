import type { Transitions } from "../../base/transitions.js";
import type { DesiredState } from "../model/desired-state.js";
import type { Coroutine } from "./coroutine.js";

// The state machines of a reconciler. They are independent, because a periodic reconciliation can
// run or fail while the proxy still serves the desired state.

/**
 * What the reconciler is doing.
 *
 * - `idle`: no reconciliation is running, and the last one did not fail.
 * - `syncing`: it is rendering, writing or making runtime updates.
 * - `validating` and `reloading`: it is waiting for the proxy, which can be slow.
 * - `recovering`: it has failed, and is making the runtime updates that need no new file.
 * - `failed`: no reconciliation is running, and the last one failed.
 */
export type Phase = "idle" | "syncing" | "validating" | "reloading" | "recovering" | "failed";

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
  "start" | "validate" | "reload" | "resume" | "fail" | "finish" | "change" | "diverge" | "confirm";

const phaseTransitions: Transitions<Phase, ReconcilerEvent> = {
  idle: { start: "syncing" },
  syncing: { validate: "validating", reload: "reloading", fail: "recovering", finish: "idle" },
  validating: { resume: "syncing" },
  reloading: { resume: "syncing" },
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

  isIn(...phases: readonly Phase[]): boolean {
    return phases.includes(this.#phase);
  }

  dispatch(event: ReconcilerEvent): void {
    this.#phase = phaseTransitions[this.#phase][event] ?? this.#phase;
    this.#verification = verificationTransitions[this.#verification][event] ?? this.#verification;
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
