import type { Instant } from "#base/units.js";
import type { DiskFate } from "#sim/disk.js";
import type { NetworkFault } from "#sim/network.js";

/** Whether, and where, a process that ended is started again. */
export type Comeback = "never" | "same" | "elsewhere";

/** What happens to one process. If its host ends too, no peer learns that connections are gone. */
type ProcessFault = (
  | Readonly<{ kind: "crash"; disk: DiskFate; hostEnds: boolean; comeback: Comeback }>
  | Readonly<{ kind: "leave"; comeback: Comeback }>
  /** The event loop stands still: nothing is read, no timer runs, the system takes what comes. */
  | Readonly<{ kind: "pause" }>
  /** It neither sends nor handles messages, and its timers run. */
  | Readonly<{ kind: "block" }>
  /** Its keyring cannot be saved. */
  | Readonly<{ kind: "full-disk" }>
) & { readonly node: number };

/** What an operator does at `node`; it takes no time. */
export type OperatorAction = (
  | Readonly<{ kind: "event"; name: string; bytes: number; coalesce: boolean }>
  /** So many events at once, possibly more than members remember. */
  | Readonly<{ kind: "burst"; name: string; count: number }>
  | Readonly<{ kind: "query"; name: string; relayFactor: number }>
  | Readonly<{ kind: "tags"; value: string }>
  | Readonly<{ kind: "force-leave"; target: number; prune: boolean }>
  /** The group is to encrypt with another key, 1 to 15, and to forget the one it had. */
  | Readonly<{ kind: "rotation"; key: number }>
  /** A second process by the name of `node` is started, at an address of its own. */
  | Readonly<{ kind: "twin" }>
) & { readonly node: number };

export type Fault = NetworkFault | ProcessFault | OperatorAction;

/**
 * One thing that is done to the group. It stands for itself: any step can be left out, and the others
 * still mean the same; one that is not possible (a leave of a member that is down) does nothing.
 */
export type TrialStep = Fault & {
  /** In virtual time, as {@link end}. */
  readonly begin: Instant;
  /** The same instant for what takes no time. */
  readonly end: Instant;
};

/** The nodes that `step` does something to, as long as it lasts. */
export function nodesOf(step: TrialStep): readonly number[] {
  if ("from" in step) return [...new Set([...step.from, ...step.to])];
  return "nodes" in step ? step.nodes : [step.node];
}

/** A step in one line, for the history and for reports. */
export function describeStep({ begin, end, kind, ...details }: TrialStep): string {
  const time = (at: Instant): string => `${(at / 1_000).toFixed(1)}s`;
  const span = end === begin ? time(begin) : `${time(begin)} to ${time(end)}`;
  const texts = Object.entries(details).map(([key, value]) => `${key} ${nodeNames(key, value)}`);
  return `${span}: ${[kind, ...texts].join(", ")}`;
}

/** What the plan calls node 0 is called n1. */
function nodeNames(key: string, value: unknown): string {
  if (!["node", "nodes", "target", "from", "to"].includes(key)) return String(value);
  return [value]
    .flat()
    .map((node) => nodeName(Number(node)))
    .join("+");
}

export function nodeName(node: number): string {
  return `n${node + 1}`;
}
