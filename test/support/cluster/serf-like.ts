import type { Member, MemberEventKind } from "../../../src/base/cluster/member.ts";
import { type Instant, seconds } from "../../../src/base/units.ts";
import type { ClusterNode, NodeOptions } from "./serf-cluster.ts";

/**
 * Node options that disable gossipd's extensions and event coalescing, so that the node sees the
 * same membership changes as Serf. See {@link simulateSerfCoalescing}.
 */
export const serfLikeOptions: NodeOptions = {
  verifyAddressChanges: false,
  verifyRejoins: false,
  refusals: false,
  coalescePeriod: 0,
};

export interface EmittedChange {
  readonly kind: MemberEventKind;
  readonly member: Member;
}

/**
 * Returns the events that Serf would have dispatched for the changes at `node`
 * (coalesce_member.go). Each window emits the last change of each member, unless the previous event
 * for that member was of the same kind. Serf's re-emission of updates in every later window is not
 * modelled.
 */
export function simulateSerfCoalescing(node: ClusterNode): EmittedChange[] {
  const emitted: EmittedChange[] = [];
  const lastEmitted = new Map<string, MemberEventKind>();
  let window = new Map<string, EmittedChange>();
  let windowOpenedAt: Instant = 0;
  let lastChangeAt: Instant = 0;
  const flush = (): void => {
    for (const [name, change] of window) {
      if (lastEmitted.get(name) === change.kind && change.kind !== "member-update") continue;
      lastEmitted.set(name, change.kind);
      emitted.push(change);
    }
    window = new Map();
  };
  for (const { at, event } of node.history) {
    if (event.kind === "user" || event.kind === "query") continue;
    if (window.size > 0 && at >= Math.min(windowOpenedAt + seconds(3), lastChangeAt + seconds(1)))
      flush();
    if (window.size === 0) windowOpenedAt = at;
    lastChangeAt = at;
    for (const member of event.members) window.set(member.name, { kind: event.kind, member });
  }
  flush();
  return emitted;
}
