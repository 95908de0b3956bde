import { stat } from "node:fs/promises";
import { canonicalIp } from "../base/address.js";
import { asOperatorError } from "../base/errors.js";
import { parseStatRows } from "../lb/haproxy/answers.js";
import { parseBindAddresses } from "../lb/haproxy/binds.js";
import { validateHaproxyConfig } from "../lb/haproxy/check.js";
import { type ConfigServer, listConfigServers } from "../lb/haproxy/config-servers.js";
import { ParsedConfig, type Section } from "../lb/haproxy/config-text.js";
import { isHaproxyProcess } from "../lb/haproxy/process-table.js";
import { MasterSocket, RuntimeSocket } from "../lb/haproxy/sockets.js";
import { HaproxyLaunchWatcher, parseHaproxyArgs } from "../lb/haproxy/start.js";
import { findSocketOwner, readListeningSockets, type SocketOwner } from "../system/listeners.js";
import { readProcessArgs, readProcessStartTime } from "../system/processes.js";
import { Findings, type Found } from "./finding.js";
import type { Inspection, ProxyQuestion, ServerGroup } from "./inspection.js";

const socketTimeout = 3_000;

/**
 * Allowed gap between HAProxy's start and the file's mtime, so that a file written during a reload
 * is not reported as stale.
 */
const loadTolerance = 2_000;

export async function inspectHaproxy(question: ProxyQuestion, text: string): Promise<Inspection> {
  const { checkTimeout: timeout, file, pools, proxy } = question;
  const around = new HaproxyLaunchWatcher(file, () => performance.now());
  await around.refresh();
  const { launch } = around;
  const parsed = new ParsedConfig(text, around.context);
  const masterSocket = proxy.masterSocket ?? (launch.process && launch.masterSocket);
  return {
    program: launch.program,
    check: (binary) => validateHaproxyConfig(around, binary, file, timeout),
    findPlaces: () => void parsed.locatePools(pools, file),
    examineRunning: () =>
      examineRunning({ ...question, proxy: { ...proxy, masterSocket } }, parsed),
    groups: serverGroupsOf(parsed),
  };
}

/** Returns the servers of each backend, omitting backends that legitimately have none. */
function serverGroupsOf(parsed: ParsedConfig): readonly ServerGroup[] {
  const all = listConfigServers(parsed);
  return parsed.backends
    .filter(({ isInManagedFile }) => isInManagedFile)
    .flatMap((section) => {
      const { keyword, name } = section;
      const own = all.filter(({ backend }) => backend === name);
      const servers = own.filter(({ disabled }) => !disabled);
      const isContent = keyword === "listen" || (own.length === 0 && answersItself(section));
      if (servers.length === 0 && isContent) return [];
      const instead =
        own.length === 0 ? "no server lines" : `${own.length} server lines, all of them disabled`;
      const remedy = `add to backend ${name}: server NAME ADDRESS:PORT check, or have gossipd write it`;
      return [{ name, servers, instead, remedy }];
    });
}

function answersItself({ directives }: Section): boolean {
  return directives.some(({ words: [first = ""] }) =>
    /^(stats|http-request|redirect|use-server|errorfile)$/.test(first),
  );
}

/** Checks that HAProxy is running and has loaded the current config file. */
async function examineRunning(question: ProxyQuestion, parsed: ParsedConfig): Promise<Found> {
  const { masterSocket, socket = parsed.statsSocket } = question.proxy;
  const running = new Findings("proxy-process", "HAProxy's process");
  const loaded = running.about(`what HAProxy has loaded of ${question.file}`, "reload");
  const look = { ...question, parsed, running, loaded };
  await (socket === undefined ? lookFromOutside(look) : askWorker(look, socket));
  if (masterSocket !== undefined) await askMaster(look, masterSocket);
  return running.all;
}

interface ProcessLook extends ProxyQuestion {
  readonly parsed: ParsedConfig;
  readonly running: Findings;
  readonly loaded: Findings;
}

const columns = ["type", "pxname", "svname", "status", "check_status", "last_chk", "addr"] as const;

async function askWorker(look: ProcessLook, path: string): Promise<Found> {
  const { parsed, running } = look;
  const answers = await new RuntimeSocket(path, socketTimeout)
    .send(["show stat"])
    .catch(asOperatorError);
  if (answers instanceof Error) {
    const { code, message } = answers;
    if (code === "GOSSIPD_ERR_PERMISSION_DENIED") {
      return running.skip(message, { remedy: "run this as the user of HAProxy, or as root" });
    }
    return running.fail(`HAProxy does not answer: ${message}`, {
      cause: await whoServes(parsed),
      remedy: [howToStart(look), ...(parsed.statsSocket === path ? [] : [socketLine(path)])],
    });
  }
  running.ok(`it runs, and answers at ${path}`);
  const rows = parseStatRows(answers[0] ?? "", columns).filter(({ type }) => type === "2");
  compare(look, new Map(rows.map((row) => [`${row.pxname}/${row.svname}`, row.addr])));
  return running.include(rows.flatMap(examineHealth));
}

/**
 * Compares the live servers with the config file. A difference means that a reload was skipped or
 * rejected.
 */
function compare(look: ProcessLook, served: Map<string, string>): Found {
  const { file, loaded, parsed, reload } = look;
  const written = new Map(
    listConfigServers(parsed).map((one) => [`${one.backend}/${one.name}`, one]),
  );
  const backends = new Set(parsed.backends.map(({ name }) => name));
  const differences = [
    ...[...written.keys()]
      .filter((name) => !served.has(name))
      .map((name) => `${name} is in the file alone`),
    ...[...written]
      .filter(([name, server]) => !isAt(server, served.get(name) ?? ""))
      .map(([name]) => `${name} has another address there (${served.get(name)})`),
    ...[...served.keys()]
      .filter((name) => !written.has(name) && backends.has(name.slice(0, name.lastIndexOf("/"))))
      .map((name) => `${name} is in the process alone`),
  ];
  if (differences.length === 0) return loaded.ok("its process has the servers of the file");
  const shown = differences.slice(0, 12).join("; ");
  return loaded.fail(`HAProxy serves something else than ${file} says: ${shown}`, {
    cause: "it was not told to load the file, or refused to: a reload was without effect",
    remedy: [reload, "and look at its log for the reason if nothing changes"],
  });
}

async function askMaster({ file, loaded, reload }: ProcessLook, path: string): Promise<void> {
  const state = await new MasterSocket(path, socketTimeout).state().catch(asOperatorError);
  if (state instanceof Error) {
    const remedy = `start HAProxy with: -W -S ${path},mode,600`;
    loaded.fail(`its master cannot be asked: ${state.message}`, { remedy });
  } else if (state.failed > 0) {
    const what = state.failed === 1 ? "reload" : `${state.failed} reloads`;
    const seePorts = "ss -ltnp shows who has the ports of its bind lines";
    loaded.fail(`the last ${what} failed: HAProxy goes on with the file from before`, {
      cause: `what the check does not see, such as a bind address that is taken; its log says what`,
      remedy: [`haproxy -c -f ${file}`, seePorts, reload],
    });
  }
}

/**
 * Fallback when there is no runtime socket: uses /proc to find the listening process and its start
 * time.
 */
async function lookFromOutside(look: ProcessLook): Promise<void> {
  const { file, isServed, loaded, parsed, reload, running } = look;
  const holders = await holdersOf(parsed);
  const hint = socketLine("/run/haproxy.sock");
  const proxies = holders?.filter(isHaproxyProcess) ?? [];
  if (holders === undefined) {
    running.skip("the file has no stats socket, so HAProxy cannot be asked", { remedy: hint });
  } else if (proxies[0] !== undefined) {
    running.ok(`it runs, as process ${proxies[0].pid}`);
    const { mtimeMs: written } = await stat(file);
    const started = await Promise.all(proxies.map(({ pid }) => readProcessStartTime(pid)));
    const newest = Math.max(...started.map((one) => one ?? 0));
    if (newest === 0 || written - newest <= loadTolerance) return;
    loaded.warn(`${file} was changed after HAProxy had started`, {
      cause: "unless its servers are changed by its socket, it serves what the file said before",
      remedy: [reload, hint],
    });
  } else if (isServed === true) {
    running.skip("it does not listen here, but its keeper sees it: it is in another container");
  } else {
    const cause = holders.map(heldBy).join("; ") || undefined;
    running.fail("no HAProxy listens at its bind lines", { cause, remedy: howToStart(look) });
  }
}

/**
 * Reports failures of HAProxy's own layer 6 and 7 health checks, which a plain TCP connect cannot
 * detect.
 */
function examineHealth(row: Readonly<Record<(typeof columns)[number], string>>): Found {
  const { last_chk: words, pxname, status, svname } = row;
  const findings = new Findings("backend", `server ${pxname}/${svname}, as HAProxy checks it`);
  if (/^(MAINT|DRAIN)/.test(status)) return findings.skip(`it is ${status}: it was taken out`);
  if (!status.startsWith("DOWN")) return [];
  const check = row.check_status.replace(/^\* /, "");
  const found = `it is DOWN: ${words === "" ? check : `${check}, ${words}`}`;
  if (!/^L[67]/.test(check)) return findings.skip(found);
  if (check === "L7STS") {
    return findings.fail(found, {
      cause: "the service answers the request of the check with a status that counts as failed",
      remedy:
        "correct the path: option httpchk GET /PATH, with one that the service answers with 200",
    });
  }
  return findings.fail(found, {
    cause: "the service accepts connections, but does not answer the check as it should",
    remedy:
      "a service that speaks no HTTP needs no option httpchk: remove it, a connection is checked then",
  });
}

/**
 * Whether the live address matches the configured server. Returns true if they cannot be compared.
 */
function isAt({ disabled, ip, port }: ConfigServer, address: string): boolean {
  const [, host = "", at] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  if (disabled || ip === undefined || host === "") return true;
  return canonicalIp(host) === ip && Number(at) === port;
}

interface Holder extends SocketOwner {
  readonly port: number;
}

function heldBy({ name, pid, port }: Holder): string {
  return `port ${port} is held by ${name}, process ${pid}`;
}

/**
 * Returns the processes that listen on the `bind` ports, or undefined if that cannot be determined.
 */
async function holdersOf({ binds }: ParsedConfig): Promise<readonly Holder[] | undefined> {
  const ports = new Set(binds.flatMap(parseBindAddresses).map(({ port }) => port));
  const listeners = await readListeningSockets();
  if (listeners === undefined || ports.size === 0) return undefined;
  const own = listeners.filter(({ port }) => ports.has(port));
  const owners = await Promise.all(own.map(findSocketOwner));
  const seen = own.flatMap(({ port }, index) => (owners[index] ? { ...owners[index], port } : []));
  // Processes of other users may be hidden.
  return own.length > 0 && seen.length === 0 ? undefined : seen;
}

async function whoServes(parsed: ParsedConfig): Promise<string> {
  const holders = (await holdersOf(parsed)) ?? [];
  if (holders[0] === undefined) return "nobody listens at its bind lines: it is not running";
  const proxy = holders.find(isHaproxyProcess);
  if (proxy === undefined) return heldBy(holders[0]);
  const [, ...words] = (await readProcessArgs(proxy.pid)) ?? [];
  const [file] = parseHaproxyArgs(words).configurations;
  const started = file === undefined ? "" : `, with ${file}`;
  return `HAProxy runs as process ${proxy.pid}${started}, but not with this socket`;
}

function socketLine(path: string): string {
  return `add to the section global: stats socket ${path} mode 600 level admin`;
}

function howToStart({ file, proxy: { masterSocket, pidFile } }: ProxyQuestion): string {
  const master = masterSocket === undefined ? "" : ` -S ${masterSocket},mode,600`;
  const pid = pidFile === undefined ? "" : ` -p ${pidFile}`;
  return `start it: haproxy -W -D -f ${file}${master}${pid}   (or: systemctl start haproxy)`;
}
