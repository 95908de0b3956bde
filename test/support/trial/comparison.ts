import type { SimNodeConfig } from "../../../src/sim/engine/cluster-simulator.ts";
import { noGossipExtensions } from "../../../src/swim/config.ts";
import type { TrialPlan } from "./plan.ts";
import type { Revival } from "./revival-log.ts";
import { runTrial, type TrialOutcome } from "./trial.ts";

/** Disables every extension of SWIM and Serf that has an option. */
const withoutExtensions = {
  refusals: false,
  isolation: false,
  neighbourConnections: false,
  immediateEvents: false,
  verifyAddressChanges: false,
  verifyRejoins: false,
  requestsReconnect: false,
  watchPings: false,
  watchConnections: false,
  gossipExtensions: noGossipExtensions,
} satisfies SimNodeConfig;

/**
 * Number of runs without the extensions. Members choose their peers at random, so one history has
 * many outcomes, and the extensions are at fault only if none of these runs fares as badly.
 */
const baselineRuns = 20;

/** Something that went wrong with the extensions. */
interface Finding extends NonNullable<TrialOutcome["failure"]> {
  /** Whether a run without the extensions shows that the history alone can cause it. */
  isExcusedBy(baseline: TrialOutcome): boolean;
}

/** Runs a plan. If it has `comparesExtensions`, it also fails if the extensions made things worse. */
export function runPlan(plan: TrialPlan): TrialOutcome {
  const outcome = runTrial(plan);
  if (plan.comparesExtensions !== true || outcome.failure !== undefined) return outcome;
  const settings = { ...plan.settings, ...withoutExtensions };
  let findings = listFindings(outcome);
  for (let run = 0; run < baselineRuns && findings.length > 0; run += 1) {
    const baseline = runTrial({ ...plan, settings, seed: plan.seed + run });
    findings = findings.filter((finding) => !finding.isExcusedBy(baseline));
  }
  return { ...outcome, failure: findings[0] };
}

function listFindings({ neededOperator, revivals }: TrialOutcome): Finding[] {
  const findings = revivals.map(describeRevival);
  if (neededOperator) {
    findings.push({
      rule: "extensions do not prevent convergence",
      message: "the cluster stayed split until an operator joined its parts",
      isExcusedBy: (baseline) => baseline.neededOperator,
    });
  }
  return findings;
}

function describeRevival({ at, isStale, member, viewer }: Revival): Finding {
  const message = `${viewer} revived ${member} at ${(at / 1_000).toFixed(1)}s, while it was down`;
  if (isStale) return { rule: "stale claims revive no member", message, isExcusedBy: () => false };
  return {
    rule: "extensions revive no member",
    message,
    isExcusedBy: ({ revivals }) => revivals.some((revival) => revival.member === member),
  };
}
