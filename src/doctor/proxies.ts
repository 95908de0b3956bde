import { basename, resolve } from "node:path";
import { formatHostPort, formatIp } from "../base/address.js";
import { countOccurrences } from "../base/collections.js";
import { catchOperatorError, tryOrUndefined } from "../base/errors.js";
import { balancerTag, getMemberState, type Member } from "../base/member.js";
import { parseFirstCommand, shellQuoteIfNeeded } from "../base/shell-words.js";
import { readTextAnyEncoding } from "../files/read-text.js";
import type { LbConfig } from "../lb/config/config.js";
import { detectProxyKind, readLbConfig } from "../lb/config/config-file.js";
import { listConfigServers } from "../lb/haproxy/config-servers.js";
import { ParsedConfig } from "../lb/haproxy/config-text.js";
import { toLbMember } from "../lb/model.js";
import { readLbStatus, statusFilePath } from "../lb/report/read-status.js";
import type { AgentSetup } from "../observe/setup.js";
import { listProcessTreeListeners } from "../system/listeners.js";
import { getPathKind } from "../system/paths.js";
import type { Environment } from "../system/process-group.js";
import { sharesRootDirectory } from "../system/processes.js";
import type { Contact } from "./agent-contact.js";
import { examineBalancers, examineTold } from "./balancers.js";
import type { Examination, ExaminedPart } from "./examination.js";
import { type Details, Findings, type Found, nameList, operand, pathWord } from "./finding.js";
import type { HandlerSetup } from "./handlers.js";
import { firstTextOf, shipped } from "./paths.js";
import { Applications } from "./peers.js";
import type { CommandPlace } from "./programs.js";
import { examineProxy } from "./proxy.js";
import type { ServerDeps } from "./servers.js";

/** Inputs of the proxy checks. The working directory and PATH are those of the agent. */
interface Scene extends Examination, CommandPlace {
  readonly contact: Contact | undefined;
  readonly handlers: readonly HandlerSetup[];
  /** The environment that handlers receive. */
  readonly variables: Environment;
}

/**
 * Creates the check tasks for the built-in balancers and for proxies that are managed by handlers
 * or by hand.
 */
export function* proxyParts(scene: Scene): Generator<ExaminedPart> {
  const lbFile = scene.contact?.setup?.lbFile ?? null;
  const deps = serverDeps(scene);
  const warnings = new Findings("config", "configuration of the load balancer");
  const warn = (warning: string): void => void warnings.warn(warning.replace(/^Warning: /, ""));
  const lb =
    scene.plan.lb ??
    (lbFile === null ? undefined : catchOperatorError(() => readLbConfig(lbFile, warn)));
  if (warnings.hasFaults) yield ["the load balancer's file", Promise.resolve(warnings.all)];
  if (lb !== undefined) yield ["the load balancer", examineLb(lb, scene, deps)];
  const balancers = lb instanceof Error ? undefined : lb?.balancers;
  for (const file of new Set([...scene.proxyConfigs, ...(lb ? [] : filesOfHandlers(scene))])) {
    if (balancers?.some((one) => one.file === file)) continue;
    yield [file, examineKeptFile(file, scene, deps, lb !== undefined)];
  }
}

async function examineLb(config: LbConfig | Error, scene: Scene, deps: ServerDeps): Promise<Found> {
  const { contact, path } = scene;
  const { members = [], peers, self = "", setup } = contact ?? {};
  const keepsSome = members.find(({ name }) => name === self)?.tags.has(balancerTag);
  const told = keepsSome && peers ? await peers.balancers() : [];
  if (config instanceof Error) {
    const findings = new Findings("config", "configuration of the load balancer");
    if (told.length === 0) return findings.fail(config.message);
    // The file may be unreadable only because the agent runs on another machine.
    findings.skip(`the agent has read it, which cannot be done here: ${config.message}`);
    return findings.include(told.flatMap(examineTold));
  }
  const health = { isolated: false, awareness: 0 };
  const view = contact && { self, members: members.map(toLbMember), health, joined: true };
  const isOurs = setup === undefined || (await isSeenHere(setup));
  const status = tryOrUndefined(() => readLbStatus(statusFilePath(config.stateDir)));
  return examineBalancers({ config, path, view, deps, status, told, isOurs, file: setup?.lbFile });
}

/**
 * Whether the agent runs on this machine with the same root file system. The PID alone is not
 * enough, because a process in another container can have the same PID, so the process must also
 * listen on the agent's RPC port.
 */
async function isSeenHere({ pid, rpc }: AgentSetup): Promise<boolean> {
  const [listeners, hasSameFiles] = await Promise.all([
    listProcessTreeListeners(pid),
    sharesRootDirectory(pid),
  ]);
  const isThere = listeners?.some(({ port }) => rpc.endsWith(`:${port}`));
  return isThere === true && hasSameFiles === true;
}

function serverDeps({ contact, plan }: Scene): ServerDeps {
  const { members = [], peers, setup } = contact ?? {};
  const ports = [setup?.bound, setup?.rpc].map((one = "") => Number(/:(\d+)$/.exec(one)?.[1]));
  const own = [7_946, 7_373, plan.gossip?.port ?? 0, plan.rpc?.port ?? 0, ...ports];
  const ownPorts = new Set([...own, ...members.map(({ address }) => address.port)]);
  return { members, peers, applications: new Applications(peers), ownPorts };
}

/**
 * Returns the proxy config files that the bundled handlers manage or that other handler scripts
 * mention.
 */
function filesOfHandlers({ variables, folder, handlers }: Scene): readonly string[] {
  return handlers.flatMap(({ script }) => {
    const files = parseFirstCommand(script).words.map((word) => resolve(folder, word));
    const names = files.map((file) => basename(file));
    if (names.includes("haproxy.sh")) return [variables.HAPROXY_CFG || "/etc/haproxy/haproxy.cfg"];
    if (names.includes("nginx.sh")) return [variables.NGINX_CFG || "/etc/nginx/nginx.conf"];
    const isFile = (path: string): boolean => getPathKind(path) === "file";
    const texts = [script, ...files.filter(isFile).map(firstTextOf)];
    return texts.flatMap((text) => text.match(namedConfig) ?? []).filter(isFile);
  });
}

/** Matches the path of an HAProxy or nginx config file in a script. */
const namedConfig = /\/[\w./-]*(?:haproxy|nginx)[\w./-]*\.(?:cfg|conf)\b/g;

/** Checks a proxy whose config file is managed by a handler or by hand. */
async function examineKeptFile(
  file: string,
  scene: Scene,
  deps: ServerDeps,
  hasLb: boolean,
): Promise<Found> {
  const { contact, variables, handlers, path } = scene;
  const kind = detectProxyKind(file) === "nginx" ? "nginx" : "haproxy";
  const findings = new Findings("handler", `who keeps ${file}`);
  const isOfMembers = (filter: string): boolean => /^(\*|member-|state|retry)/.test(filter);
  const handler = handlers.find(({ filters }) => filters.some(isOfMembers))?.script;
  if (contact !== undefined && !hasLb && handler === undefined) {
    const found =
      "the agent has neither a handler of member events nor a load balancer: nobody writes servers into it";
    const remedy = `start it with: -event-handler '*=${shipped(`handlers/${kind}.sh`)}', or better with: -lb FILE`;
    findings.fail(found, { remedy });
  }
  const emptyCause =
    handler === undefined
      ? "nobody has written any into it"
      : `the handler has written none: ${handler}`;
  const masterSocket = variables.HAPROXY_MASTER_SOCKET;
  const pidFile = kind === "nginx" ? variables.NGINX_PID_FILE : variables.HAPROXY_PID_FILE;
  const proxy = { kind, binary: kind, masterSocket, pidFile } as const;
  const reload = reloadOf(masterSocket, pidFile);
  const question = { file, proxy, path, checkTimeout: 10_000, pools: [], reload, emptyCause };
  findings.include(await examineProxy(question, deps));
  return findings.include(kind === "haproxy" ? await examineListed(file, scene, handler) : []);
}

function reloadOf(masterSocket: string | undefined, pidFile: string | undefined): string {
  if (masterSocket !== undefined) return `echo reload | socat - ${pathWord(masterSocket)}`;
  return `kill -USR2 $(cat ${pathWord(pidFile ?? "/run/haproxy.pid")})   (or: systemctl reload haproxy)`;
}

/** Checks that a handler-managed HAProxy config lists the alive members. nginx is not supported. */
async function examineListed(file: string, scene: Scene, handler?: string): Promise<Found> {
  const { contact, variables } = scene;
  const findings = new Findings("pool-members", `members in ${file}`);
  if (contact === undefined) return [];
  const text = await readTextAnyEncoding(file).catch(() => undefined);
  if (text === undefined) return [];
  const listed = new Set(listConfigServers(new ParsedConfig(text)).map(({ ip }) => ip));
  const isListed = ({ address }: Member): boolean => listed.has(formatIp(address.ip));
  const others = contact.members.filter(({ name }) => name !== contact.self);
  const alive = others.filter(({ status }) => status === "alive");
  const inFile = others.filter(isListed);
  const role = variables.BACKEND_ROLE ?? commonRole(inFile) ?? "web";
  const meant = alive.filter(({ tags }) => tags.get("role") === role);
  const missing = meant.filter((one) => !isListed(one) && getMemberState(one.tags) === "ready");
  if (missing.length > 0) {
    const found = `alive with role=${role}, but not in the file: ${nameList(missing, 8)}`;
    findings.fail(found, whyUnlisted(scene, handler));
  }
  if (meant.length === 0) {
    const seen = new Set(alive.map(({ tags }) => `role=${tags.get("role") ?? ""}`));
    const roles = [...seen].join(", ");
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
  return findings.orOk(`all ${meant.length} with role=${role} are in it`);
}

function whyUnlisted(scene: Scene, handler: string | undefined): Details {
  if (handler === undefined) {
    const remedy = `start the agent with: -event-handler '*=${shipped("handlers/haproxy.sh")}'`;
    return { cause: "the agent has no event handler that would write them", remedy };
  }
  const { host, port } = scene.target;
  // Serf agents do not support `handlers rerun`.
  const rerun = scene.contact?.runs
    ? `run it again: gossipd handlers rerun ${operand(handler)}`
    : `by hand: SERF_EVENT=member-join SERF_RPC_ADDR=${formatHostPort(host, port)} sh -c ${operand(handler)}`;
  const remedy = ["gossipd handlers, and gossipd handlers log, show its runs", rerun];
  return { cause: "the handler was not run for them, failed, or writes another file", remedy };
}

function commonRole(members: readonly Member[]): string | undefined {
  const counts = countOccurrences(members.flatMap(({ tags }) => tags.get("role") ?? []));
  return [...counts].sort(([, one], [, other]) => other - one)[0]?.[0];
}
