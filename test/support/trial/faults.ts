import type { Instant, Millis } from "../../../src/base/units.ts";
import type { LeaveKind } from "../../../src/serf/snapshot/snapshot-recorder.ts";
import type { NetworkFault } from "../../../src/sim/engine/network.ts";
import type { DiskStateAfterCrash } from "../../../src/sim/engine/virtual-disk.ts";

/** Whether and where a stopped process is restarted. */
export type RestartMode = "never" | "same" | "elsewhere";

/** A fault that affects one process. With `hostEnds`, peers do not see their connections reset. */
type ProcessFault = (
  | Readonly<{ kind: "crash"; disk: DiskStateAfterCrash; hostEnds: boolean; comeback: RestartMode }>
  /** An agent leaves for a `restart` on SIGTERM. The default is `permanent`, as with `gossipd leave`. */
  | Readonly<{ kind: "leave"; comeback: RestartMode; leaveKind?: LeaveKind }>
  /** The event loop is paused: nothing is read and no timers run, but the kernel buffers input. */
  | Readonly<{ kind: "pause" }>
  /** The process neither sends nor handles messages, but its timers run. */
  | Readonly<{ kind: "block" }>
  /** Saving the keyring fails. */
  | Readonly<{ kind: "full-disk" }>
) & { readonly node: number };

/** An instantaneous operator action on `node`. */
export type OperatorAction = (
  | Readonly<{ kind: "event"; name: string; bytes: number; coalesce: boolean }>
  /** Sends `count` events at once, possibly more than the event buffer holds. */
  | Readonly<{ kind: "burst"; name: string; count: number }>
  | Readonly<{ kind: "query"; name: string; relayFactor: number }>
  | Readonly<{ kind: "tags"; value: string }>
  | Readonly<{ kind: "force-leave"; target: number; prune: boolean }>
  /** Rotates the cluster to another key (1 to 15) and removes the old one. */
  | Readonly<{ kind: "rotation"; key: number }>
  /** Starts a second process with the name of `node` at a different address. */
  | Readonly<{ kind: "twin" }>
) & { readonly node: number };

export type Fault = NetworkFault | ProcessFault | OperatorAction;

/**
 * One step of a plan. Steps are independent, so any can be removed without changing the meaning of
 * the others. An impossible step, such as a leave of a node that is down, does nothing.
 */
export type TrialStep = Fault & {
  /** Start time, in virtual time. */
  readonly begin: Instant;
  /** End time. Equals `begin` for instantaneous steps. */
  readonly end: Instant;
};

/** Something that happens to the cluster once it has converged. See {@link OperationRunner}. */
export type Operation =
  /** Adds `count` workers without seeds, and stops them with SIGTERM. */
  | Readonly<{ kind: "scale-in"; count: number }>
  /** Separates `nodes` from the others, until only the periodic reconnect can reunite them. */
  | Readonly<{ kind: "long-partition"; nodes: readonly number[] }>
  /**
   * Stops `target`, or else a new worker, with SIGTERM. After `delay`, a member runs `force-leave`,
   * and the host is reused in a second cluster.
   */
  | Readonly<{ kind: "retire"; target?: number; delay: Millis; prune: boolean }>;

/** Returns the nodes that `step` affects while it lasts. */
export function getAffectedNodes(step: TrialStep): readonly number[] {
  if ("from" in step) return [...new Set([...step.from, ...step.to])];
  return "nodes" in step ? step.nodes : [step.node];
}

/** Formats a step as one line, for the trace and failure reports. */
export function describeStep({ begin, end, ...details }: TrialStep): string {
  const time = (at: Instant): string => `${(at / 1_000).toFixed(1)}s`;
  const span = end === begin ? time(begin) : `${time(begin)} to ${time(end)}`;
  return `${span}: ${describeFields(details)}`;
}

/** Formats an operation, or a step without its times. */
export function describeFields({ kind, ...details }: Fault | Operation): string {
  const fields = Object.entries(details).map(([key, value]) => `${key} ${formatField(key, value)}`);
  return [kind, ...fields].join(", ");
}

/** Formats a step field, converting node indices to names (0 becomes n1). */
function formatField(key: string, value: unknown): string {
  if (!["node", "nodes", "target", "from", "to"].includes(key)) return String(value);
  return [value]
    .flat()
    .map((node) => nodeName(Number(node)))
    .join("+");
}

export function nodeName(node: number): string {
  return `n${node + 1}`;
}
