import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { type Instant, type Millis, minutes, seconds } from "../base/units.js";
import type { Schedule } from "../system/timers.js";
import type { AgentPart } from "./part.js";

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

/** The flags below were measured with these, and save 2 MB. Another V8 may complain of them. */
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
    // The code of the start does not run again, and goes with this collection rather than with the sixth.
    if (tunes) setFlagsFromString("--bytecode-old-age=1");
    collectAll();
    // Young garbage goes before it has touched all pages of its space. Given at the start, this flag would make
    // V8 refuse all code that was compiled beforehand.
    if (tunes) setFlagsFromString("--bytecode-old-age=6 --minor-gc-task-trigger=10");
  },
};

/** V8 offers `gc` for tests, in contexts that are made while the flag is set. */
function collectAll(): void {
  setFlagsFromString("--expose-gc");
  const collect: (how?: object) => void = runInNewContext("gc");
  // Compiled code is kept for one set of flags.
  setFlagsFromString("--no-expose-gc");
  // A plain collection keeps free pages, but Node.js 20 knows no other that is thorough.
  if (major === 20) collect();
  else collect({ type: "major", execution: "sync", flavor: "last-resort" });
}
