// What the changes and the servers of a pool look like to one script.

import type { Member } from "../../../base/cluster/member.js";
import { groupBy } from "../../../base/collections.js";
import type { Change } from "../change.js";
import type { DispatchContext } from "../context.js";
import { type Batch, isChange } from "../delivery.js";
import type { HandlerGroup } from "../handler.js";
import { matchesStateFilter, type StateHandlerSpec } from "../handler-spec.js";

/** Returns what a pool's change means for a group, if anything. */
export function adaptChange(change: Change, group: HandlerGroup): Change | undefined {
  const [{ stateSpec }] = group;
  if (stateSpec !== undefined) return adaptToStateFilter(change, stateSpec);

  // A failed server must be removed even if the group has only a leave script.
  const isUnhandledFailure =
    change.kind === "member-failed" && !group.some((handler) => handler.takes(change));
  return isUnhandledFailure ? toLeave(change) : change;
}

/** A change of tags can move a server into or out of a state handler's filter. */
function adaptToStateFilter(change: Change, spec: StateHandlerSpec): Change | undefined {
  const { member, before = member, type } = change;
  const wasListed = type !== "join" && matchesStateFilter(spec, before.tags);
  const isListed = type !== "departure" && matchesStateFilter(spec, member.tags);
  if (wasListed && isListed) return change;
  if (wasListed) return toLeave(change);
  if (isListed) return { ...change, type: "join", kind: "member-join", before: undefined };
  return undefined;
}

function toLeave(change: Change): Change {
  const member: Member = { ...(change.before ?? change.member), status: "left" };
  return { ...change, type: "departure", kind: "member-leave", member };
}

/**
 * Returns the servers for `SERF_POOL_SERVERS`, which are also a state handler's input.
 *
 * A retry leaves out the other changes that have made the script fail, so that one of them cannot
 * block all. For a script without joins, these are the servers that no script of its group could add.
 */
export function listPoolServers(
  ctx: DispatchContext,
  batch: Batch,
  rotation: readonly Member[],
): readonly Member[] {
  const [{ handler, retry }] = batch;
  const { group, script, stateSpec } = handler;
  const all = stateSpec
    ? rotation.filter(({ tags }) => matchesStateFilter(stateSpec, tags))
    : rotation;
  if (retry === undefined) return all;
  const joinHandlers = ctx.handlers.listTakers(group, "member-join");
  const own = joinHandlers.filter((other) => other.script === script);
  const witnesses = own.length === 0 ? joinHandlers : own;
  const included = new Set(batch.filter(isChange).map(({ key }) => key));
  const failed = ctx.backlog.changes
    .listForGroup(group)
    .filter(({ key, state }) => state === "failed" && !included.has(key));
  const byName = groupBy(failed, ({ change }) => change.member.name);
  const servers = all.flatMap((member) => {
    const failures = byName.get(member.name) ?? [];
    const joins = failures.filter(
      (other) => other.type === "join" && witnesses.includes(other.handler),
    );
    if (joins.length >= Math.max(1, witnesses.length)) return [];
    const update = failures.find((other) => other.change.before && other.handler.script === script);
    return update?.change.before ?? member;
  });
  // If every join has failed, the servers are not the cause.
  return servers.length > 0 ? servers : all;
}
