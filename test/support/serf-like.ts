import type { Member, MemberEventKind } from "../../src/base/member.js";
import { type Instant, seconds } from "../../src/base/units.js";
import type { ClusterNode, NodeOptions } from "./serf-cluster.js";

/**
 * Node options that disable gossipd's extensions and event coalescing, so that the node sees the
 * same membership changes as Serf. See {@link simulateSerfCoalescing}.
 */
export const serfLike: NodeOptions = {
  verifyAddressChanges: false,
  refusals: false,
  coalescePeriod: 0,
};

export interface Told {
  readonly kind: MemberEventKind;
  readonly member: Member;
}

/**
 * Returns the events that Serf would have dispatched for the changes at `node`
 * (coalesce_member.go). Each window emits the last change of each member, unless the previous event
 * for that member was of the same kind. Serf's re-emission of updates in every later window is not
 * modelled.
 */
export function toldBySerf(node: ClusterNode): Told[] {
  const told: Told[] = [];
  const last = new Map<string, MemberEventKind>();
  let window = new Map<string, Told>();
  let opened: Instant = 0;
  let changed: Instant = 0;
  const flush = (): void => {
    for (const [name, change] of window) {
      if (last.get(name) === change.kind && change.kind !== "member-update") continue;
      last.set(name, change.kind);
      told.push(change);
    }
    window = new Map();
  };
  for (const { at, event } of node.history) {
    if (event.kind === "user" || event.kind === "query") continue;
    if (window.size > 0 && at >= Math.min(opened + seconds(3), changed + seconds(1))) flush();
    if (window.size === 0) opened = at;
    changed = at;
    for (const member of event.members) window.set(member.name, { kind: event.kind, member });
  }
  flush();
  return told;
}
