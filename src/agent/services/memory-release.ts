import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { type Instant, type Millis, minutes, seconds } from "../../base/units.js";
import type { Schedule } from "../../system/timers.js";
import type { AgentPart } from "../part.js";

/** After the last change of the members: the start is over, or a crowd has joined. */
const calm: Millis = seconds(3);

/** An agent at rest makes so little garbage that Node.js would not look for it in an hour. */
const period: Millis = minutes(5);

/** What is worth a collection. */
const worthBytes = 0.75 * 2 ** 20;

/** For an ack, after which no probe waits for a second; a member that is alone gets none. */
const patience: Millis = seconds(3);

export interface MemoryReleaseParts {
  readonly now: () => Instant;
  readonly schedule: Schedule;
  /** What the process holds for its objects. */
  readonly heldBytes: () => number;
  /** Collects garbage and gives back what is free. */
  readonly collect: () => void;
}

/**
 * Gives memory back to the system. Node.js collects garbage when a process needs memory, so one that rests keeps all
 * that its start took, and an agent rests all its life. A collection stops it for some 40 ms.
 */
export class MemoryRelease implements AgentPart {
  readonly #parts: MemoryReleaseParts;
  #keptBytes = 0;
  #changedAt: Instant = 0;
  /** Of the next look, or of the end of the wait for an ack. */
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

  /** A probe was answered, and the next one is some time off. */
  noteAck(): void {
    // What came with the ack is done first.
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

/** How this process measures and collects its memory. */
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
