// What the changes and the servers of a pool look like to one script.

import type { Member } from "../../../base/cluster/member.js";
import { groupBy } from "../../../base/collections.js";
import type { DispatchContext } from "../context.js";
import type { Batch, Change, Handler } from "../delivery.js";
import { matchesStateFilter } from "../handler-spec.js";

/** Returns what a change means for a group, if anything. */
export function adaptChange(change: Change, group: Batch<Handler>): readonly Change[] {
  const [{ state }] = group;
  const { member, before = member, kind, type } = change;
  const left = { ...before, status: "left" } as const;
  const leave: Change = { ...change, type: "departure", kind: "member-leave", member: left };
  if (!state)
    return [kind === "member-failed" && !group.some((it) => it.takes(change)) ? leave : change];
  // A change of tags can move a server into or out of a state handler's filter.
  const isListed = type !== "departure" && matchesStateFilter(state, member.tags);
  if (type !== "join" && matchesStateFilter(state, before.tags)) return [isListed ? change : leave];
  return isListed ? [{ ...change, type: "join", kind: "member-join", before: undefined }] : [];
}

/**
 * Returns the servers for `SERF_POOL_SERVERS`, which are also a state handler's input.
 *
 * A retry leaves out the other changes that have made the script fail, so that one of them cannot
 * block all. For a script without joins, these are the servers that no script of its group could add.
 */
export function listPoolServers(ctx: DispatchContext, batch: Batch, rotation: readonly Member[]) {
  const [{ handler, retry }] = batch;
  const { group, script, state } = handler;
  const all = state ? rotation.filter(({ tags }) => matchesStateFilter(state, tags)) : rotation;
  if (retry === undefined) return all;
  const joinHandlers = ctx.handlers.listTakers(group, "member-join");
  const own = joinHandlers.filter((it) => it.script === script);
  const witnesses = own.length === 0 ? joinHandlers : own;
  const included = new Set(batch.map((it) => "key" in it && it.key));
  const failed = ctx.backlog.changes
    .listForGroup(group)
    .filter((it) => it.retry && !included.has(it.key));
  const byName = groupBy(failed, ({ member }) => member.name);
  const servers = all.flatMap((member) => {
    const changes = byName.get(member.name) ?? [];
    const failedJoins = changes.filter(
      (it) => it.type === "join" && witnesses.includes(it.handler),
    );
    if (failedJoins.length >= Math.max(1, witnesses.length)) return [];
    return changes.find((it) => it.before && it.handler.script === script)?.before ?? member;
  });
  // If every join has failed, the servers are not the cause.
  return servers.length > 0 ? servers : all;
}
