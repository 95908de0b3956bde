import { undrainedDescription } from "../../base/cluster/departure.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import {
  type CommonCause,
  findCommonCause,
  isPossibleOutage,
  type ServerCondition,
  type ServiceState,
} from "../model/service-health.ts";
import {
  degradationReasons,
  isInService,
  type MemberVerdict,
  needsAttention,
} from "../model/verdict.ts";
import type { ServiceHealth } from "./status.ts";

/** A service's state, and the servers from which it was judged. */
export interface ServiceFacts {
  /** Such as `role=api`. Undefined if the service is its pool's only one. */
  readonly label: string | undefined;
  readonly state: ServiceState;
  /** Whether the state is unknown because the handlers have not added the service's servers yet. */
  readonly isAwaitingHandlers?: boolean;
  /** The servers that the proxy has in rotation. A static server has no member. */
  readonly inRotation: readonly {
    readonly node: string | undefined;
    readonly condition: ServerCondition;
  }[];
  /** The members that left without draining, if that has emptied the service. */
  readonly undrained?: readonly string[] | undefined;
}

/** Where to look for the cause of a state. */
export interface CauseSources {
  /** Why the balancer applies no changes or does not know the proxy's state, if that is the case. */
  readonly obstacle: string | undefined;
  /** Why the pool has no members, if that is known. */
  readonly emptyReason: string | undefined;
  /** Returns the verdicts of the service's members. It is not called for a service that works. */
  listMembers(): readonly (Pick<MemberVerdict, "node" | "reason" | "verdict"> & {
    /** Whether the policy wants the member in rotation. */
    readonly isWanted: boolean;
  })[];
}

/** Maximum number of members that the status and the log name for a cause. */
const maxListedMembers = 10;

const undrainedCause = `member ${undrainedDescription}; read its log, or use "gossipd force-leave -prune" if it is retired`;

const agentlessCause = "the agents are down or unreachable, but the service responds";

const unknownListCause = "the proxy's list is unknown until the handlers succeed";

/** Combines a service's state with its most common cause. */
export function explainService(service: ServiceFacts, sources: CauseSources): ServiceHealth {
  const { inRotation, label, state, undrained } = service;
  const { cause = null, nodes = [] } = findCause(service, sources) ?? {};
  return {
    ...(label !== undefined && { label }),
    state,
    inRotation: inRotation.length,
    cause,
    nodes: nodes.slice(0, maxListedMembers),
    nodeCount: nodes.length,
    ...(undrained &&
      isPossibleOutage(state) && { undrained: undrained.slice(0, maxListedMembers) }),
  };
}

function findCause(
  { inRotation, isAwaitingHandlers, state, undrained }: ServiceFacts,
  { emptyReason, listMembers, obstacle }: CauseSources,
): CommonCause | undefined {
  switch (state) {
    case "healthy": {
      if (inRotation.some(({ condition }) => condition !== "agentless")) return undefined;
      const nodes = inRotation.flatMap(({ node }) => node ?? []);
      return { cause: agentlessCause, nodes: nodes.sort(compareStrings) };
    }
    case "unknown":
      if (isAwaitingHandlers)
        return {
          cause: obstacle ? `${unknownListCause}; ${obstacle}` : unknownListCause,
          nodes: [],
        };
      return { cause: obstacle ?? "the proxy has not reported its servers yet", nodes: [] };
    case "slow":
    case "failing": {
      const nodes = inRotation.flatMap((it) => (it.condition === state ? (it.node ?? []) : []));
      return { cause: degradationReasons[state], nodes: nodes.sort(compareStrings) };
    }
    case "unverified":
    case "down":
    case "unused": {
      const members = listMembers();
      const isBlocked = members.some(({ isWanted, verdict }) => isWanted && !isInService(verdict));
      // The members of a pool that cannot be updated only say that they are not in rotation yet.
      if (obstacle !== undefined && isBlocked && state !== "unverified")
        return { cause: obstacle, nodes: [] };
      if (undrained !== undefined) {
        // Drained members are not the cause, however many there are.
        const others = members.filter(
          ({ node, verdict }) => needsAttention(verdict) && !undrained.includes(node),
        );
        const departed = undrained.map((node) => ({ node, reason: undrainedCause }));
        return findCommonCause([...departed, ...others]);
      }
      const fallback =
        state === "unused"
          ? "no member has joined it and become ready"
          : "its members have left or failed";
      return findCommonCause(members) ?? { cause: emptyReason ?? fallback, nodes: [] };
    }
  }
}
