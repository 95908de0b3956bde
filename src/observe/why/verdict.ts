import type { Millis } from "../../base/units.js";
import type { WallTime } from "../chronicle.js";
import type { Evidence } from "./evidence.js";

/** What was the matter with a member. */
type CauseName =
  | "left" // it left on purpose
  | "restarted" // its agent was started again at the same address
  | "moved" // it was started again elsewhere
  | "contested" // two agents have its name
  | "process-gone" // its process is not there and its host answers
  | "stranger" // something else listens there
  | "paused" // its process stood still
  | "overloaded" // it was too busy, or slow
  | "host-gone" // nothing of its host was heard
  | "cut-off" // it heard no member itself
  | "one-way" // packets passed in one direction only
  | "partition" // it was with others on one side of a cut
  | "udp-blocked" // TCP passes and UDP does not
  | "path" // it is the way between it and one other, or some
  | "accuser" // the member that accused it was at fault
  | "joined" // it came, nothing was the matter
  | "unknown"; // what was seen fits none of these

/** How much speaks for it: a member knows it, all that was seen fits, or other causes would fit as well. */
type Confidence = "certain" | "likely" | "possible";

export interface Verdict {
  readonly cause: CauseName;
  readonly confidence: Confidence;
  /** The other members that it is about: the other end of a path, the others on its side, the one at fault. */
  readonly members: readonly string[];
  /** A sentence that says it. */
  readonly summary: string;
  /** What speaks for it, in sentences without a stop. */
  readonly because: readonly string[];
  /** Where to look now; undefined if there is nothing to do. */
  readonly advice?: string | undefined;
}

/** A verdict as a rule gives it: about no other members by default; `false` is a reason that does not apply. */
export interface Ruling extends Omit<Verdict, "because" | "members"> {
  readonly members?: readonly string[];
  readonly because: readonly (string | false)[];
}

/** Finds one cause, or does not. `name` is the member's, as `words` writes it. */
export type Rule = (evidence: Evidence, words: Words, name: string) => Ruling | undefined;

/** Names in a sentence; beyond, they are counted. */
const maxNames = 5;

/** Parts of sentences. The form of the report decides how names and times are written. */
export class Words {
  readonly name: (name: string) => string;
  readonly clock: (at: WallTime) => string;

  constructor({ clock, name }: Pick<Words, "clock" | "name">) {
    this.name = name;
    this.clock = clock;
  }

  /** `a, b and c`; each once. */
  names(names: Iterable<string>): string {
    const all = [...new Set(names)];
    const shown = all.slice(0, all.length > maxNames ? maxNames - 1 : maxNames);
    const parts = shown.map((name) => this.name(name));
    if (all.length > shown.length) parts.push(`${all.length - shown.length} others`);
    const last = parts.pop() ?? "nobody";
    return parts.length === 0 ? last : `${parts.join(", ")} and ${last}`;
  }

  /** `once`, `12 times`. */
  times(count: number): string {
    if (count === 1) return "once";
    return count === 2 ? "twice" : `${count} times`;
  }

  /** `0.4 ms`, `210 ms`, `3.2 s`, `12 min`. */
  span(time: Millis): string {
    if (time < 10) return `${time.toFixed(1)} ms`;
    if (time < 1_000) return `${Math.round(time)} ms`;
    if (time < 100_000) return `${(time / 1_000).toFixed(1)} s`;
    if (time < 5_400_000) return `${Math.round(time / 60_000)} min`;
    return `${(time / 3_600_000).toFixed(1)} h`;
  }
}
