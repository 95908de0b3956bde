import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { type Instant, type Millis, minutes, seconds } from "../../base/units.js";
import type { Schedule } from "../../system/timers.js";
import type { AgentPart } from "../part.js";

/** Time without membership changes after which startup or a mass join is considered finished. */
const calm: Millis = seconds(3);

/**
 * Interval between heap checks. An idle agent allocates so little that V8 may not collect for an
 * hour.
 */
const period: Millis = minutes(5);

/** Minimum heap growth that justifies a collection. */
const worthBytes = 0.75 * 2 ** 20;

/**
 * Maximum time to wait for a probe ack before collecting. No probe is in flight right after an ack,
 * but a lone member never receives one.
 */
const patience: Millis = seconds(3);

export interface MemoryReleaseParts {
  readonly now: () => Instant;
  readonly schedule: Schedule;
  /** Returns the amount of memory currently committed for the heap. */
  readonly heldBytes: () => number;
  /** Runs a garbage collection and returns free pages to the OS. */
  readonly collect: () => void;
}

/**
 * Forces a garbage collection when the agent is idle, to return memory to the OS.
 *
 * V8 only collects under allocation pressure, so a mostly idle agent would keep its startup garbage
 * indefinitely. A collection pauses the process for about 40 ms.
 */
export class MemoryRelease implements AgentPart {
  readonly #parts: MemoryReleaseParts;
  #keptBytes = 0;
  #changedAt: Instant = 0;
  /** Time at which the pending timer (the next heap check or the ack timeout) fires. */
  #dueAt: Instant = 0;
  #awaitsAck = false;
  #cancel: () => void = () => {};

  constructor(parts: MemoryReleaseParts) {
    this.#parts = parts;
  }

  begin(): void {
    this.#lookIn(calm);
  }

  changed(): void {
    this.#changedAt = this.#parts.now();
    if (this.#awaitsAck || this.#dueAt > this.#changedAt + calm) this.#lookIn(calm);
    this.#awaitsAck = false;
  }

  /**
   * Called when a probe is acked. This is the safest time to pause, because the next probe is not
   * due yet.
   */
  noteAck(): void {
    // Finish processing the packet that carried the ack first.
    if (this.#awaitsAck) this.#after(0, () => this.#release());
  }

  stop(): void {
    this.#awaitsAck = false;
    this.#cancel();
  }

  #lookIn(delay: Millis): void {
    this.#after(delay, () => this.#look());
  }

  #after(delay: Millis, run: () => void): void {
    this.#cancel();
    this.#dueAt = this.#parts.now() + delay;
    this.#cancel = this.#parts.schedule(delay, run);
  }

  #look(): void {
    const { heldBytes, now } = this.#parts;
    const rest = this.#changedAt + calm - now();
    if (rest > 0) this.#lookIn(rest);
    else if (heldBytes() - this.#keptBytes < worthBytes) this.#lookIn(period);
    else {
      this.#awaitsAck = true;
      this.#after(patience, () => this.#release());
    }
  }

  #release(): void {
    this.#awaitsAck = false;
    this.#parts.collect();
    this.#keptBytes = this.#parts.heldBytes();
    this.#lookIn(period);
  }
}

const major = Number.parseInt(process.versions.node, 10);

/**
 * The Node.js versions with which the tuning flags in `collect` were measured. Together they save
 * 2.1 MB per agent in a cluster. Other versions of V8 may print an error for a flag they do not know.
 */
const tunable: ReadonlySet<number> = new Set([24, 26]);
let isTuned = false;

/** Heap measurement and garbage collection for the current process. */
export const processMemory: Pick<MemoryReleaseParts, "collect" | "heldBytes"> = {
  heldBytes: () => {
    const { malloced_memory, total_physical_size } = getHeapStatistics();
    return total_physical_size + malloced_memory;
  },
  collect: () => {
    const tunes = !isTuned && tunable.has(major);
    isTuned = true;
    // Start-up code never runs again, so flush its bytecode now instead of after six collections.
    if (tunes) setFlagsFromString("--bytecode-old-age=1");
    collectAll();
    // Collect the young generation when it is 10 % full, before garbage has dirtied all of its pages.
    // On the command line, this flag would make V8 reject the code cache.
    if (tunes) setFlagsFromString("--bytecode-old-age=6 --minor-gc-task-trigger=10");
  },
};

/**
 * Runs a full collection. With the tuning flags, this saves 2.5 to 3 MB per agent. V8 exposes `gc` only
 * in contexts that are created while --expose-gc is set.
 */
function collectAll(): void {
  setFlagsFromString("--expose-gc");
  const collect: (how?: object) => void = runInNewContext("gc");
  // Restore the flag, because the code cache is only valid for the flags it was created with.
  setFlagsFromString("--no-expose-gc");
  // Only a last-resort collection returns free pages to the system, and Node.js 20 does not have it.
  if (major === 20) collect();
  else collect({ type: "major", execution: "sync", flavor: "last-resort" });
}
