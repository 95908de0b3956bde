import { stat } from "node:fs/promises";
import { canonicalIp } from "../base/address.js";
import { asOperatorError } from "../base/errors.js";
import { parseBindAddresses } from "../lb/haproxy/binds.js";
import { validateHaproxyConfig } from "../lb/haproxy/check.js";
import { type ConfigServer, listConfigServers } from "../lb/haproxy/config-servers.js";
import { HaproxyLaunchWatcher, parseHaproxyArgs } from "../lb/haproxy/launch.js";
import { ParsedConfig, type Section } from "../lb/haproxy/parsed-config.js";
import { isHaproxyProcess } from "../lb/haproxy/process-table.js";
import { parseStatRows } from "../lb/haproxy/responses.js";
import { MasterSocket, RuntimeSocket } from "../lb/haproxy/sockets.js";
import {
  findSocketOwner,
  readListeningSockets,
  type SocketOwner,
} from "../system/listening-sockets.js";
import { readProcessArgs, readProcessStartTime } from "../system/processes.js";
import { FindingCollector, type FindingList } from "./finding.js";
import type { ProxyCheckContext, ProxyInspection, ServerGroup } from "./inspection.js";

const socketTimeout = 3_000;

/**
 * Allowed gap between HAProxy's start and the file's mtime, so that a file written during a reload
 * is not reported as stale.
 */
const mtimeTolerance = 2_000;

export async function inspectHaproxy(
  context: ProxyCheckContext,
  text: string,
): Promise<ProxyInspection> {
  const { checkTimeout: timeout, file, pools, proxy } = context;
  const launchWatcher = new HaproxyLaunchWatcher(file, () => performance.now());
  await launchWatcher.refresh();
  const { launch } = launchWatcher;
  const parsed = new ParsedConfig(text, launchWatcher.context);
  const masterSocket = proxy.masterSocket ?? (launch.process && launch.masterSocket);
  return {
    program: launch.program,
    validateConfig: (binary) => validateHaproxyConfig(launchWatcher, binary, file, timeout),
    validateMarkers: () => void parsed.locatePools(pools, file),
    checkProcess: () =>
      checkHaproxyProcess({ ...context, proxy: { ...proxy, masterSocket } }, parsed),
    groups: listServerGroups(parsed),
  };
}

/** Returns the servers of each backend, omitting backends that legitimately have none. */
function listServerGroups(parsed: ParsedConfig): readonly ServerGroup[] {
  const allServers = listConfigServers(parsed);
  return parsed.backends
    .filter(({ isInManagedFile }) => isInManagedFile)
    .flatMap((section) => {
      const { keyword, name } = section;
      const backendServers = allServers.filter(({ backend }) => backend === name);
      const servers = backendServers.filter(({ disabled }) => !disabled);
      const needsNoServers =
        keyword === "listen" || (backendServers.length === 0 && respondsWithoutServers(section));
      if (servers.length === 0 && needsNoServers) return [];
      const emptyDescription =
        backendServers.length === 0
          ? "no server lines"
          : `${backendServers.length} server lines, all of them disabled`;
      const remedy = `add to backend ${name}: server NAME ADDRESS:PORT check, or have gossipd write it`;
      return [{ name, servers, emptyDescription, remedy }];
    });
}

function respondsWithoutServers({ directives }: Section): boolean {
  return directives.some(({ words: [first = ""] }) =>
    /^(stats|http-request|redirect|use-server|errorfile)$/.test(first),
  );
}

/** Checks that HAProxy is running and has loaded the current config file. */
async function checkHaproxyProcess(
  context: ProxyCheckContext,
  parsed: ParsedConfig,
): Promise<FindingList> {
  const { masterSocket, socket = parsed.statsSocket } = context.proxy;
  const running = new FindingCollector("proxy-process", "HAProxy's process");
  const loaded = running.forSubject(`what HAProxy has loaded of ${context.file}`, "reload");
  const processContext = { ...context, parsed, running, loaded };
  await (socket === undefined
    ? checkWithoutSocket(processContext)
    : checkRuntimeSocket(processContext, socket));
  if (masterSocket !== undefined) await checkMasterSocket(processContext, masterSocket);
  return running.all;
}

interface ProcessCheckContext extends ProxyCheckContext {
  readonly parsed: ParsedConfig;
  readonly running: FindingCollector;
  readonly loaded: FindingCollector;
}

const statColumns = [
  "type",
  "pxname",
  "svname",
  "status",
  "check_status",
  "last_chk",
  "addr",
] as const;

async function checkRuntimeSocket(
  context: ProcessCheckContext,
  path: string,
): Promise<FindingList> {
  const { parsed, running } = context;
  const replies = await new RuntimeSocket(path, socketTimeout)
    .send(["show stat"])
    .catch(asOperatorError);
  if (replies instanceof Error) {
    const { code, message } = replies;
    if (code === "GOSSIPD_ERR_PERMISSION_DENIED") {
      return running.skip(message, { remedy: "run this as the user of HAProxy, or as root" });
    }
    return running.fail(`HAProxy does not answer: ${message}`, {
      cause: await describeListener(parsed),
      remedy: [
        formatStartRemedy(context),
        ...(parsed.statsSocket === path ? [] : [formatSocketRemedy(path)]),
      ],
    });
  }
  running.ok(`it runs, and answers at ${path}`);
  const rows = parseStatRows(replies[0] ?? "", statColumns).filter(({ type }) => type === "2");
  checkServerDrift(context, new Map(rows.map((row) => [`${row.pxname}/${row.svname}`, row.addr])));
  return running.addAll(rows.flatMap(checkServerHealth));
}

/**
 * Compares the live servers with the config file. A difference means that a reload was skipped or
 * rejected.
 */
function checkServerDrift(context: ProcessCheckContext, live: Map<string, string>): FindingList {
  const { file, loaded, parsed, reloadRemedy } = context;
  const onDisk = new Map(
    listConfigServers(parsed).map((server) => [`${server.backend}/${server.name}`, server]),
  );
  const backends = new Set(parsed.backends.map(({ name }) => name));
  const differences = [
    ...[...onDisk.keys()]
      .filter((name) => !live.has(name))
      .map((name) => `${name} is in the file alone`),
    ...[...onDisk]
      .filter(([name, server]) => !matchesAddress(server, live.get(name) ?? ""))
      .map(([name]) => `${name} has another address there (${live.get(name)})`),
    ...[...live.keys()]
      .filter((name) => !onDisk.has(name) && backends.has(name.slice(0, name.lastIndexOf("/"))))
      .map((name) => `${name} is in the process alone`),
  ];
  if (differences.length === 0) return loaded.ok("its process has the servers of the file");
  const shown = differences.slice(0, 12).join("; ");
  return loaded.fail(`HAProxy serves something else than ${file} says: ${shown}`, {
    cause: "it was not told to load the file, or refused to: a reload was without effect",
    remedy: [reloadRemedy, "and look at its log for the reason if nothing changes"],
  });
}

async function checkMasterSocket(
  { file, loaded, reloadRemedy }: ProcessCheckContext,
  path: string,
): Promise<void> {
  const state = await new MasterSocket(path, socketTimeout).state().catch(asOperatorError);
  if (state instanceof Error) {
    const remedy = `start HAProxy with: -W -S ${path},mode,600`;
    loaded.fail(`its master cannot be asked: ${state.message}`, { remedy });
  } else if (state.failed > 0) {
    const failedReloads = state.failed === 1 ? "reload" : `${state.failed} reloads`;
    const seePorts = "ss -ltnp shows who has the ports of its bind lines";
    loaded.fail(`the last ${failedReloads} failed: HAProxy goes on with the file from before`, {
      cause: `what the check does not see, such as a bind address that is taken; its log says what`,
      remedy: [`haproxy -c -f ${file}`, seePorts, reloadRemedy],
    });
  }
}

/**
 * Fallback when there is no runtime socket: uses /proc to find the listening process and its start
 * time.
 */
async function checkWithoutSocket(context: ProcessCheckContext): Promise<void> {
  const { file, isInSync, loaded, parsed, reloadRemedy, running } = context;
  const owners = await findPortOwners(parsed);
  const hint = formatSocketRemedy("/run/haproxy.sock");
  const proxies = owners?.filter(isHaproxyProcess) ?? [];
  if (owners === undefined) {
    running.skip("the file has no stats socket, so HAProxy cannot be asked", { remedy: hint });
  } else if (proxies[0] !== undefined) {
    running.ok(`it runs, as process ${proxies[0].pid}`);
    const { mtimeMs: modifiedAt } = await stat(file);
    const startTimes = await Promise.all(proxies.map(({ pid }) => readProcessStartTime(pid)));
    const newest = Math.max(...startTimes.map((time) => time ?? 0));
    if (newest === 0 || modifiedAt - newest <= mtimeTolerance) return;
    loaded.warn(`${file} was changed after HAProxy had started`, {
      cause: "unless its servers are changed by its socket, it serves what the file said before",
      remedy: [reloadRemedy, hint],
    });
  } else if (isInSync === true) {
    running.skip("it does not listen here, but its keeper sees it: it is in another container");
  } else {
    const cause = owners.map(describePortOwner).join("; ") || undefined;
    running.fail("no HAProxy listens at its bind lines", {
      cause,
      remedy: formatStartRemedy(context),
    });
  }
}

/**
 * Reports failures of HAProxy's own layer 6 and 7 health checks, which a plain TCP connect cannot
 * detect.
 */
function checkServerHealth(
  row: Readonly<Record<(typeof statColumns)[number], string>>,
): FindingList {
  const { last_chk: detail, pxname, status, svname } = row;
  const findings = new FindingCollector(
    "backend",
    `server ${pxname}/${svname}, as HAProxy checks it`,
  );
  if (/^(MAINT|DRAIN)/.test(status)) return findings.skip(`it is ${status}: it was taken out`);
  if (!status.startsWith("DOWN")) return [];
  const check = row.check_status.replace(/^\* /, "");
  const summary = `it is DOWN: ${detail === "" ? check : `${check}, ${detail}`}`;
  if (!/^L[67]/.test(check)) return findings.skip(summary);
  if (check === "L7STS") {
    return findings.fail(summary, {
      cause: "the service answers the request of the check with a status that counts as failed",
      remedy:
        "correct the path: option httpchk GET /PATH, with one that the service answers with 200",
    });
  }
  return findings.fail(summary, {
    cause: "the service accepts connections, but does not answer the check as it should",
    remedy:
      "a service that speaks no HTTP needs no option httpchk: remove it, a connection is checked then",
  });
}

/**
 * Whether the live address matches the configured server. Returns true if they cannot be compared.
 */
function matchesAddress({ disabled, ip, port }: ConfigServer, address: string): boolean {
  const [, host = "", livePort] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  if (disabled || ip === undefined || host === "") return true;
  return canonicalIp(host) === ip && Number(livePort) === port;
}

interface PortOwner extends SocketOwner {
  readonly port: number;
}

function describePortOwner({ name, pid, port }: PortOwner): string {
  return `port ${port} is held by ${name}, process ${pid}`;
}

/**
 * Returns the processes that listen on the `bind` ports, or undefined if that cannot be determined.
 */
async function findPortOwners({ binds }: ParsedConfig): Promise<readonly PortOwner[] | undefined> {
  const ports = new Set(binds.flatMap(parseBindAddresses).map(({ port }) => port));
  const listeners = await readListeningSockets();
  if (listeners === undefined || ports.size === 0) return undefined;
  const bound = listeners.filter(({ port }) => ports.has(port));
  const owners = await Promise.all(bound.map(findSocketOwner));
  const visible = bound.flatMap(({ port }, index) =>
    owners[index] ? { ...owners[index], port } : [],
  );
  // Processes of other users may be hidden.
  return bound.length > 0 && visible.length === 0 ? undefined : visible;
}

async function describeListener(parsed: ParsedConfig): Promise<string> {
  const owners = (await findPortOwners(parsed)) ?? [];
  if (owners[0] === undefined) return "nobody listens at its bind lines: it is not running";
  const proxy = owners.find(isHaproxyProcess);
  if (proxy === undefined) return describePortOwner(owners[0]);
  const [, ...args] = (await readProcessArgs(proxy.pid)) ?? [];
  const [file] = parseHaproxyArgs(args).configurations;
  const fileNote = file === undefined ? "" : `, with ${file}`;
  return `HAProxy runs as process ${proxy.pid}${fileNote}, but not with this socket`;
}

function formatSocketRemedy(path: string): string {
  return `add to the section global: stats socket ${path} mode 600 level admin`;
}

function formatStartRemedy({ file, proxy: { masterSocket, pidFile } }: ProxyCheckContext): string {
  const master = masterSocket === undefined ? "" : ` -S ${masterSocket},mode,600`;
  const pid = pidFile === undefined ? "" : ` -p ${pidFile}`;
  return `start it: haproxy -W -D -f ${file}${master}${pid}   (or: systemctl start haproxy)`;
}
