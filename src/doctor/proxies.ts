import { basename, resolve } from "node:path";
import { formatHostPort, formatIp } from "../base/address.js";
import { countOccurrences } from "../base/collections.js";
import { catchOperatorError, tryOrUndefined } from "../base/errors.js";
import { balancerTag, getMemberState, type Member } from "../base/member.js";
import { parseFirstCommand, shellQuoteIfNeeded } from "../base/shell-words.js";
import type { LbConfig } from "../lb/config/config.js";
import { detectProxyKind, readLbConfig } from "../lb/config/config-file.js";
import { listConfigServers } from "../lb/haproxy/config-servers.js";
import { ParsedConfig } from "../lb/haproxy/parsed-config.js";
import { toLbMember } from "../lb/model.js";
import { readLbStatus, statusFilePath } from "../lb/report/read-status.js";
import type { AgentSetup } from "../observe/setup.js";
import { listProcessTreeListeners } from "../system/listening-sockets.js";
import { getPathKind } from "../system/paths.js";
import type { Environment } from "../system/process-group.js";
import { sharesRootDirectory } from "../system/processes.js";
import { readTextAnyEncoding } from "../system/read-text.js";
import type { AgentConnection } from "./agent-connection.js";
import { checkBalancers, checkReportedStatus } from "./balancers.js";
import {
  FindingCollector,
  type FindingDetails,
  type FindingList,
  formatNameList,
  quoteOperand,
  quotePath,
} from "./finding.js";
import type { ConfiguredHandler } from "./handlers.js";
import type { CheckTask, DoctorOptions } from "./options.js";
import { quoteBundledPath, readTextHead } from "./paths.js";
import { ApplicationProblemCache } from "./peer-client.js";
import type { CommandEnv } from "./programs.js";
import { checkProxy } from "./proxy.js";
import type { ServerDeps } from "./servers.js";

/** Inputs of the proxy checks. The working directory and PATH are those of the agent. */
interface ProxyTaskContext extends DoctorOptions, CommandEnv {
  readonly connection: AgentConnection | undefined;
  readonly handlers: readonly ConfiguredHandler[];
  /** The environment that handlers receive. */
  readonly handlerEnv: Environment;
}

/**
 * Creates the check tasks for the built-in balancers and for proxies that are managed by handlers
 * or by hand.
 */
export function* createProxyTasks(context: ProxyTaskContext): Generator<CheckTask> {
  const lbFile = context.connection?.setup?.lbFile ?? null;
  const deps = createServerDeps(context);
  const warnings = new FindingCollector("config", "configuration of the load balancer");
  const warn = (warning: string): void => void warnings.warn(warning.replace(/^Warning: /, ""));
  const lb =
    context.plan.lb ??
    (lbFile === null ? undefined : catchOperatorError(() => readLbConfig(lbFile, warn)));
  if (warnings.hasProblems) yield ["the load balancer's file", Promise.resolve(warnings.all)];
  if (lb !== undefined) yield ["the load balancer", checkLbConfig(lb, context, deps)];
  const balancers = lb instanceof Error ? undefined : lb?.balancers;
  for (const file of new Set([
    ...context.proxyConfigs,
    ...(lb ? [] : findHandlerConfigFiles(context)),
  ])) {
    if (balancers?.some((balancer) => balancer.file === file)) continue;
    yield [file, checkExternalProxy(file, context, deps, lb !== undefined)];
  }
}

async function checkLbConfig(
  config: LbConfig | Error,
  context: ProxyTaskContext,
  deps: ServerDeps,
): Promise<FindingList> {
  const { connection, path } = context;
  const { members = [], peers, self = "", setup } = connection ?? {};
  const hasBalancers = members.find(({ name }) => name === self)?.tags.has(balancerTag);
  const agentStatuses = hasBalancers && peers ? await peers.queryBalancerStatus() : [];
  if (config instanceof Error) {
    const findings = new FindingCollector("config", "configuration of the load balancer");
    if (agentStatuses.length === 0) return findings.fail(config.message);
    // The file may be unreadable only because the agent runs on another machine.
    findings.skip(`the agent has read it, which cannot be done here: ${config.message}`);
    return findings.addAll(agentStatuses.flatMap(checkReportedStatus));
  }
  const health = { isolated: false, awareness: 0 };
  const view = connection && { self, members: members.map(toLbMember), health, joined: true };
  const hasAgentAccess = setup === undefined || (await isAgentLocal(setup));
  const status = tryOrUndefined(() => readLbStatus(statusFilePath(config.stateDir)));
  return checkBalancers({
    config,
    path,
    view,
    deps,
    status,
    agentStatuses,
    hasAgentAccess,
    file: setup?.lbFile,
  });
}

/**
 * Whether the agent runs on this machine with the same root file system. The PID alone is not
 * enough, because a process in another container can have the same PID, so the process must also
 * listen on the agent's RPC port.
 */
async function isAgentLocal({ pid, rpc }: AgentSetup): Promise<boolean> {
  const [listeners, hasSameFiles] = await Promise.all([
    listProcessTreeListeners(pid),
    sharesRootDirectory(pid),
  ]);
  const listensOnRpcPort = listeners?.some(({ port }) => rpc.endsWith(`:${port}`));
  return listensOnRpcPort === true && hasSameFiles === true;
}

function createServerDeps({ connection, plan }: ProxyTaskContext): ServerDeps {
  const { members = [], peers, setup } = connection ?? {};
  const ports = [setup?.bound, setup?.rpc].map((address = "") =>
    Number(/:(\d+)$/.exec(address)?.[1]),
  );
  const agentPorts = [7_946, 7_373, plan.gossip?.port ?? 0, plan.rpc?.port ?? 0, ...ports];
  const ownPorts = new Set([...agentPorts, ...members.map(({ address }) => address.port)]);
  return {
    members,
    peers,
    applications: new ApplicationProblemCache(peers),
    reservedPorts: ownPorts,
  };
}

/**
 * Returns the proxy config files that the bundled handlers manage or that other handler scripts
 * mention.
 */
function findHandlerConfigFiles({
  handlerEnv,
  cwd,
  handlers,
}: ProxyTaskContext): readonly string[] {
  return handlers.flatMap(({ script }) => {
    const files = parseFirstCommand(script).words.map((word) => resolve(cwd, word));
    const names = files.map((file) => basename(file));
    if (names.includes("haproxy.sh")) return [handlerEnv.HAPROXY_CFG || "/etc/haproxy/haproxy.cfg"];
    if (names.includes("nginx.sh")) return [handlerEnv.NGINX_CFG || "/etc/nginx/nginx.conf"];
    const isFile = (path: string): boolean => getPathKind(path) === "file";
    const sources = [script, ...files.filter(isFile).map(readTextHead)];
    return sources.flatMap((text) => text.match(configPathPattern) ?? []).filter(isFile);
  });
}

/** Matches the path of an HAProxy or nginx config file in a script. */
const configPathPattern = /\/[\w./-]*(?:haproxy|nginx)[\w./-]*\.(?:cfg|conf)\b/g;

/** Checks a proxy whose config file is managed by a handler or by hand. */
async function checkExternalProxy(
  file: string,
  context: ProxyTaskContext,
  deps: ServerDeps,
  hasLb: boolean,
): Promise<FindingList> {
  const { connection, handlerEnv, handlers, path } = context;
  const kind = detectProxyKind(file) === "nginx" ? "nginx" : "haproxy";
  const findings = new FindingCollector("handler", `who keeps ${file}`);
  const isMembershipFilter = (filter: string): boolean => /^(\*|member-|state|retry)/.test(filter);
  const handler = handlers.find(({ filters }) => filters.some(isMembershipFilter))?.script;
  if (connection !== undefined && !hasLb && handler === undefined) {
    const summary =
      "the agent has neither a handler of member events nor a load balancer: nobody writes servers into it";
    const remedy = `start it with: -event-handler '*=${quoteBundledPath(`handlers/${kind}.sh`)}', or better with: -lb FILE`;
    findings.fail(summary, { remedy });
  }
  const emptyCause =
    handler === undefined
      ? "nobody has written any into it"
      : `the handler has written none: ${handler}`;
  const masterSocket = handlerEnv.HAPROXY_MASTER_SOCKET;
  const pidFile = kind === "nginx" ? handlerEnv.NGINX_PID_FILE : handlerEnv.HAPROXY_PID_FILE;
  const proxy = { kind, binary: kind, masterSocket, pidFile } as const;
  const reload = formatReloadRemedy(masterSocket, pidFile);
  const proxyContext = {
    file,
    proxy,
    path,
    checkTimeout: 10_000,
    pools: [],
    reloadRemedy: reload,
    emptyCause,
  };
  findings.addAll(await checkProxy(proxyContext, deps));
  return findings.addAll(
    kind === "haproxy" ? await checkListedMembers(file, context, handler) : [],
  );
}

function formatReloadRemedy(masterSocket: string | undefined, pidFile: string | undefined): string {
  if (masterSocket !== undefined) return `echo reload | socat - ${quotePath(masterSocket)}`;
  return `kill -USR2 $(cat ${quotePath(pidFile ?? "/run/haproxy.pid")})   (or: systemctl reload haproxy)`;
}

/** Checks that a handler-managed HAProxy config lists the alive members. nginx is not supported. */
async function checkListedMembers(
  file: string,
  context: ProxyTaskContext,
  handler?: string,
): Promise<FindingList> {
  const { connection, handlerEnv } = context;
  const findings = new FindingCollector("pool-members", `members in ${file}`);
  if (connection === undefined) return [];
  const text = await readTextAnyEncoding(file).catch(() => undefined);
  if (text === undefined) return [];
  const listed = new Set(listConfigServers(new ParsedConfig(text)).map(({ ip }) => ip));
  const isListed = ({ address }: Member): boolean => listed.has(formatIp(address.ip));
  const peers = connection.members.filter(({ name }) => name !== connection.self);
  const alive = peers.filter(({ status }) => status === "alive");
  const inFile = peers.filter(isListed);
  const role = handlerEnv.BACKEND_ROLE ?? findMostCommonRole(inFile) ?? "web";
  const expected = alive.filter(({ tags }) => tags.get("role") === role);
  const missing = expected.filter(
    (member) => !isListed(member) && getMemberState(member.tags) === "ready",
  );
  if (missing.length > 0) {
    const summary = `alive with role=${role}, but not in the file: ${formatNameList(missing, 8)}`;
    findings.fail(summary, explainUnlisted(context, handler));
  }
  if (expected.length === 0) {
    const roleTags = new Set(alive.map(({ tags }) => `role=${tags.get("role") ?? ""}`));
    const roles = [...roleTags].join(", ");
    findings.fail(`no member that is alive has the tag role=${role}`, {
      cause: roles === "" ? "the agent knows no other member that is alive" : `they have: ${roles}`,
      remedy: `on each web server: gossipd tags -set role=${shellQuoteIfNeeded(role)}`,
    });
  }
  const stale = inFile.filter(({ status }) => status === "failed" || status === "left");
  if (stale.length > 0) {
    const names = stale.slice(0, 8).map(({ name, status }) => `${name} (${status})`);
    findings.warn(`in the file, but not alive: ${names.join(", ")}`, {
      remedy: handler === undefined ? [] : "gossipd handlers log shows why they were not taken out",
    });
  }
  return findings.okIfNoProblems(`all ${expected.length} with role=${role} are in it`);
}

function explainUnlisted(context: ProxyTaskContext, handler: string | undefined): FindingDetails {
  if (handler === undefined) {
    const remedy = `start the agent with: -event-handler '*=${quoteBundledPath("handlers/haproxy.sh")}'`;
    return { cause: "the agent has no event handler that would write them", remedy };
  }
  const { host, port } = context.target;
  // Serf agents do not support `handlers rerun`.
  const rerun = context.connection?.handlerStates
    ? `run it again: gossipd handlers rerun ${quoteOperand(handler)}`
    : `by hand: SERF_EVENT=member-join SERF_RPC_ADDR=${formatHostPort(host, port)} sh -c ${quoteOperand(handler)}`;
  const remedy = ["gossipd handlers, and gossipd handlers log, show its runs", rerun];
  return { cause: "the handler was not run for them, failed, or writes another file", remedy };
}

function findMostCommonRole(members: readonly Member[]): string | undefined {
  const counts = countOccurrences(members.flatMap(({ tags }) => tags.get("role") ?? []));
  return [...counts].sort(([, a], [, b]) => b - a)[0]?.[0];
}
