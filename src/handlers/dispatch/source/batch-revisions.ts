// Revises the batches of event handlers so that they do not cost the proxy its servers. The
// scripts were written for Serf, so none of them is assumed to be idempotent.

import { groupBy } from "../../../base/collections.js";
import type { DispatchContext } from "../context.js";
import type { ChangeBatch, ChangeDelivery, Retry } from "../delivery.js";
import { indexDepartures } from "../queue/departure-index.js";
import { type Rotation, toChange } from "./rotation.js";

/** Puts the waiting joins first if a departure would leave the proxy with none of `servers`. */
export function expediteJoins(
  ctx: DispatchContext,
  departure: ChangeDelivery,
  servers: ReadonlyMap<string, unknown> | ReadonlySet<string>,
): boolean {
  const { group } = departure.handler;
  const { isAdded, joins, pending } = inspectGroup(ctx, group);
  const isServing = (key: string) =>
    isAdded(key) || (joins.get(key) ?? []).every((it) => it.inheritance === "known");
  if (departure.purpose || [...servers.keys()].some(isServing)) return false;
  // A leave script reads no port from stdin, and may remove every server at an IP address.
  const findConflicts = indexDepartures(pending, ({ address, server }) => server?.ip ?? address);
  const untried = [...joins.values()].flat().filter(({ attempts }) => attempts === 0);
  const waiting = untried.filter((it) => servers.has(it.key) && findConflicts(it).length === 0);
  // A handler that only reloads the proxy has to run again once an earlier one has added the server.
  // An obsolete departure cannot be repeated for that, but the oldest join is added before it.
  const expedited = waiting.filter(
    (it) => !it.isExpedited && (!departure.isObsolete || it.id === waiting[0]?.id),
  );
  for (const join of expedited) {
    join.isExpedited = true;
    const peers = ctx.backlog.changes.list(join.key).filter((it) => it.handler.group !== group);
    for (const { followers, handler, type } of peers)
      if (type === "join" && !handler.state && handler.index < join.handler.index)
        followers.add(departure);
  }
  return expedited.length > 0;
}

/**
 * Puts the leave script before the retry of failed joins, to remove whatever they have left behind,
 * such as an appended line. The joins are repeated even if that fails.
 */
export function undoJoins(ctx: DispatchContext, batch: ChangeBatch, rotation: Rotation): boolean {
  const [{ handler, retry: failure }] = batch;
  const { isAdded, joinHandlers, joins } = inspectGroup(ctx, handler.group);
  const listTakers = (kind: ChangeDelivery["kind"]) => ctx.handlers.listTakers(handler.group, kind);
  const kind = (["member-leave", "member-failed"] as const).find((it) => listTakers(it).length > 0);
  if (kind === undefined || handler !== joinHandlers[0]) return false;
  // A script can fail after it has added its servers, so an undo can take away capacity.
  const added = [...rotation.servers.keys()].filter((key) => !joins.has(key)).length;
  const hasReloaded = (key: string) => joins.get(key)?.some((it) => it.hasReloaded?.());
  const mayBeLast = ({ key }: ChangeDelivery): boolean =>
    (added === 0 && isAdded(key)) || (rotation.servers.size === 1 && hasReloaded(key) === true);
  const needsUndo = (join: ChangeDelivery): boolean => !join.inheritance && !mayBeLast(join);
  if (!batch.some(needsUndo)) return false;
  const retry = { ...(failure as Retry), backoffs: 0 };
  for (const join of batch.slice(0, Math.max(1, added))) {
    Object.assign(join, { retry, isExpedited: true });
    const { id, key, queuedAt, server } = join;
    if (server === undefined || !needsUndo(join)) continue;
    const arrival = { id, queuedAt, cause: "retry", isExpedited: true } as const;
    for (const it of listTakers(kind))
      ctx.backlog.changes.insert(it, toChange(kind, server), { ...arrival, purpose: "undo" });
    // The leave script also undoes the join scripts that have succeeded.
    for (const it of joinHandlers)
      if (!joins.get(key)?.some((other) => other.handler === it))
        ctx.backlog.changes.insert(it, join, arrival);
  }
  return true;
}

function inspectGroup({ backlog, handlers }: DispatchContext, group: string) {
  const pending = backlog.changes.listForGroup(group);
  const joinHandlers = handlers.listTakers(group, "member-join");
  const joins = groupBy(
    pending.filter(({ type }) => type === "join"),
    ({ key }) => key,
  );
  /** Whether at least one join script has added a server that is in rotation. */
  const isAdded = (key: string): boolean => (joins.get(key)?.length ?? 0) < joinHandlers.length;
  return { pending, joinHandlers, joins, isAdded };
}
