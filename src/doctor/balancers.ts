import { dirname } from "node:path";
import { formatDuration } from "../base/duration.js";
import { shellQuoteIfNeeded } from "../base/shell-words.js";
import type { BalancerConfig, LbConfig, PoolConfig } from "../lb/config/config.js";
import type { ClusterView } from "../lb/model.js";
import { buildRoster, type Candidate, PoolCandidates } from "../lb/policy/candidates.js";
import type { StatusResponse } from "../lb/queries.js";
import { describeStaleness, isPidRunning } from "../lb/report/read-status.js";
import type { BalancerStatus, LbStatus } from "../lb/report/status.js";
import { findUnservedMembers } from "../lb/report/unserved.js";
import { matchesSelector } from "../lb/selector.js";
import { getPathKind } from "../system/paths.js";
import {
  type CheckName,
  FindingCollector,
  type FindingDetails,
  type FindingList,
  formatNameList,
  quoteOperand,
  quotePath,
} from "./finding.js";
import { checkReadableFile, checkWritableDirectory } from "./paths.js";
import { findProxyProgram } from "./programs.js";
import { checkProxy } from "./proxy.js";
import type { ServerDeps } from "./servers.js";
import { checkVirtualIp } from "./virtual-ip.js";

export interface BalancerCheckContext {
  readonly config: LbConfig;
  /** PATH of the process that manages the balancers. */
  readonly path: string;
  /** Undefined if no agent was reachable. */
  readonly view: ClusterView | undefined;
  readonly deps: ServerDeps;
  readonly status: LbStatus | undefined;
  /** Balancer status as reported by the agent. Empty if there is no agent or it reports none. */
  readonly agentStatuses: readonly StatusResponse[];
  /** Whether doctor has the same file system view and permissions as the agent. */
  readonly hasAgentAccess: boolean;
  /** Path of the agent's load balancer configuration file, if known. */
  readonly file: string | null | undefined;
}

/**
 * Checks that can give false results when doctor runs as a different user or in a different
 * container than the agent.
 */
const accessDependentChecks: ReadonlySet<CheckName> = new Set([
  "proxy-program",
  "proxy-files",
  "proxy-config",
  "proxy-process",
  "reload",
]);

const restartRemedy = "start them again: docker start, docker-compose up -d, systemctl start";

/** Checks gossipd's built-in load balancers: their files, proxies, pools and status. */
export async function checkBalancers(context: BalancerCheckContext): Promise<FindingList> {
  const { config, hasAgentAccess, path, status, view } = context;
  const findings = [...checkManager(context), ...checkVirtualIp(config, path, view, status)];
  for (const balancer of config.balancers) {
    const agentStatus = context.agentStatuses.find((entry) => entry.balancer === balancer.name);
    const isServed =
      agentStatus?.ok === true &&
      agentStatus.version !== null &&
      agentStatus.version === agentStatus.applied;
    const localFindings = [
      ...checkBalancerFiles(balancer, config.stateDir),
      ...(await checkBalancerProxy(balancer, isServed, context)),
    ];
    const trustAgent = isServed && !hasAgentAccess;
    for (const finding of localFindings) {
      findings.push(
        trustAgent && accessDependentChecks.has(finding.check)
          ? { ...finding, result: "skipped" }
          : finding,
      );
    }
    for (const pool of balancer.pools) findings.push(...(await checkPool(balancer, pool, context)));
    const balancerStatus = status?.balancers.find(({ name }) => name === balancer.name);
    if (balancerStatus !== undefined) findings.push(...checkBalancerStatus(balancerStatus));
    else if (agentStatus !== undefined) findings.push(...checkReportedStatus(agentStatus));
  }
  return findings;
}

/** Checks that an agent or `lb watch` process is managing the balancers. */
function checkManager({ config, file, status, agentStatuses }: BalancerCheckContext): FindingList {
  const findings = new FindingCollector("balancer", "who keeps the load balancers");
  const lb = `-lb ${file ? quotePath(file) : "FILE"}`;
  const remedy = `gossipd agent ${lb}, or gossipd lb watch ${lb} beside another agent`;
  if (agentStatuses.length > 0) return findings.ok("the agent does");
  if (status === undefined) {
    const cause = "no agent and no lb watch keeps these balancers, or another user does";
    return findings.warn(`nobody has written a status into ${config.stateDir}`, { cause, remedy });
  }
  const stale = describeStaleness(status, new Date(), isPidRunning);
  if (stale !== undefined) return findings.fail(`nobody does: ${stale}`, { remedy });
  const { keeper } = status;
  return findings.ok(keeper === null ? "a single pass did" : `process ${keeper.pid} does`);
}

function checkBalancerFiles(
  { file, name, template }: BalancerConfig,
  stateDir: string,
): FindingList {
  const findings = new FindingCollector("proxy-files", `files of balancer ${name}`);
  if (template !== undefined)
    checkReadableFile(template, findings.forSubject(`template ${template}`));
  if (getPathKind(dirname(file)) !== "missing" || template !== undefined) {
    checkWritableDirectory(dirname(file), `where ${file} is to be written`, findings);
  }
  const parent = getPathKind(stateDir) === "missing" ? dirname(stateDir) : stateDir;
  checkWritableDirectory(
    parent,
    `for the state of the load balancer (state_dir ${stateDir})`,
    findings,
  );
  return findings.okIfNoProblems("are there, and may be written");
}

async function checkBalancerProxy(
  balancer: BalancerConfig,
  isServed: boolean,
  { deps, path }: BalancerCheckContext,
): Promise<FindingList> {
  const { file, name, proxy, template } = balancer;
  if (proxy.kind !== "command") {
    const pools = template === undefined ? balancer.pools.map((pool) => pool.name) : [];
    const reload = "gossipd lb status says what is tried, and when";
    const emptyCause =
      "gossipd has written none into it: see what is said of its pools and of the members";
    return checkProxy(
      { ...balancer, proxy, path, isInSync: isServed, pools, reloadRemedy: reload, emptyCause },
      deps,
    );
  }
  const findings = new FindingCollector("proxy-program", `commands of balancer ${name}`);
  for (const [program] of [proxy.check ?? [], proxy.reload, proxy.confirm ?? []]) {
    if (program !== undefined) findProxyProgram(program, path, findings);
  }
  findings.okIfNoProblems("are there");
  const config = findings.forSubject(file, "proxy-config");
  if (checkReadableFile(file, config)) config.ok("is there");
  return findings.all;
}

/** Checks that the pool has at least one ready server, and reports why members were rejected. */
async function checkPool(
  balancer: BalancerConfig,
  pool: PoolConfig,
  { deps, view }: BalancerCheckContext,
): Promise<FindingList> {
  if (view === undefined) return [];
  const findings = new FindingCollector(
    "pool-members",
    `pool ${pool.name} of balancer ${balancer.name}`,
  );
  const candidates = new PoolCandidates(pool, buildRoster(view));
  const poolMembers = [...candidates.byKey.values()];
  const ready = poolMembers.filter(({ requestedState }) => requestedState === "ready");
  for (const { node, reason } of candidates.refused.slice(0, 10)) {
    const remedy = candidates.portRejections.has(node)
      ? `on ${node}: gossipd tags -set ${pool.portTag}=PORT, or give the pool "port": PORT`
      : `on ${node}: correct its name, address or tags (gossipd members shows them)`;
    findings.fail(`member ${node} becomes no server: ${reason}`, { remedy });
  }
  if (poolMembers.length === 0) return explainNoMembers(pool, view, findings);
  const starting = poolMembers.filter(({ requestedState }) => requestedState === "starting");
  const applicationFindings = await Promise.all(
    starting.map(({ node }) => deps.applications.reportOnce(node)),
  );
  if (ready.length === 0) {
    const states = poolMembers
      .map(({ node, requestedState }) => `${node} is ${requestedState}`)
      .join(", ");
    findings.fail(
      `no member of it is ready: ${states}`,
      explainNotReady(poolMembers, applicationFindings),
    );
  }
  return [
    ...applicationFindings.flat(),
    ...findings.okIfNoProblems(`${ready.length} members are ready`),
  ];
}

/**
 * Returns the cause and remedy for a pool without ready members. `applicationFindings` come from
 * the members that are still starting.
 */
function explainNotReady(
  candidates: readonly Candidate[],
  applicationFindings: readonly FindingList[],
): FindingDetails {
  const outOfRotation = candidates.filter(
    ({ requestedState }) => requestedState === "draining" || requestedState === "maintenance",
  );
  if (outOfRotation.length > 0) {
    return {
      remedy: outOfRotation.slice(0, 5).map(({ node }) => `gossipd ready ${quoteOperand(node)}`),
    };
  }
  const starting = candidates.filter(({ requestedState }) => requestedState === "starting");
  if (starting.length > 0) {
    const cause = "their applications do not run, or have not passed their checks";
    if (applicationFindings.flat().length > 0) {
      return { cause, remedy: "put right what is said of each, then it is ready by itself" };
    }
    return { cause, remedy: starting.slice(0, 5).map(({ node }) => `on ${node}: gossipd doctor`) };
  }
  return {
    cause: "they do not answer any more: their agents were killed, or their machines are gone",
    remedy: [
      restartRemedy,
      ...candidates.slice(0, 3).map(({ node }) => `gossipd why ${quoteOperand(node)}`),
    ],
  };
}

function explainNoMembers(
  pool: PoolConfig,
  view: ClusterView,
  findings: FindingCollector,
): FindingList {
  const { select } = pool;
  const leftMembers = view.members.filter(
    (member) => member.status === "left" && matchesSelector(select, member.tags),
  );
  if (leftMembers.length > 0) {
    return findings.fail(`all members of it have left: ${formatNameList(leftMembers, 8)}`, {
      cause: "they were stopped on purpose: who is stopped leaves",
      remedy: restartRemedy,
    });
  }
  const term = select.terms.find(({ negated }) => !negated);
  const [value = "VALUE"] = term?.values ?? [];
  const tag = term === undefined ? "role=web" : shellQuoteIfNeeded(`${term.tag}=${value}`);
  return findings.fail(`no member matches "members": ${JSON.stringify(select.text)}`, {
    cause: describeMemberTags(view, pool),
    remedy: [
      `on each web server: gossipd tags -set ${tag}`,
      `or change "members" of the pool, and see: gossipd members`,
    ],
  });
}

function describeMemberTags(
  { members, self }: ClusterView,
  { includeSelf, select }: PoolConfig,
): string {
  const localMembers = members.filter(({ name }) => name === self);
  const alivePeers = members.filter(({ name, status }) => name !== self && status === "alive");
  if (alivePeers.length === 0)
    return "the agent knows no other member that is alive: it has not joined, or nobody else has";
  const tag = select.terms[0]?.tag ?? "";
  const descriptions = alivePeers
    .slice(0, 8)
    .map(({ name, tags }) => `${name} has ${tag}=${tags.get(tag) ?? ""}`);
  const isSelfExcluded = localMembers.some(({ tags }) => tags.has(tag)) && !includeSelf;
  return `${descriptions.join(", ")}${isSelfExcluded ? `; the balancer's own member counts only with "include_self": true` : ""}`;
}

/** Reports the agent's summary of a balancer whose status file cannot be read from here. */
export function checkReportedStatus({ balancer, ok, reason }: StatusResponse): FindingList {
  const findings = new FindingCollector("balancer", `balancer ${balancer}`);
  if (ok) return findings.ok("the agent says that it is well");
  const remedy = "on the machine of the agent, as its user: gossipd lb status";
  return findings.fail(reason ?? "the agent says that it is not well", { remedy });
}

/** Reports the problems recorded in a balancer's status file. */
function checkBalancerStatus(status: BalancerStatus): FindingList {
  const { condition, dryRun, holds, last, name, reason } = status;
  const findings = new FindingCollector("balancer", `balancer ${name}`);
  if (condition === "failed" || reason !== null) {
    findings.fail(`${condition}: ${reason ?? last?.error ?? "it does not say why"}`, {
      cause: "the last good configuration is still served",
      remedy: "it is tried again by itself once that is put right; see: gossipd lb status",
    });
  }
  if (condition === "paused") {
    findings.fail("is paused: it changes nothing", {
      remedy: `gossipd lb resume -balancer ${shellQuoteIfNeeded(name)}`,
    });
  }
  for (const hold of holds) {
    if (hold.kind === "takeover") {
      const remedy = "see whether the tags of its servers match: gossipd members";
      findings.warn(`leaves pool ${hold.pool} as it is: ${hold.reason}`, { remedy });
    } else {
      const nodes = hold.nodes.slice(0, 5).join(", ");
      const remedy = `if they are really gone: gossipd lb accept -balancer ${shellQuoteIfNeeded(name)}`;
      findings.warn(`holds ${nodes} in pool ${hold.pool}: ${hold.reason}`, { remedy });
    }
  }
  for (const { node, pool, reason: detail, remedy } of findUnservedMembers(status.pools).slice(
    0,
    10,
  )) {
    findings.warn(`member ${node} gets no requests in pool ${pool}: ${detail}`, { remedy });
  }
  for (const { node, until } of status.damped) {
    if (until === null) continue;
    const remaining = Math.max(0, Math.ceil((Date.parse(until) - Date.now()) / 1_000)) * 1_000;
    const summary = `holds ${node} out for another ${formatDuration(remaining)}, since it came and went too often`;
    findings.warn(summary, { remedy: `gossipd why ${quoteOperand(node)}` });
  }
  if (condition === "warming up") {
    const age = Math.round((Date.now() - Date.parse(status.since)) / 1_000);
    const summary = `waits for a view of the cluster to stand still, since ${age} s`;
    const remedy = "gossipd join ADDRESS OF ANOTHER MEMBER";
    if (age < 30) findings.skip(summary);
    else findings.fail(summary, { cause: "its agent has joined nobody", remedy });
  }
  if (dryRun) findings.warn("only says what it would do", { remedy: 'remove "dry_run": true' });
  if (status.version !== null && status.applied !== status.version && condition === "in step") {
    findings.fail("has not been confirmed by the proxy", { remedy: "gossipd lb status" });
  }
  if (findings.all.length > 0) return findings.all;
  return findings.ok(`${condition}, version ${status.applied ?? "none"} is served`);
}
