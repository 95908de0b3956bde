import { basename } from "node:path";
import { formatHostPort, formatIp } from "../../base/cluster/address.js";
import { balancerTagName, getMemberServiceState, type Member } from "../../base/cluster/member.js";
import { countOccurrences } from "../../base/collections.js";
import { catchOperatorError, runIgnoringOperatorError } from "../../base/errors.js";
import { parseFirstShellCommand, shellQuoteIfNeeded } from "../../base/text/shell-words.js";
import type { LbConfig } from "../../lb/config/config.js";
import { detectProxyKind, readLbConfig } from "../../lb/config/config-file.js";
import { toLbMember } from "../../lb/model/membership-view.js";
import { getStatusFilePath, readLbStatus } from "../../lb/report/read-status.js";
import type { AgentDiagnosticInfo } from "../../observe/agent-setup.js";
import { listProcessTreeListeners } from "../../system/listening-sockets.js";
import { sharesRootDirectory } from "../../system/namespaces.js";
import { getPathKind } from "../../system/paths.js";
import type { Environment } from "../../system/process-group.js";
import { parseSocketTable, readSocketTable, tcpStates } from "../../system/socket-table.js";
import { isTrustedUser } from "../../system/trust.js";
import type { AgentConnection } from "../cluster/agent-connection.js";
import type { Finding } from "../finding.js";
import {
  createHostRemediationStep,
  FindingCollector,
  type FindingDetails,
  formatNameList,
  quotePath,
  quotePositionalArgument,
} from "../finding.js";
import { type ConfiguredHandler, readHandlerSources } from "../handlers/handlers.js";
import { quoteBundledFilePath } from "../host/paths.js";
import type { ExecutionEnvironment } from "../host/programs.js";
import type { DoctorCheckGroup, DoctorOptions } from "../options.js";
import { ApplicationProblemCache } from "../peer-client.js";
import { checkBalancers, checkReportedBalancerStatus } from "./balancers.js";
import { type ConfigSource, listConfigSources } from "./config-sources.js";
import { readHandlerPoolStatus } from "./handler-pool.js";
import type { ProxyCheckContext } from "./proxy-inspection.js";
import { checkProxy } from "./proxy-setup.js";
import type { ServerCheckDeps } from "./server-reachability.js";

/** Inputs of the proxy checks. The working directory and PATH are those of the agent. */
interface ProxyTaskContext extends DoctorOptions, ExecutionEnvironment {
  readonly connection: AgentConnection | undefined;
  readonly handlers: readonly ConfiguredHandler[];
  /** The environment that handlers receive. */
  readonly handlerEnv: Environment;
}

/**
 * Creates the check tasks for the built-in balancers and for proxies that are managed by handlers
 * or by hand.
 */
export function* createProxyCheckGroups(context: ProxyTaskContext): Generator<DoctorCheckGroup> {
  const lbFile = context.connection?.setup?.lbFile ?? null;
  const deps = createServerDeps(context);
  const warnings = new FindingCollector("config", "load balancer configuration");
  const warn = (warning: string): void => void warnings.warn(warning.replace(/^Warning: /, ""));
  const lb =
    context.agentConfig.lb ??
    (lbFile === null ? undefined : catchOperatorError(() => readLbConfig(lbFile, warn)));
  if (warnings.hasProblems) yield ["load balancer configuration", warnings.all];
  if (lb !== undefined) yield ["load balancer", checkLbConfig(lb, context, deps)];
  const balancers = lb instanceof Error ? undefined : lb?.balancers;
  for (const file of new Set([
    ...context.proxyConfigs,
    ...(lb ? [] : findHandlerConfigFiles(context)),
  ])) {
    const check = async (): Promise<readonly Finding[]> => {
      const sources = await listConfigSources(file, balancers?.map((it) => it.file) ?? []);
      const results = sources.map((it) =>
        checkExternalProxy(it, file, context, deps, lb !== undefined),
      );
      return (await Promise.all(results)).flat();
    };
    yield [file, check()];
  }
}

async function checkLbConfig(
  config: LbConfig | Error,
  context: ProxyTaskContext,
  deps: ServerCheckDeps,
): Promise<readonly Finding[]> {
  const { connection, path } = context;
  const { members = [], peers, self = "", setup } = connection ?? {};
  const hasBalancers = members.find(({ name }) => name === self)?.tags.has(balancerTagName);
  const agentStatuses = hasBalancers && peers ? await peers.queryBalancerStatus() : [];
  if (config instanceof Error) {
    const findings = new FindingCollector("config", "load balancer configuration");
    if (agentStatuses.length === 0) return findings.fail(config.message);
    // The agent has loaded this file, so skip the check instead of failing it. The file may be
    // unreadable here only because the agent runs on another machine.
    findings.skip(`loaded by the agent, but not readable by gossipd doctor: ${config.message}`);
    return findings.addAll(agentStatuses.flatMap(checkReportedBalancerStatus));
  }
  const health = { isolated: false, awareness: 0 };
  const view = connection && { self, members: members.map(toLbMember), health, joined: true };
  const hasAgentAccess = setup === undefined || (await isAgentLocal(setup));
  const status = runIgnoringOperatorError(() => readLbStatus(getStatusFilePath(config.stateDir)));
  const sources = context.agentConfig.lb === undefined && setup?.lbFile ? [setup.lbFile] : [];
  return checkBalancers({
    config,
    path,
    untrustedSources: (await isAgentTrusted(context)) ? undefined : sources,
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
async function isAgentLocal({ pid, rpc }: AgentDiagnosticInfo): Promise<boolean> {
  const [listeners, hasSameFiles] = await Promise.all([
    listProcessTreeListeners(pid),
    sharesRootDirectory(pid),
  ]);
  const listensOnRpcPort = listeners?.some(({ port }) => rpc.endsWith(`:${port}`));
  return listensOnRpcPort === true && hasSameFiles === true;
}

/**
 * Whether doctor may run what the agent names. Any user can listen on the RPC port and claim to be
 * the agent, so the kernel is asked who owns that port.
 */
async function isAgentTrusted({ connection, target }: ProxyTaskContext): Promise<boolean> {
  if (connection === undefined) return true;
  const listeners = parseSocketTable((await readSocketTable("self")) ?? "", [
    tcpStates.listen,
  ]).filter(({ local }) => local.port === target.port);
  const isOnThisHost =
    /^(localhost|127\.[\d.]+|::1)$/.test(target.host) ||
    listeners.some(({ local }) => local.ip === target.host);
  const isOwnedByTrusted = listeners.length > 0 && listeners.every(({ uid }) => isTrustedUser(uid));
  // The port may be forwarded to a container.
  return (
    isOnThisHost &&
    isOwnedByTrusted &&
    (!connection.setup || (await isAgentLocal(connection.setup)))
  );
}

function createServerDeps({ connection, agentConfig }: ProxyTaskContext): ServerCheckDeps {
  const { members = [], peers, setup } = connection ?? {};
  const ports = [setup?.bound, setup?.rpc].map((address = "") =>
    Number(/:(\d+)$/.exec(address)?.[1]),
  );
  const agentPorts = [
    7_946,
    7_373,
    agentConfig.gossip?.port ?? 0,
    agentConfig.rpc?.port ?? 0,
    ...ports,
  ];
  const reservedPorts = new Set([...agentPorts, ...members.map(({ address }) => address.port)]);
  return { members, peers, applications: new ApplicationProblemCache(peers), reservedPorts };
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
    const names = parseFirstShellCommand(script).words.map((word) => basename(word));
    if (names.includes("haproxy.sh")) return [handlerEnv.HAPROXY_CFG || "/etc/haproxy/haproxy.cfg"];
    if (names.includes("nginx.sh")) return [handlerEnv.NGINX_CFG || "/etc/nginx/nginx.conf"];
    const isFile = (path: string): boolean => getPathKind(path) === "file";
    const sources = readHandlerSources(script, cwd);
    return sources.flatMap((text) => text.match(configPathPattern) ?? []).filter(isFile);
  });
}

/** Matches the path of an HAProxy or nginx config file in a script. */
const configPathPattern = /\/[\w./-]*(?:haproxy|nginx)[\w./-]*\.(?:cfg|conf)\b/g;

/** Checks a proxy whose config file is managed by a handler or by hand. */
async function checkExternalProxy(
  { directory, file }: ConfigSource,
  namedPath: string,
  context: ProxyTaskContext,
  deps: ServerCheckDeps,
  hasLb: boolean,
): Promise<readonly Finding[]> {
  const { connection, handlerEnv, handlers, path } = context;
  const kind = detectProxyKind(file) === "nginx" ? "nginx" : "haproxy";
  const findings = new FindingCollector("handler", `management of ${directory ?? file}`);
  const isMembershipFilter = (filter: string): boolean => /^(\*|member-|state|retry)/.test(filter);
  const handler = handlers.find(({ filters }) => filters.some(isMembershipFilter))?.script;
  if (connection !== undefined && !hasLb && handler === undefined) {
    const summary =
      "nothing updates this file: the agent has no membership event handler and no load balancer";
    const remedy = `start the agent with -lb FILE (recommended) or with -event-handler '*=${quoteBundledFilePath(`handlers/${kind}.sh`)}'`;
    findings.fail(summary, { remedy });
  }
  const emptyCause =
    handler === undefined
      ? "no handler is configured to add servers"
      : `handler "${handler}" has not added any servers`;
  const masterSocket = handlerEnv.HAPROXY_MASTER_SOCKET;
  const pidFile = kind === "nginx" ? handlerEnv.NGINX_PID_FILE : handlerEnv.HAPROXY_PID_FILE;
  const proxy = { kind, binary: kind, masterSocket, pidFile } as const;
  const reload = formatReloadRemedy(masterSocket, pidFile);
  const sources = context.proxyConfigs.includes(namedPath) ? [] : [file];
  const proxyContext: ProxyCheckContext = {
    file,
    directory,
    proxy,
    path,
    untrustedSources: (await isAgentTrusted(context)) ? undefined : sources,
    checkTimeout: 10_000,
    pools: [],
    reloadRemedy: reload,
    emptyCause,
    checkMembers: async (ips) =>
      kind === "haproxy" ? checkListedMembers(directory ?? file, ips, context, handler) : [],
  };
  return findings.addAll(await checkProxy(proxyContext, deps));
}

function formatReloadRemedy(masterSocket: string | undefined, pidFile: string | undefined): string {
  if (masterSocket !== undefined) return `echo reload | socat - ${quotePath(masterSocket)}`;
  return `kill -USR2 $(cat ${quotePath(pidFile ?? "/run/haproxy.pid")})   (or: systemctl reload haproxy)`;
}

/**
 * Checks that a handler-managed HAProxy config lists the alive members. There is no such check for
 * nginx.
 */
async function checkListedMembers(
  file: string,
  listed: ReadonlySet<string> | undefined,
  context: ProxyTaskContext,
  handler?: string,
): Promise<readonly Finding[]> {
  const { connection, handlerEnv } = context;
  const findings = new FindingCollector("pool-members", `members in ${file}`);
  if (connection === undefined) return [];
  if (listed === undefined) {
    return findings.skip(
      "not checked: HAProxy loads other files too, but its process was not found",
      {
        remedy: "pass the directory of its files to -proxy-config",
      },
    );
  }
  const pool = await readHandlerPoolStatus(connection);
  const servers = new Map(pool?.pools.flatMap((it) => it.servers).map((it) => [it.node, it]));
  const isListed = ({ address, name }: Member): boolean =>
    listed.has(servers.get(name)?.ip ?? formatIp(address.ip));
  const isInRotation = ({ name, tags }: Member): boolean =>
    pool
      ? servers.get(name)?.desired?.admission === "ready"
      : getMemberServiceState(tags) === "ready";
  const peers = connection.members.filter(({ name }) => name !== connection.self);
  const alive = peers.filter(({ status }) => status === "alive");
  const inFile = peers.filter(isListed);
  const role =
    handlerEnv.BACKEND_ROLE ??
    findMostCommonRole(inFile) ??
    findMostCommonRole(alive.filter(({ name }) => servers.has(name))) ??
    "web";
  const expected = alive.filter(({ tags }) => tags.get("role") === role);
  const missing = expected.filter((member) => !isListed(member) && isInRotation(member));
  if (missing.length > 0) {
    const summary = `live members with role=${role} are missing from the file: ${formatNameList(missing, 8)}`;
    findings.fail(summary, explainUnlisted(context, handler));
  }
  // A pool need not select by role, and has its own check for members.
  if (expected.length === 0 && pool === undefined) {
    const roleTags = new Set(alive.map(({ tags }) => `role=${tags.get("role") ?? ""}`));
    const roles = [...roleTags].join(", ");
    findings.fail(`no live member has the tag role=${role}`, {
      cause: roles === "" ? "the agent has no live peers" : `the live members are tagged ${roles}`,
      remedy: createHostRemediationStep(
        "each web server",
        `gossipd tags -set role=${shellQuoteIfNeeded(role)}`,
      ),
    });
  }
  const stale = inFile.filter(({ status }) => status === "failed" || status === "left");
  if (stale.length > 0) {
    const names = stale.slice(0, 8).map(({ name, status }) => `${name} (${status})`);
    findings.warn(`the file lists members that are not alive: ${names.join(", ")}`, {
      remedy:
        handler === undefined
          ? []
          : "find out why the handler did not remove these members: gossipd handlers log",
    });
  }
  return findings.okIfNoProblems(
    `the file lists every member with role=${role} (${expected.length})`,
  );
}

function explainUnlisted(context: ProxyTaskContext, handler: string | undefined): FindingDetails {
  if (handler === undefined) {
    const remedy = `start the agent with: -event-handler '*=${quoteBundledFilePath("handlers/haproxy.sh")}'`;
    return { cause: "no event handler is configured to add the missing members", remedy };
  }
  const { host, port } = context.target;
  // Serf agents do not support `handlers rerun`.
  const rerun = context.connection?.handlerStates
    ? `run the handler again: gossipd handlers rerun ${quotePositionalArgument(handler)}`
    : `run the handler manually: SERF_EVENT=member-join SERF_RPC_ADDR=${formatHostPort(host, port)} ` +
      `sh -c ${quotePositionalArgument(handler)}`;
  const remedy = [
    "check the handler's status (gossipd handlers) and recent runs (gossipd handlers log)",
    rerun,
  ];
  return {
    cause: "the handler failed, did not run for these members, or writes to a different file",
    remedy,
  };
}

function findMostCommonRole(members: readonly Member[]): string | undefined {
  const counts = countOccurrences(members.flatMap(({ tags }) => tags.get("role") ?? []));
  return [...counts].sort(([, a], [, b]) => b - a)[0]?.[0];
}
