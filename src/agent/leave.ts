import type { Log } from "../base/log.js";
import type { Instant, Millis } from "../base/units.js";
import type { Chronicle } from "../observe/chronicle.js";
import type { Serf } from "../serf/serf.js";
import type { Companion } from "./companion.js";
import type { Drain } from "./drain.js";
import type { Driver } from "./net/driver.js";
import { within } from "./timers.js";

export interface LeaveParts {
  readonly now: () => Instant;
  readonly drain: Pick<Drain, "begin" | "stop">;
  readonly drainTimeout: () => Millis;
  readonly companion: Pick<Companion, "end"> | undefined;
  /** The parts of the agent hear of it. */
  readonly withdraw: () => void;
  readonly log: Log;
  readonly chronicle: Chronicle;
  readonly serf: Serf;
  readonly driver: Driver;
}

/** How an agent is to leave. */
export interface LeaveWish {
  /** Instead of balancers and the application: the agent serves nothing any more. */
  readonly after?: Promise<unknown>;
  /** How long telling the others may take. */
  readonly limit?: Millis | undefined;
}

/**
 * The agent's leave, which happens once, and the same way for a signal, an RPC client and a program: balancers
 * take the member out, its application ends, the other members are told.
 */
export class Leave {
  readonly #parts: LeaveParts;
  /** Resolves when nothing is left but to tell the others; undefined: the agent stays. */
  #ready: Promise<void> | undefined;
  #told: Promise<void> | undefined;
  #giveUp: () => void = () => {};
  #isCutOff = false;

  constructor(parts: LeaveParts) {
    this.#parts = parts;
  }

  /** Whether the agent was told to leave. The one place that knows. */
  get hasBegun(): boolean {
    return this.#ready !== undefined;
  }

  /** Resolves when the others know or the agent has stopped; with false if `limit` ends first. Later calls wait for the first. */
  async begin({ after, limit }: LeaveWish = {}): Promise<boolean> {
    this.#ready ??= this.#prepare(after);
    await this.#ready;
    this.#told ??= this.#tell();
    if (limit !== undefined) return await within(limit, this.#told);
    await this.#told;
    return true;
  }

  /** Ends a leave that is under way. */
  stop(): void {
    this.#isCutOff = true;
    this.#parts.drain.stop();
    this.#giveUp();
  }

  async #prepare(after: Promise<unknown> | undefined): Promise<void> {
    const { companion, drain, drainTimeout, now, withdraw } = this.#parts;
    const began = now();
    await (after ?? drain.begin(drainTimeout()));
    withdraw();
    if (after === undefined) await companion?.end(now() - began);
  }

  async #tell(): Promise<void> {
    if (this.#isCutOff) return;
    const { chronicle, driver, log, serf } = this.#parts;
    log.info({}, "requesting graceful leave from Serf");
    chronicle.note({ kind: "leaving", node: serf.local.name });
    await new Promise<void>((resolve) => {
      this.#giveUp = resolve;
      driver.feed((at) => serf.leave(at, resolve));
    });
  }
}
