import { errorMessage } from "../../base/errors.js";
import { type Millis, seconds } from "../../base/units.js";
import type { Desired, ProxyObservation } from "../model.js";
import { FileRefused, ProxyBusy } from "../proxy.js";
import { reasonLine } from "../values.js";
import type { FileChange } from "./file-change.js";
import type { Delay } from "./governor.js";
import type { Round, SyncParts } from "./round.js";
import type { Steered, Steering } from "./steering.js";
import { ask, type Work } from "./work.js";

/** Delay before retrying when another reload is in progress. */
const busyPause: Millis = seconds(1);

/** Reloads the proxy when the throttle allows it, and rolls back a file that the proxy rejects. */
export class Reloader {
  isReloading = false;
  readonly #parts: SyncParts;
  readonly #file: FileChange;
  readonly #steering: Steering;
  /** The next step of an unfinished rollback. */
  #owes: "restore" | "reload" | undefined;

  constructor(parts: SyncParts, file: FileChange, steering: Steering) {
    this.#parts = parts;
    this.#file = file;
    this.#steering = steering;
  }

  /**
   * Reloads the proxy if the throttle allows it. Otherwise returns how long and why the reload must
   * wait.
   */
  *reload(round: Round, seen: Steered, reason: string, text: string): Work<Delay | undefined> {
    const { goal, observed, plan } = seen;
    const { config, counters, governor, host } = this.#parts;
    const isUrgent = servesDead(goal, observed);
    const delay = governor.reloadDelay(host.now(), observed.lingering, isUrgent);
    if (delay !== undefined) {
      this.#steering.lookAfter(plan);
      return delay;
    }
    yield* this.#file.ensureChecked(text);
    round.noteReload(reason);
    host.log.info({ balancer: config.name, reason }, "proxy is reloaded");
    try {
      yield* this.#load(goal, text);
      counters.reloads += 1;
      return undefined;
    } catch (error) {
      if (error instanceof ProxyBusy) return { at: host.now() + busyPause, because: error.message };
      counters.reloadFailures += 1;
      // Roll back only on an explicit rejection. After an unreachable proxy or an unverified
      // reload, the file may still be valid.
      if (error instanceof FileRefused)
        yield* this.#rollBack(round, goal, text, errorMessage(error));
      throw error;
    }
  }

  *#load(desired: Desired, text: string): Work<void> {
    const { governor, host } = this.#parts;
    this.isReloading = true;
    governor.reloading(host.now());
    try {
      yield* this.#steering.record.change(desired, ask("reload", desired, text));
      governor.reloaded(true);
    } catch (error) {
      governor.reloaded(error instanceof ProxyBusy);
      throw error;
    } finally {
      this.#steering.process = undefined;
      this.isReloading = false;
    }
  }

  /**
   * Restores the managed blocks immediately, because a proxy whose reload failed may exit at any
   * time. Errors in unmanaged lines are left for the operator to fix.
   */
  *#rollBack(round: Round, goal: Desired, text: string, reason: string): Work<void> {
    const { counters, host, config } = this.#parts;
    this.#file.reject(text, reason);
    this.#owes = "restore";
    try {
      yield* this.payDebts(goal);
      if (this.#file.text === text) return;
      counters.rollbacks += 1;
      round.rollback = "restored and loaded";
      host.log.error({ balancer: config.name, reason }, "reload failed, our part is rolled back");
    } catch (error) {
      round.rollback = reasonLine(error);
      host.log.error({ balancer: config.name, error: round.rollback }, "roll-back failed");
    }
  }

  /** Completes an unfinished rollback, if there is one. */
  *payDebts(desired: Desired): Work<void> {
    if (this.#owes === "restore") {
      this.#owes = (yield* this.#file.restore()) ? "reload" : undefined;
    }
    const text = this.#file.text;
    if (this.#owes !== "reload" || text === undefined) return;
    yield* this.#load(desired, text);
    this.#owes = undefined;
  }
}

/** Returns true if the proxy still sends requests to a server whose desired state is `out`. */
export function servesDead(desired: Desired, { servers }: ProxyObservation): boolean {
  return desired.pools.some(({ name, servers: wanted }) =>
    wanted.some(
      ({ admission, ip, port }) =>
        admission === "out" &&
        servers.some(
          (one) => one.state === "ready" && one.pool === name && one.ip === ip && one.port === port,
        ),
    ),
  );
}
