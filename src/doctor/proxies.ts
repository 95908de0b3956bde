import { basename, resolve } from "node:path";
import { formatIp } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import { balancerTag, stateOf } from "../base/member-state.js";
import { firstCommand, shellWord } from "../base/shell-words.js";
import { readAnyText } from "../files/read-text.js";
import type { LbConfig } from "../lb/config/config.js";
import { readLbConfig } from "../lb/config/config-file.js";
import { guessKind } from "../lb/config/proxy-kind.js";
import { serversOf } from "../lb/haproxy/config-servers.js";
import { ConfigText } from "../lb/haproxy/config-text.js";
import { lbMember } from "../lb/lb-member.js";
import type { StatusAnswer } from "../lb/questions.js";
import { readStatus, statusFileIn } from "../lb/report/read-status.js";
import type { LbStatus } from "../lb/report/status.js";
import type { Setup } from "../observe/setup.js";
import type { RpcMember } from "../rpc/api.js";
import { listenersOf } from "../system/listeners.js";
import { kindOfPath } from "../system/paths.js";
import { sharesPaths } from "../system/processes.js";
import type { Known } from "./agent-contact.js";
import { Applications } from "./applications.js";
import { examineBalancers, examineTold } from "./balancers.js";
import type { Examination, ExaminedPart, PlannedAgent } from "./examination.js";
import { Findings, type Found, operand, pathWord } from "./finding.js";
import type { HandlerSetup } from "./handlers.js";
import type { ProxyQuestion } from "./inspection.js";
import { beginningOf } from "./programs.js";
import { examineProxy } from "./proxy.js";
import { shipped } from "./proxy-place.js";
import type { ServerDeps } from "./servers.js";

interface KeptQuestion {
  readonly file: string;
  readonly members: readonly RpcMember[];
  readonly self: string;
  /** The value of the tag `role` of those who are to be servers; undefined: it is guessed. */
  readonly role: string | undefined;
  /** Its command line; undefined: there is none. */
  readonly handler: string | undefined;
  /** Whether the agent is none of Serf's, and where it takes commands. */
  readonly isOurs: boolean;
  readonly rpc: string;
}

/** The load balancer that gossipd keeps, and the proxies that handlers or nobody keep. */
export function proxyParts(
  { env, folder, plan, proxyConfigs }: Examination,
  known: Known,
  handlers: readonly HandlerSetup[],
  path: string,
): readonly ExaminedPart[] {
  const { members, self, setup } = known;
  const deps = serverDeps(plan, known);
  const parts: ExaminedPart[] = [];
  const lb = lbOf(plan, setup);
  if (typeof lb === "string") parts.push(["the load balancer", examineUnread(lb, known)]);
  else if (lb !== undefined) {
    const isKnown = known.agent !== undefined;
    const health = { isolated: false, awareness: 0 };
    const view = isKnown
      ? { self, members: members.map(lbMember), health, joined: true }
      : undefined;
    const examined = toldBalancers(known).then(async (told) => {
      const isOurs = setup === undefined || (await isSeenHere(setup));
      const keeper = { told, isOurs, file: setup?.lbFile };
      const status = statusIn(lb);
      return examineBalancers({ config: lb, path, view, deps, status, keeper, now: new Date() });
    });
    parts.push(["the load balancer", examined]);
  }
  const kept = new Set(
    lb === undefined || typeof lb === "string" ? [] : lb.balancers.map(({ file }) => file),
  );
  const variables = { ...env, ...setup?.environment };
  const files = [
    ...proxyConfigs,
    ...(lb === undefined ? filesOfHandlers(handlers, setup?.folder ?? folder, variables) : []),
  ];
  for (const file of new Set(files)) {
    if (kept.has(file)) continue;
    parts.push([
      file,
      examineKeptFile(file, handlers, known, deps, variables, path, lb === undefined),
    ]);
  }
  return parts;
}

/** What the agent says itself of the balancers that it keeps. */
async function toldBalancers({ members, peers, self }: Known): Promise<readonly StatusAnswer[]> {
  const own = members.find(({ name }) => name === self);
  return own?.tags.has(balancerTag) === true ? ((await peers?.balancers()) ?? []) : [];
}

/**
 * Whether we see what the agent does, and may do it: its process is here at the port at which it takes commands, and
 * has the same files. In another container another process may have its number.
 */
async function isSeenHere({ pid, rpc }: Setup): Promise<boolean> {
  const [listeners, hasSameFiles] = await Promise.all([listenersOf(pid), sharesPaths(pid)]);
  const isThere = listeners?.some(({ port }) => rpc.endsWith(`:${port}`));
  return isThere === true && hasSameFiles === true;
}

/** The configuration cannot be read here, for `reason`: the agent, which may be on another machine, has read it. */
async function examineUnread(reason: string, known: Known): Promise<Found> {
  const told = await toldBalancers(known);
  const findings = new Findings("config", "configuration of the load balancer");
  if (told.length === 0) findings.fail(reason);
  else findings.skip(`the agent has read it, which cannot be done here: ${reason}`);
  return [...findings.all, ...told.flatMap(examineTold)];
}

function serverDeps(plan: PlannedAgent, { members, peers, setup }: Known): ServerDeps {
  const ports = [setup?.bound ?? "", setup?.rpc ?? ""].map((one) =>
    Number(/:(\d+)$/.exec(one)?.[1]),
  );
  const own = [7_946, 7_373, plan.gossip?.port ?? 0, plan.rpc?.port ?? 0, ...ports];
  return {
    applications: new Applications(peers),
    ownPorts: new Set([...own, ...members.map(({ port }) => port)]),
    ownerAt: (ip) => {
      const found = members.filter(({ addr }) => formatIp(addr) === ip);
      const member = found.find(({ status }) => status === "alive") ?? found[0];
      // Members that share an address, as on one machine, tell nothing of whose a server is.
      if (member === undefined || found.filter(({ status }) => status === "alive").length > 1)
        return undefined;
      const { name, port, status, tags } = member;
      return { name, status, gossipPort: port, portTag: tags.get("port") };
    },
    askPort: async (node, port) => await peers?.port(node, port),
  };
}

/** What a file says that could not be read, as a text. */
function lbOf(plan: PlannedAgent, setup: Setup | undefined): LbConfig | string | undefined {
  if (plan.lb !== undefined || setup?.lbFile === undefined || setup.lbFile === null) return plan.lb;
  try {
    return readLbConfig(setup.lbFile);
  } catch (thrown) {
    if (!(thrown instanceof OperatorError)) throw thrown;
    return thrown.message;
  }
}

function statusIn({ stateDir }: LbConfig): LbStatus | undefined {
  try {
    return readStatus(statusFileIn(stateDir));
  } catch (thrown) {
    if (!(thrown instanceof OperatorError)) throw thrown;
    return undefined;
  }
}

/** The files that our own handlers keep, and those that others name in their text. */
function filesOfHandlers(
  handlers: readonly HandlerSetup[],
  folder: string,
  variables: Readonly<Record<string, string | undefined>>,
): readonly string[] {
  return handlers.flatMap(({ script }) => {
    const files = firstCommand(script).words.map((word) => resolve(folder, word));
    const names = files.map((file) => basename(file));
    if (names.includes("haproxy.sh")) return [variables.HAPROXY_CFG || "/etc/haproxy/haproxy.cfg"];
    if (names.includes("nginx.sh")) return [variables.NGINX_CFG || "/etc/nginx/nginx.conf"];
    const texts = files
      .filter((file) => kindOfPath(file) === "file")
      .map((file) => beginningOf(file, 64 * 1024).toString("utf8"));
    return [script, ...texts].flatMap(
      (text) => text.match(namedConfig)?.filter((file) => kindOfPath(file) === "file") ?? [],
    );
  });
}

/** The path of a proxy's configuration file, as scripts write it. */
const namedConfig = /\/[\w./-]*(?:haproxy|nginx)[\w./-]*\.(?:cfg|conf)\b/g;

/** A proxy that a handler keeps, or that nobody does. */
async function examineKeptFile(
  file: string,
  handlers: readonly HandlerSetup[],
  { agent, members, runs, self, where }: Known,
  deps: ServerDeps,
  variables: Readonly<Record<string, string | undefined>>,
  path: string,
  isAlone: boolean,
): Promise<Found> {
  const isNginx = guessKind(file) === "nginx";
  const findings = new Findings("handler", `who keeps ${file}`);
  const telling = handlers.filter(({ filters }) =>
    filters.some((one) => /^(\*|member-|state|retry)/.test(one)),
  );
  if (agent !== undefined && isAlone && telling.length === 0) {
    const found =
      "the agent has neither a handler of member events nor a load balancer: nobody writes servers into it";
    findings.fail(found, {
      remedy: `start it with: -event-handler '*=${shipped(`handlers/${isNginx ? "nginx" : "haproxy"}.sh`)}', or better with: -lb FILE`,
    });
  }
  const emptyCause =
    telling.length > 0
      ? `the handler has written none: ${telling[0]?.script}`
      : "nobody has written any into it";
  const masterSocket = variables.HAPROXY_MASTER_SOCKET;
  const pidFile = variables[isNginx ? "NGINX_PID_FILE" : "HAPROXY_PID_FILE"];
  const proxy: ProxyQuestion["proxy"] = isNginx
    ? { kind: "nginx", binary: "nginx", pidFile }
    : { kind: "haproxy", binary: "haproxy", masterSocket, pidFile };
  const reload = reloadOf(masterSocket, pidFile);
  const question = { file, proxy, path, checkTimeout: 10_000, pools: [], reload, emptyCause };
  const examined = await examineProxy(question, deps);
  if (agent === undefined || isNginx) return [...findings.all, ...examined];
  const [handler] = telling.map(({ script }) => script);
  const isOurs = runs !== undefined;
  const role = variables.BACKEND_ROLE;
  const kept = await examineKept({ file, members, self, role, handler, isOurs, rpc: where });
  return [...findings.all, ...examined, ...kept];
}

function reloadOf(masterSocket: string | undefined, pidFile: string | undefined): string {
  if (masterSocket !== undefined) return `echo reload | socat - ${pathWord(masterSocket)}`;
  return `kill -USR2 $(cat ${pathWord(pidFile ?? "/run/haproxy.pid")})   (or: systemctl reload haproxy)`;
}

/** Whether the file that a handler keeps has the members that are alive. Of HAProxy alone. */
async function examineKept(question: KeptQuestion): Promise<Found> {
  const { file, handler, members, self } = question;
  const findings = new Findings("pool-members", `members in ${file}`);
  const text = await readAnyText(file).catch(() => undefined);
  if (text === undefined) return [];
  const listed = new Set(serversOf(new ConfigText(text)).flatMap(({ ip }) => ip ?? []));
  const others = members.filter(({ name }) => name !== self);
  const inFile = others.filter(({ addr }) => listed.has(formatIp(addr)));
  const role = question.role ?? commonRole(inFile) ?? "web";
  const meant = others.filter(
    ({ status, tags }) => status === "alive" && tags.get("role") === role,
  );
  const missing = meant.filter(
    ({ addr, tags }) => !listed.has(formatIp(addr)) && stateOf(tags) === "ready",
  );
  if (missing.length > 0) {
    findings.fail(
      `alive with role=${role}, but not in the file: ${missing
        .slice(0, 8)
        .map(({ name }) => name)
        .join(", ")}`,
      {
        cause:
          handler === undefined
            ? "the agent has no event handler that would write them"
            : "the handler was not run for them, failed, or writes another file",
        remedy:
          handler === undefined
            ? [`start the agent with: -event-handler '*=${shipped("handlers/haproxy.sh")}'`]
            : [
                "gossipd handlers, and gossipd handlers log, show its runs",
                rerunOf(handler, question),
              ],
      },
    );
  }
  if (meant.length === 0) {
    const roles = [
      ...new Set(
        others.filter(({ status }) => status === "alive").map(({ tags }) => tags.get("role") ?? ""),
      ),
    ];
    findings.fail(`no member that is alive has the tag role=${role}`, {
      cause:
        roles.length === 0
          ? "the agent knows no other member that is alive"
          : `they have: ${roles.map((one) => `role=${one}`).join(", ")}`,
      remedy: `on each web server: gossipd tags -set role=${shellWord(role)}`,
    });
  }
  const stale = inFile.filter(({ status }) => status === "failed" || status === "left");
  if (stale.length > 0) {
    findings.warn(
      `in the file, but not alive: ${stale
        .slice(0, 8)
        .map(({ name, status }) => `${name} (${status})`)
        .join(", ")}`,
      {
        remedy:
          handler === undefined ? [] : ["gossipd handlers log shows why they were not taken out"],
      },
    );
  }
  return findings.orOk(`all ${meant.length} with role=${role} are in it`);
}

/** Agents of Serf's run none again by themselves. */
function rerunOf(handler: string, { isOurs, rpc }: KeptQuestion): string {
  if (isOurs) return `run it again: gossipd handlers rerun ${operand(handler)}`;
  return `by hand: SERF_EVENT=member-join SERF_RPC_ADDR=${rpc} sh -c ${operand(handler)}`;
}

function commonRole(members: readonly RpcMember[]): string | undefined {
  const counts = new Map<string, number>();
  for (const { tags } of members) {
    const role = tags.get("role");
    if (role !== undefined) counts.set(role, (counts.get(role) ?? 0) + 1);
  }
  return [...counts].sort(([, one], [, other]) => other - one)[0]?.[0];
}
