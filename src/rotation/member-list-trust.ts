import { OperatorError } from "../base/errors.ts";
import type { BalancerConfig } from "./config/config.ts";
import { listPoolSettings } from "./config/service-pools.ts";
import type { LbMember, MembershipView } from "./model/membership-view.ts";
import { matchesSelector } from "./model/selector.ts";

/** What an agent reports about its cluster. A Serf agent reports only `self` and `members`. */
export type AgentReport = Pick<MembershipView, "self" | "members"> &
  Partial<Pick<MembershipView, "health" | "joined" | "hasRestarted">>;

/** Why a member list may lack servers that are still running. */
export type MemberListProblem = "not-joined" | "no-peers" | "peers-unreachable";

export const memberListProblemDescriptions: Record<MemberListProblem, string> = {
  "not-joined": "agent has not joined its cluster yet",
  "no-peers": "agent has no peers",
  "peers-unreachable": "agent cannot reach any other member",
};

/** Thrown by a one-shot sync that refuses to act on a member list. */
export class UntrustedMemberListError extends OperatorError {
  readonly problem: MemberListProblem;

  constructor(problem: MemberListProblem) {
    super(
      `The ${memberListProblemDescriptions[problem]}, so its member list may be incomplete and the proxies keep their current servers. Try again when "gossipd members" shows the other members as alive.`,
    );
    this.problem = problem;
  }
}

/**
 * Returns why the balancers must not act on a member list, or undefined if they may.
 *
 * `wasTrusted` is true if the balancers acted on the previous list, in this process or in an
 * earlier one with the same state directory. They then know which servers to hold during an
 * isolation. Otherwise they would take every failure at face value.
 */
export function findMemberListProblem(
  report: AgentReport,
  balancers: readonly Pick<BalancerConfig, "pools" | "services">[],
  wasTrusted: boolean,
): MemberListProblem | undefined {
  if (report.joined === false) return "not-joined";
  // A member that is a server of its own balancer is a complete cluster.
  const local = report.members.find(({ name }) => name === report.self);
  const pools = balancers.flatMap(listPoolSettings).filter(({ includeSelf }) => includeSelf);
  if (local && pools.some(({ select }) => matchesSelector(select, local.tags))) return undefined;
  // Even an agent without seeds is not complete on its own, because others may join it later.
  const peers = listPeers(report);
  if (peers.length === 0) return "no-peers";
  const isCutOff = !peers.some(isReachable) && peers.some(({ status }) => status === "failed");
  return isCutOff && !wasTrusted ? "peers-unreachable" : undefined;
}

/** Returns the agent's health. A Serf agent counts as isolated if all of its peers are gone. */
export function getAgentHealth(report: AgentReport): MembershipView["health"] {
  if (report.health !== undefined) return report.health;
  const peers = listPeers(report);
  return { isolated: peers.length > 0 && !peers.some(isReachable), awareness: 0 };
}

export function listPeers({ members, self }: AgentReport): readonly LbMember[] {
  return members.filter(({ name }) => name !== self);
}

function isReachable({ status }: LbMember): boolean {
  return status === "alive" || status === "leaving";
}
