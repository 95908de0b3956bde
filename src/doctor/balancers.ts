import { dirname } from "node:path";
import { formatDuration } from "../base/duration.js";
import { shellQuoteIfNeeded } from "../base/shell-words.js";
import type { BalancerConfig, LbConfig, PoolConfig } from "../lb/config/config.js";
import type { ClusterView } from "../lb/model.js";
import { buildRoster, type Candidate, PoolCandidates } from "../lb/policy/backends.js";
import type { StatusResponse } from "../lb/questions.js";
import { describeStaleness, isPidRunning } from "../lb/report/read-status.js";
import type { BalancerStatus, LbStatus } from "../lb/report/status.js";
import { findUnservedMembers } from "../lb/report/unserved.js";
import { matchesSelector } from "../lb/selector.js";
import { getPathKind } from "../system/paths.js";
import {
  type CheckName,
  type Details,
  Findings,
  type Found,
  nameList,
  operand,
  pathWord,
} from "./finding.js";
import { examineFolder, isReadableFile } from "./paths.js";
import { findProxyProgram } from "./programs.js";
import { examineProxy } from "./proxy.js";
import type { ServerDeps } from "./servers.js";
import { examineVirtualIp } from "./shared-address.js";

export interface BalancersQuestion {
  readonly config: LbConfig;
  /** PATH of the process that manages the balancers. */
  readonly path: string;
  /** Undefined if no agent was reachable. */
  readonly view: ClusterView | undefined;
  readonly deps: ServerDeps;
  readonly status: LbStatus | undefined;
  /** Balancer status as reported by the agent. Empty if there is no agent or it reports none. */
  readonly told: readonly StatusResponse[];
  /** Whether doctor has the same file system view and permissions as the agent. */
  readonly isOurs: boolean;
  /** Path of the agent's load balancer configuration file, if known. */
  readonly file: string | null | undefined;
}

/**
 * Checks that can give false results when doctor runs as a different user or in a different
 * container than the agent.
 */
const ofProxy: ReadonlySet<CheckName> = new Set([
  "proxy-program",
  "proxy-files",
  "proxy-config",
  "proxy-process",
  "reload",
]);

const startAgain = "start them again: docker start, docker-compose up -d, systemctl start";

/** Checks gossipd's built-in load balancers: their files, proxies, pools and status. */
export async function examineBalancers(question: BalancersQuestion): Promise<Found> {
  const { config, isOurs, path, status, view } = question;
  const findings = [...examineKeeper(question), ...examineVirtualIp(config, path, view, status)];
  for (const balancer of config.balancers) {
    const told = question.told.find((one) => one.balancer === balancer.name);
    const isServed = told?.ok === true && told.version !== null && told.version === told.applied;
    const seen = [
      ...examineFiles(balancer, config.stateDir),
      ...(await examineItsProxy(balancer, isServed, question)),
    ];
    const isBelieved = isServed && !isOurs;
    for (const one of seen) {
      findings.push(isBelieved && ofProxy.has(one.check) ? { ...one, result: "skipped" } : one);
    }
    for (const pool of balancer.pools)
      findings.push(...(await examinePool(balancer, pool, question)));
    const own = status?.balancers.find(({ name }) => name === balancer.name);
    if (own !== undefined) findings.push(...examineStatus(own));
    else if (told !== undefined) findings.push(...examineTold(told));
  }
  return findings;
}

/** Checks that an agent or `lb watch` process is managing the balancers. */
function examineKeeper({ config, file, status, told }: BalancersQuestion): Found {
  const findings = new Findings("balancer", "who keeps the load balancers");
  const lb = `-lb ${file ? pathWord(file) : "FILE"}`;
  const remedy = `gossipd agent ${lb}, or gossipd lb watch ${lb} beside another agent`;
  if (told.length > 0) return findings.ok("the agent does");
  if (status === undefined) {
    const cause = "no agent and no lb watch keeps these balancers, or another user does";
    return findings.warn(`nobody has written a status into ${config.stateDir}`, { cause, remedy });
  }
  const stale = describeStaleness(status, new Date(), isPidRunning);
  if (stale !== undefined) return findings.fail(`nobody does: ${stale}`, { remedy });
  const { keeper } = status;
  return findings.ok(keeper === null ? "a single pass did" : `process ${keeper.pid} does`);
}

function examineFiles({ file, name, template }: BalancerConfig, stateDir: string): Found {
  const findings = new Findings("proxy-files", `files of balancer ${name}`);
  if (template !== undefined) isReadableFile(template, findings.about(`template ${template}`));
  if (getPathKind(dirname(file)) !== "missing" || template !== undefined) {
    examineFolder(dirname(file), `where ${file} is to be written`, findings);
  }
  const parent = getPathKind(stateDir) === "missing" ? dirname(stateDir) : stateDir;
  examineFolder(parent, `for the state of the load balancer (state_dir ${stateDir})`, findings);
  return findings.orOk("are there, and may be written");
}

async function examineItsProxy(
  balancer: BalancerConfig,
  isServed: boolean,
  { deps, path }: BalancersQuestion,
): Promise<Found> {
  const { file, name, proxy, template } = balancer;
  if (proxy.kind !== "command") {
    const pools = template === undefined ? balancer.pools.map((pool) => pool.name) : [];
    const reload = "gossipd lb status says what is tried, and when";
    const emptyCause =
      "gossipd has written none into it: see what is said of its pools and of the members";
    return examineProxy({ ...balancer, proxy, path, isServed, pools, reload, emptyCause }, deps);
  }
  const findings = new Findings("proxy-program", `commands of balancer ${name}`);
  for (const [program] of [proxy.check ?? [], proxy.reload, proxy.confirm ?? []]) {
    if (program !== undefined) findProxyProgram(program, path, findings);
  }
  findings.orOk("are there");
  const config = findings.about(file, "proxy-config");
  if (isReadableFile(file, config)) config.ok("is there");
  return findings.all;
}

/** Checks that the pool has at least one ready server, and reports why members were rejected. */
async function examinePool(
  balancer: BalancerConfig,
  pool: PoolConfig,
  { deps, view }: BalancersQuestion,
): Promise<Found> {
  if (view === undefined) return [];
  const findings = new Findings("pool-members", `pool ${pool.name} of balancer ${balancer.name}`);
  const candidates = new PoolCandidates(pool, buildRoster(view));
  const found = [...candidates.byKey.values()];
  const ready = found.filter(({ requestedState }) => requestedState === "ready");
  for (const { node, reason } of candidates.refused.slice(0, 10)) {
    const remedy = candidates.portRejections.has(node)
      ? `on ${node}: gossipd tags -set ${pool.portTag}=PORT, or give the pool "port": PORT`
      : `on ${node}: correct its name, address or tags (gossipd members shows them)`;
    findings.fail(`member ${node} becomes no server: ${reason}`, { remedy });
  }
  if (found.length === 0) return explainNoMembers(pool, view, findings);
  const starting = found.filter(({ requestedState }) => requestedState === "starting");
  const told = await Promise.all(starting.map(({ node }) => deps.applications.tell(node)));
  if (ready.length === 0) {
    const states = found
      .map(({ node, requestedState }) => `${node} is ${requestedState}`)
      .join(", ");
    findings.fail(`no member of it is ready: ${states}`, notReady(found, told));
  }
  return [...told.flat(), ...findings.orOk(`${ready.length} members are ready`)];
}

/**
 * Returns the cause and remedy for a pool without ready members. `applicationFindings` come from
 * the members that are still starting.
 */
function notReady(found: readonly Candidate[], told: readonly Found[]): Details {
  const away = found.filter(
    ({ requestedState }) => requestedState === "draining" || requestedState === "maintenance",
  );
  if (away.length > 0) {
    return { remedy: away.slice(0, 5).map(({ node }) => `gossipd ready ${operand(node)}`) };
  }
  const starting = found.filter(({ requestedState }) => requestedState === "starting");
  if (starting.length > 0) {
    const cause = "their applications do not run, or have not passed their checks";
    if (told.flat().length > 0) {
      return { cause, remedy: "put right what is said of each, then it is ready by itself" };
    }
    return { cause, remedy: starting.slice(0, 5).map(({ node }) => `on ${node}: gossipd doctor`) };
  }
  return {
    cause: "they do not answer any more: their agents were killed, or their machines are gone",
    remedy: [startAgain, ...found.slice(0, 3).map(({ node }) => `gossipd why ${operand(node)}`)],
  };
}

function explainNoMembers(pool: PoolConfig, view: ClusterView, findings: Findings): Found {
  const { select } = pool;
  const gone = view.members.filter(
    (one) => one.status === "left" && matchesSelector(select, one.tags),
  );
  if (gone.length > 0) {
    return findings.fail(`all members of it have left: ${nameList(gone, 8)}`, {
      cause: "they were stopped on purpose: who is stopped leaves",
      remedy: startAgain,
    });
  }
  const term = select.terms.find(({ negated }) => !negated);
  const [value = "VALUE"] = term?.values ?? [];
  const tag = term === undefined ? "role=web" : shellQuoteIfNeeded(`${term.tag}=${value}`);
  return findings.fail(`no member matches "members": ${JSON.stringify(select.text)}`, {
    cause: tagsOf(view, pool),
    remedy: [
      `on each web server: gossipd tags -set ${tag}`,
      `or change "members" of the pool, and see: gossipd members`,
    ],
  });
}

function tagsOf({ members, self }: ClusterView, { includeSelf, select }: PoolConfig): string {
  const own = members.filter(({ name }) => name === self);
  const others = members.filter(({ name, status }) => name !== self && status === "alive");
  if (others.length === 0)
    return "the agent knows no other member that is alive: it has not joined, or nobody else has";
  const tag = select.terms[0]?.tag ?? "";
  const seen = others
    .slice(0, 8)
    .map(({ name, tags }) => `${name} has ${tag}=${tags.get(tag) ?? ""}`);
  const isSelf = own.some(({ tags }) => tags.has(tag)) && !includeSelf;
  return `${seen.join(", ")}${isSelf ? `; the balancer's own member counts only with "include_self": true` : ""}`;
}

/** Reports the agent's summary of a balancer whose status file cannot be read from here. */
export function examineTold({ balancer, ok, reason }: StatusResponse): Found {
  const findings = new Findings("balancer", `balancer ${balancer}`);
  if (ok) return findings.ok("the agent says that it is well");
  const remedy = "on the machine of the agent, as its user: gossipd lb status";
  return findings.fail(reason ?? "the agent says that it is not well", { remedy });
}

/** Reports the problems recorded in a balancer's status file. */
function examineStatus(status: BalancerStatus): Found {
  const { condition, dryRun, holds, last, name, reason } = status;
  const findings = new Findings("balancer", `balancer ${name}`);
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
  for (const { node, pool, reason: why, remedy } of findUnservedMembers(status.pools).slice(
    0,
    10,
  )) {
    findings.warn(`member ${node} gets no requests in pool ${pool}: ${why}`, { remedy });
  }
  for (const { node, until } of status.damped) {
    if (until === null) continue;
    const rest = Math.max(0, Math.ceil((Date.parse(until) - Date.now()) / 1_000)) * 1_000;
    const found = `holds ${node} out for another ${formatDuration(rest)}, since it came and went too often`;
    findings.warn(found, { remedy: `gossipd why ${operand(node)}` });
  }
  if (condition === "warming up") {
    const age = Math.round((Date.now() - Date.parse(status.since)) / 1_000);
    const found = `waits for a view of the cluster to stand still, since ${age} s`;
    const remedy = "gossipd join ADDRESS OF ANOTHER MEMBER";
    if (age < 30) findings.skip(found);
    else findings.fail(found, { cause: "its agent has joined nobody", remedy });
  }
  if (dryRun) findings.warn("only says what it would do", { remedy: 'remove "dry_run": true' });
  if (status.version !== null && status.applied !== status.version && condition === "in step") {
    findings.fail("has not been confirmed by the proxy", { remedy: "gossipd lb status" });
  }
  if (findings.all.length > 0) return findings.all;
  return findings.ok(`${condition}, version ${status.applied ?? "none"} is served`);
}
