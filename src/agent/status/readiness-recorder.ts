import type { Member } from "../../base/cluster/member.ts";
import { getReadiness, type MemberReadiness } from "../../base/cluster/readiness.ts";
import type { EventHistory } from "../../observe/event-history.ts";
import type { AgentComponent, SupervisedApp } from "../component.ts";

export interface ReadinessRecorderDeps {
  readonly serf: { readonly local: Pick<Member, "name" | "tags"> };
  readonly history: Pick<EventHistory, "record">;
  readonly app?: Pick<SupervisedApp, "unreadyReason"> | undefined;
}

/** Bounds the size of the history, and keeps the event within a `gossipd why` response. */
const maxReasonLength = 120;

/**
 * Creates the component that records each change of the local member's readiness in the event history.
 * Tags show only the present state, and only this agent knows the reason.
 */
export function createReadinessRecorder({
  app,
  history,
  serf,
}: ReadinessRecorderDeps): AgentComponent {
  /** Undefined until gossip has started, before which there is no local member. */
  let previous: MemberReadiness | undefined;
  return {
    start() {
      previous = getReadiness(serf.local.tags);
    },

    onMembersChanged() {
      if (previous === undefined) return;
      const { name: node, tags } = serf.local;
      const readiness = getReadiness(tags);
      if (readiness === previous) return;
      previous = readiness;
      const isDueToApp = readiness === "unready" || readiness === "slow" || readiness === "failing";
      const reason = isDueToApp ? app?.unreadyReason?.slice(0, maxReasonLength) : undefined;
      history.record({ kind: "readiness", node, readiness, reason });
    },
  };
}
