import type { Member } from "../../base/cluster/member.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import { pluralize } from "../../base/text/format-text.ts";
import { formatDuration } from "../../base/time/duration.ts";
import type {
  BalancerDrainAck,
  DrainTargetState,
  DrainWait,
} from "../../rotation/cluster/balancer-acks.ts";
import { getTraitsByName } from "../../rotation/model/balancer-traits.ts";
import { formatVerdict } from "../../rotation/model/verdict.ts";
import type { DrainResponse } from "../../rotation/report/status.ts";
import type { Terminal } from "../command.ts";
import { escapeControlCharacters } from "../output.ts";

const pausedNote = "the balancer is paused";

/** Formats the progress line of `drain`, `maint` and `ready`. */
export function formatDrainProgress(
  acks: readonly BalancerDrainAck[],
  target: DrainTargetState,
): string {
  const waiting = acks.filter(({ done }) => !done);
  const descriptions = waiting.map(
    (ack) => `${formatBalancerName(ack)} (${describeAcknowledgement(ack, target)})`,
  );
  return `Waiting for ${descriptions.join(", ")}`;
}

/**
 * Prints each balancer's final response, followed by the overall result. `absentMembers` are the
 * members with balancers that could not be queried because their agent has failed or stopped.
 */
export function printDrainResult(
  { node, target, timeout }: DrainWait,
  acks: readonly BalancerDrainAck[],
  absentMembers: readonly Pick<Member, "name" | "status">[],
  terminal: Terminal,
): void {
  warnAboutAbsentBalancers(absentMembers, terminal);
  if (acks.length === 0) {
    terminal.out(
      absentMembers.length === 0
        ? "No load balancers to wait for (no member has a balancer tag).\n"
        : "No load balancer confirmed the change, because all of their agents have failed or stopped.\n",
    );
    return;
  }
  const sorted = acks.toSorted((a, b) =>
    compareStrings(formatBalancerName(a), formatBalancerName(b)),
  );
  for (const ack of sorted) {
    const name = formatBalancerName(ack);
    terminal.out(`${name}: ${describeAcknowledgement(ack, target)}\n`);
    if (target === "out" && ack.warning !== undefined)
      terminal.err(`Warning: ${name}: ${escapeControlCharacters(ack.warning)}.\n`);
    for (const pool of target === "out" ? (ack.emptied ?? []) : []) {
      terminal.err(
        `Warning: pool ${escapeControlCharacters(pool)} of ${name} is empty, because no other member is in rotation.\n`,
      );
    }
  }
  const unconfirmed = sorted.filter(({ done }) => !done).map(formatBalancerName);
  let outcome = "no longer receiving requests";
  // A script can succeed without removing the server, and its proxy cannot be queried.
  if (acks.some(({ balancer }) => !getTraitsByName(balancer).knowsProxy))
    outcome = "out of rotation, according to the handlers' exit status";
  if (acks.some(({ warning }) => warning !== undefined))
    outcome = "out of rotation, but the proxy may still send it requests";
  if (target === "serving")
    outcome = acks.some(({ verdict }) => verdict === "serving")
      ? "receiving requests"
      : "on standby";
  terminal.out(
    unconfirmed.length === 0
      ? `${escapeControlCharacters(node)} is ${outcome}\n`
      : `Timed out after ${formatDuration(timeout)} waiting for ${unconfirmed.join(", ")}\n`,
  );
  if (target === "serving" && acks.every(isUnselected)) {
    terminal.out(
      `No load balancer reports a pool that selects ${escapeControlCharacters(node)}. Compare its tags in "gossipd members" with the pools' selectors.\n`,
    );
  }
}

/** A pool that selects a member reports it as missing, or gives a reason for leaving it out. */
export function isUnselected({
  missing,
  reason,
  verdict,
}: BalancerDrainAck | DrainResponse): boolean {
  return verdict === "out" && !missing && reason === undefined;
}

/** Names the members whose balancers could not be queried, because their agent is not running. */
export function warnAboutAbsentBalancers(
  absentMembers: readonly Pick<Member, "name" | "status">[],
  terminal: Terminal,
): void {
  for (const { name, status } of absentMembers) {
    const event = status === "failed" ? "failed" : "stopped";
    terminal.err(
      `Warning: the agent on ${escapeControlCharacters(name)} has ${event}. If its proxy is still running, it has not applied this change. Restart the agent, or run "gossipd force-leave -prune" if the host is gone.\n`,
    );
  }
}

/** Formats a balancer's name, such as `edge on lb1`. */
export function formatBalancerName({ balancer, member }: BalancerDrainAck): string {
  return escapeControlCharacters(balancer === "" ? member : `${balancer} on ${member}`);
}

/** Describes what a balancer has reported, such as `draining, 2 requests in flight`. */
export function describeAcknowledgement(
  { closed = 0, done, inUse, paused, reason, state, verdict }: BalancerDrainAck,
  target: DrainTargetState,
): string {
  if (verdict === undefined) return "no response";
  // A handler pool that was paused before its first run knows nothing about its proxy either.
  if (verdict === "unknown")
    return `unknown (cannot query the proxy)${paused ? `, ${pausedNote}` : ""}`;
  if (target === "serving" && verdict === "out" && done) return "out (not in any pool)";
  // A member can be rejected or on standby and still be safe to stop, so a drain reports its traffic.
  const showsVerdict = target === "serving" || (verdict === "pending" && state === "serving");
  const parts = [showsVerdict ? formatVerdict({ verdict, reason: reason ?? null }) : state];
  if (state !== "out" && inUse > 0) parts.push(`${pluralize(inUse, "request")} in flight`);
  if (target === "out" && closed > 0) parts.push(`${pluralize(closed, "connection")} closed`);
  if (paused && !done) parts.push(pausedNote);
  return escapeControlCharacters(parts.join(", "));
}
