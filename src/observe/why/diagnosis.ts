import type { Millis } from "../../base/units.ts";
import type { WallTime } from "../event-history.ts";
import type { IncidentEvidence } from "./evidence.ts";

/** The diagnosed cause of an incident. */
type CauseName =
  | "left" // The member announced its leave.
  | "restarted" // The agent restarted at the same address.
  | "moved" // The member's address changed.
  | "contested" // Two agents use the same name.
  | "process-gone" // The process has exited: its connections were closed or refused.
  | "stranger" // Another program listens on the gossip port.
  | "paused" // The process was paused.
  | "overloaded" // The process was overloaded or slow.
  | "host-gone" // The host did not respond at all.
  | "cut-off" // The member was isolated from all peers.
  | "one-way" // Packets got through in one direction only.
  | "partition" // The member was on the far side of a partition.
  | "udp-blocked" // TCP works but UDP is blocked.
  | "path" // The network path to some peers is faulty.
  | "accuser" // The member that raised the suspicion was faulty.
  | "joined" // The member joined normally.
  | "unknown"; // The evidence matches no known cause.

/**
 * Strength of the evidence: `certain` if a member observed the cause directly, `likely` if all
 * observations match, and `possible` if other causes would match too.
 */
type Confidence = "certain" | "likely" | "possible";

export interface Diagnosis {
  readonly cause: CauseName;
  readonly confidence: Confidence;
  /**
   * Other members involved in the cause, such as the far end of a faulty path, peers on the same
   * side of a partition, or a faulty accuser.
   */
  readonly members: readonly string[];
  /** One-sentence summary. */
  readonly summary: string;
  /** Supporting evidence, as sentences without a final full stop. */
  readonly because: readonly string[];
  /** Suggested next step, or undefined if no action is needed. */
  readonly advice?: string | undefined;
}

/**
 * A diagnosis as returned by a rule. `members` defaults to empty, and `false` entries in `because`
 * are dropped.
 */
export interface DiagnosisRuleResult extends Omit<Diagnosis, "because" | "members"> {
  readonly members?: readonly string[];
  readonly because: readonly (string | false)[];
}

/**
 * Tests the evidence for one cause and returns undefined if it does not match. `name` is the
 * subject's name, already formatted by `fmt`.
 */
export type DiagnosisRule = (
  evidence: IncidentEvidence,
  fmt: ExplanationFormatter,
  name: string,
) => DiagnosisRuleResult | undefined;

/** Maximum number of names listed in a sentence. The rest are summarised as a count. */
const maxNames = 5;

/**
 * Formats names, counts and times for the sentences of a diagnosis. The caller supplies the `name`
 * and `clock` functions, which differ between text and JSON output.
 */
export class ExplanationFormatter {
  readonly name: (name: string) => string;
  readonly clock: (at: WallTime) => string;

  constructor({ clock, name }: Pick<ExplanationFormatter, "clock" | "name">) {
    this.name = name;
    this.clock = clock;
  }

  /** Formats distinct names as `a, b and c`. */
  names(names: Iterable<string>): string {
    const unique = [...new Set(names)];
    const shown = unique.slice(0, unique.length > maxNames ? maxNames - 1 : maxNames);
    const labels = shown.map((name) => this.name(name));
    if (unique.length > shown.length) labels.push(`${unique.length - shown.length} others`);
    const last = labels.pop() ?? "none";
    return labels.length === 0 ? last : `${labels.join(", ")} and ${last}`;
  }

  /** Formats a count as `once`, `twice` or `12 times`. */
  times(count: number): string {
    if (count === 1) return "once";
    return count === 2 ? "twice" : `${count} times`;
  }

  /** Formats a duration as `0.4 ms`, `210 ms`, `3.2 s` or `12 min`. */
  duration(millis: Millis): string {
    if (millis < 10) return `${millis.toFixed(1)} ms`;
    if (millis < 1_000) return `${Math.round(millis)} ms`;
    if (millis < 100_000) return `${(millis / 1_000).toFixed(1)} s`;
    if (millis < 5_400_000) return `${Math.round(millis / 60_000)} min`;
    return `${(millis / 3_600_000).toFixed(1)} h`;
  }
}
