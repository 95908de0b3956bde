import { getMemberServiceState, type Member } from "../../base/cluster/member.ts";
import { shellQuoteIfNeeded } from "../../base/text/shell-words.ts";
import {
  describeDivertedFailure,
  divertedFailureRemedy,
  listDivertedFailures,
} from "../../observe/diverted-failures.ts";
import { type Finding, FindingCollector, formatNameList } from "../finding.ts";
import type { ConfiguredHandler } from "./handlers.ts";

/** Finds the changes that join and leave handlers miss if the agent has no `-handler-pool`. */
export function checkMemberEventCoverage(
  handlers: readonly ConfiguredHandler[],
  peers: readonly Member[],
): readonly Finding[] {
  const findings = new FindingCollector("handler", "member events of the handlers");
  // A handler for "*" does not count, because it is usually a logger.
  const isHandled = (event: string): boolean =>
    handlers.some(({ filters }) => filters.includes(event) || filters.includes(`retry:${event}`));
  const starting = peers.filter(
    ({ status, tags }) => status === "alive" && getMemberServiceState(tags) === "starting",
  );
  const selector = shellQuoteIfNeeded(`role=${starting[0]?.tags.get("role") ?? "web"}`);
  const usePool = `if the handlers manage a load balancer, start the agent with -handler-pool ${selector}`;
  if (isHandled("member-leave") && !isHandled("member-failed")) {
    findings.warn("a handler takes member-leave, but none takes member-failed", {
      cause: "a member that crashes does not leave, so the handler never runs for it",
      remedy: [usePool, "or change the handler's filter to member-leave,member-failed"],
    });
  }
  if (isHandled("member-join") && !isHandled("member-update") && starting.length > 0) {
    const names = formatNameList(starting, 8);
    findings.warn(`the member-join handler runs for members that are not ready: ${names}`, {
      cause: "a member joins before its application is ready, which it reports with member-update",
      remedy: usePool,
    });
  }
  return findings.all;
}

/**
 * Names the leave scripts of a handler pool that get no failures. Doctor cannot tell whether the other
 * script removes the server. The configuration's own warnings cover a script that also takes joins.
 */
export function checkDivertedFailures(handlers: readonly ConfiguredHandler[]): readonly Finding[] {
  const findings = new FindingCollector("handler", "removal of failed servers");
  for (const failure of listDivertedFailures(handlers).filter(({ takesJoins }) => !takesJoins))
    findings.skip(describeDivertedFailure(failure), { remedy: divertedFailureRemedy });
  return findings.all;
}
