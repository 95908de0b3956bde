import type { Member } from "../../base/cluster/member.js";
import { handlerBalancerName } from "../../base/cluster/pool-handlers.js";
import { formatTruncatedList } from "../../base/text/format-text.js";
import { addHandlerPool } from "../../lb/config/handler-pool-config.js";
import { toLbMember } from "../../lb/model/membership-view.js";
import { type BalancerStatus, listMembersWithoutPort } from "../../lb/report/status.js";
import type { AgentConnection } from "../cluster/agent-connection.js";
import {
  createHostRemediationStep,
  downgradeToWarning,
  type Finding,
  FindingCollector,
} from "../finding.js";
import type { ConfiguredHandler } from "../handlers/handlers.js";
import { checkMemberEventCoverage } from "../handlers/member-events.js";
import { checkUnselectedServices } from "../handlers/unselected-services.js";
import type { AgentConfigSummary } from "../options.js";
import { ApplicationProblemCache } from "../peer-client.js";
import { checkReportedBalancerStatus } from "./balancers.js";
import { checkPool } from "./pools.js";

/** Checks the handler pool or, if there is none, whether the handlers need one. */
export async function checkHandlerPool(
  { hasHandlerPool }: AgentConfigSummary,
  connection: AgentConnection | undefined,
  handlers: readonly ConfiguredHandler[],
): Promise<readonly Finding[]> {
  if (connection === undefined) return hasHandlerPool ? [] : checkMemberEventCoverage(handlers, []);
  const { members, peers, self, stats } = connection;
  const others = members.filter(({ name }) => name !== self);
  if (!stats.get("load_balancer")?.has("handler_pool"))
    return checkMemberEventCoverage(handlers, others);
  const reported = (await peers.queryBalancerStatus())
    .filter(({ balancer }) => balancer === handlerBalancerName)
    .flatMap(checkReportedBalancerStatus);
  return [...(await checkPoolMembers(connection, others, handlers)), ...reported];
}

/** Returns undefined if the agent has no handler pool. */
export async function readHandlerPoolStatus({
  agent,
  setup,
}: AgentConnection): Promise<BalancerStatus | undefined> {
  if (setup?.handlerPool === undefined) return undefined;
  const { status } = await agent.ask("lb-status", {});
  return status?.balancers.find(({ name }) => name === handlerBalancerName);
}

/**
 * Runs the checks of any other pool. They fail only if no server is in rotation although other members
 * are alive, because doctor is also used on a balancer that is started before its servers.
 */
async function checkPoolMembers(
  connection: AgentConnection,
  others: readonly Member[],
  handlers: readonly ConfiguredHandler[],
): Promise<readonly Finding[]> {
  const { members, peers, self, setup } = connection;
  if (setup?.handlerPool === undefined) return [];
  const [balancer] = addHandlerPool(undefined, setup.handlerPool, "").balancers;
  const [pool] = balancer?.pools ?? [];
  const status = await readHandlerPoolStatus(connection);
  if (pool === undefined || status === undefined || status.version === null) return [];
  const health = { isolated: false, awareness: 0 };
  const view = { self, members: members.map(toLbMember), health, joined: true };
  const applications = new ApplicationProblemCache(peers);
  const findings = await checkPool(status, pool, status, view, { applications });
  const hasPeers = others.some((member) => member.status === "alive");
  const hasServers = status.pools.some(({ servers }) =>
    servers.some(({ desired }) => desired?.admission === "ready"),
  );
  return [
    ...(hasPeers && !hasServers ? findings : findings.map(downgradeToWarning)),
    ...checkPortTags(status),
    ...checkUnselectedServices(pool.select, others, handlers, setup.folder),
  ];
}

/** Only warns, because a script can have a default port. */
function checkPortTags(status: BalancerStatus): readonly Finding[] {
  const names = listMembersWithoutPort(status);
  if (names.length === 0) return [];
  const findings = new FindingCollector("pool-members", "ports of the handler pool");
  return findings.warn(`no port tag on ${formatTruncatedList(names, 8)}`, {
    cause:
      "the pool cannot check the service's health, and requests fail unless the handlers supply the right port",
    remedy: createHostRemediationStep(
      "each of these members",
      "start the agent with -tag port=PORT",
    ),
  });
}
