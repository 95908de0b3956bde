import { formatTruncatedList } from "../../base/text/format-text.ts";
import type { AgentDiagnosticInfo } from "../../observe/agent-setup.ts";
import { type Finding, FindingCollector } from "../finding.ts";

/** Reports the public hosts that have tried to gossip with an agent that has no enforced key. */
export function checkRefusedSources(
  setup: Pick<AgentDiagnosticInfo, "refusedSources"> | undefined,
): readonly Finding[] {
  const sources = setup?.refusedSources ?? [];
  if (sources.length === 0) return [];
  return new FindingCollector("members", "public addresses").warn(
    `the agent has refused gossip from ${formatTruncatedList(sources, 5)}`,
    {
      cause: "without an enforced encryption key, it admits only private and trusted networks",
      remedy: [
        "if these hosts belong to the cluster, give every member the same encryption key (gossipd keygen), or add their addresses to trusted_networks",
        "otherwise, close the gossip port to them in a firewall",
      ],
    },
  );
}
