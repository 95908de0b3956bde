import { stat } from "node:fs/promises";
import { canonicalIp } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import { statRows } from "../lb/haproxy/answers.js";
import { AroundHaproxy } from "../lb/haproxy/around.js";
import { bindAddresses } from "../lb/haproxy/binds.js";
import { checkFile } from "../lb/haproxy/check.js";
import { type ConfigServer, serversOf } from "../lb/haproxy/config-servers.js";
import { ConfigText, type Section } from "../lb/haproxy/config-text.js";
import { MasterSocket, RuntimeSocket } from "../lb/haproxy/sockets.js";
import { readCommandLine } from "../lb/haproxy/start.js";
import { type Owner, ownerOf, readListeners } from "../system/listeners.js";
import { argumentsOf, startedAt } from "../system/processes.js";
import { Findings, type Found } from "./finding.js";
import type { Inspection, ProxyQuestion, ServerGroup } from "./inspection.js";

const socketTimeout = 3_000;

/** A file that is written and loaded at the same moment is not taken for one that was not loaded. */
const loadTolerance = 2_000;

export async function inspectHaproxy(
  question: ProxyQuestion<"haproxy">,
  text: string,
): Promise<Inspection> {
  const { checkTimeout: timeout, file, pools, proxy } = question;
  const around = new AroundHaproxy(file, () => performance.now());
  await around.look();
  const { start } = around;
  const parsed = new ConfigText(text, around.surroundings);
  const masterSocket = proxy.masterSocket ?? (start.process && start.masterSocket);
  const running = new Running({ ...question, proxy: { ...proxy, masterSocket } }, parsed);
  return {
    program: start.program,
    check: (binary) => checkFile({ binary, file, staged: file, around, timeout }),
    findPlaces: () => void parsed.places(pools, file),
    examineRunning: () => running.examine(),
    groups: groupsOf(parsed, file),
  };
}

/** For each backend its servers; none for one that may well have none. */
function groupsOf(parsed: ConfigText, file: string): readonly ServerGroup[] {
  const all = serversOf(parsed);
  return parsed.backends
    .filter(({ isOwn }) => isOwn)
    .flatMap((section) => {
      const { keyword, name } = section;
      const own = all.filter(({ backend }) => backend === name);
      const servers = own.filter(({ disabled }) => !disabled);
      const isContent = keyword === "listen" || (own.length === 0 && answersItself(section));
      if (servers.length === 0 && isContent) return [];
      const found =
        own.length === 0 ? "no server lines" : `${own.length} server lines, all of them disabled`;
      const remedy = `add to backend ${name}: server NAME ADDRESS:PORT check, or have gossipd write it`;
      const places = servers.map(({ host, line, port, ...server }) => ({
        ...{ name: `${name}/${server.name}`, where: `line ${line} of ${file}` },
        ...{ host, port },
      }));
      return [{ name, servers: places, emptiness: { found, remedy } }];
    });
}

function answersItself({ directives }: Section): boolean {
  return directives.some(({ words: [first = ""] }) =>
    /^(stats|http-request|redirect|use-server|errorfile)$/.test(first),
  );
}

/** Whether HAProxy runs, and serves what its file says rather than what it said before. */
class Running {
  readonly #question: ProxyQuestion<"haproxy">;
  readonly #parsed: ConfigText;
  readonly #process = new Findings("proxy-process", "HAProxy's process");
  readonly #loaded: Findings;

  constructor(question: ProxyQuestion<"haproxy">, parsed: ConfigText) {
    this.#question = question;
    this.#parsed = parsed;
    this.#loaded = new Findings("reload", `what HAProxy has loaded of ${question.file}`);
  }

  async examine(): Promise<Found> {
    const { masterSocket, socket = this.#parsed.statsSocket } = this.#question.proxy;
    if (socket === undefined) await this.#lookFromOutside();
    else await this.#ask(socket);
    if (masterSocket !== undefined) await this.#askMaster(masterSocket);
    return [...this.#process.all, ...this.#loaded.all];
  }

  async #ask(path: string): Promise<void> {
    let answer: string | undefined;
    try {
      [answer = ""] = await new RuntimeSocket(path, socketTimeout).ask(["show stat"]);
    } catch (thrown) {
      if (!(thrown instanceof OperatorError)) throw thrown;
      if (/permission denied/.test(thrown.message)) {
        const remedy = "run this as the user of HAProxy, or as root";
        this.#process.skip(thrown.message, { remedy });
        return;
      }
      const isWritten = this.#parsed.statsSocket === path;
      this.#process.fail(`HAProxy does not answer: ${thrown.message}`, {
        cause: await whoServes(this.#parsed),
        remedy: [startOf(this.#question), ...(isWritten ? [] : [socketLine(path)])],
      });
      return;
    }
    this.#process.ok(`it runs, and answers at ${path}`);
    const rows = statRows(answer, statColumns).filter(({ type }) => type === "2");
    this.#compare(new Map(rows.map((row) => [nameOf(row), row.addr])));
    this.#loaded.all.push(...rows.flatMap(serverFindings));
  }

  /** If the process has other servers than the file, a reload was forgotten, or refused. */
  #compare(served: ReadonlyMap<string, string>): void {
    const { file, reload } = this.#question;
    const written = new Map(
      serversOf(this.#parsed).map((one) => [`${one.backend}/${one.name}`, one]),
    );
    const backends = new Set(this.#parsed.backends.map(({ name }) => name));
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
    if (differences.length === 0) {
      this.#loaded.ok("its process has the servers of the file");
      return;
    }
    const shown = differences.slice(0, 12).join("; ");
    this.#loaded.fail(`HAProxy serves something else than ${file} says: ${shown}`, {
      cause: "it was not told to load the file, or refused to: a reload was without effect",
      remedy: [reload, "and look at its log for the reason if nothing changes"],
    });
  }

  async #askMaster(path: string): Promise<void> {
    const { file, reload } = this.#question;
    try {
      const { failed } = await new MasterSocket(path, socketTimeout).state();
      if (failed === 0) return;
      const what = failed === 1 ? "reload" : `${failed} reloads`;
      this.#loaded.fail(`the last ${what} failed: HAProxy goes on with the file from before`, {
        cause: `what the check does not see, such as a bind address that is taken; its log says what`,
        remedy: [
          `haproxy -c -f ${file}`,
          "ss -ltnp shows who has the ports of its bind lines",
          reload,
        ],
      });
    } catch (thrown) {
      if (!(thrown instanceof OperatorError)) throw thrown;
      const remedy = `start HAProxy with: -W -S ${path},mode,600`;
      this.#loaded.fail(`its master cannot be asked: ${thrown.message}`, { remedy });
    }
  }

  /** Without a runtime socket only the system can tell who listens, and since when. */
  async #lookFromOutside(): Promise<void> {
    const { file, isServed, reload } = this.#question;
    const holders = await holdersOf(this.#parsed);
    const hint = socketLine("/run/haproxy.sock");
    const proxies = holders?.filter(isHaproxy) ?? [];
    const [proxy] = proxies;
    if (holders === undefined) {
      const remedy = hint;
      this.#process.skip("the file has no stats socket, so HAProxy cannot be asked", { remedy });
    } else if (proxy !== undefined) {
      this.#process.ok(`it runs, as process ${proxy.pid}`);
      const { mtimeMs: written } = await stat(file);
      const started = await Promise.all(proxies.map(({ pid }) => startedAt(pid)));
      const newest = Math.max(...started.map((one) => one ?? 0));
      if (newest === 0 || written - newest <= loadTolerance) return;
      this.#loaded.warn(`${file} was changed after HAProxy had started`, {
        cause: "unless its servers are changed by its socket, it serves what the file said before",
        remedy: [reload, hint],
      });
    } else if (isServed === true) {
      this.#process.skip(
        "it does not listen here, but its keeper sees it: it is in another container",
      );
    } else {
      const cause = holders.map(heldBy).join("; ") || undefined;
      const remedy = startOf(this.#question);
      this.#process.fail("no HAProxy listens at its bind lines", { cause, remedy });
    }
  }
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
type Row = Readonly<Record<(typeof statColumns)[number], string>>;

function nameOf({ pxname, svname }: Row): string {
  return `${pxname}/${svname}`;
}

/** What HAProxy's own checks say that a connection alone does not: answers that it does not accept. */
function serverFindings(row: Row): Found {
  const { last_chk: words, status } = row;
  const check = row.check_status.replace(/^\* /, "");
  const findings = new Findings("backend", `server ${nameOf(row)}, as HAProxy checks it`);
  const said = words === "" ? check : `${check}, ${words}`;
  if (/^DOWN/.test(status) && check === "L7STS") {
    findings.fail(`it is DOWN: ${said}`, {
      cause: "the service answers the request of the check with a status that counts as failed",
      remedy:
        "correct the path: option httpchk GET /PATH, with one that the service answers with 200",
    });
  } else if (/^DOWN/.test(status) && /^L[67]/.test(check)) {
    findings.fail(`it is DOWN: ${said}`, {
      cause: "the service accepts connections, but does not answer the check as it should",
      remedy:
        "a service that speaks no HTTP needs no option httpchk: remove it, a connection is checked then",
    });
  } else if (/^DOWN/.test(status)) findings.skip(`it is DOWN: ${said}`);
  else if (/^(MAINT|DRAIN)/.test(status)) findings.skip(`it is ${status}: it was taken out`);
  return findings.all;
}

/** Also true if that cannot be told. */
function isAt({ disabled, ip, port }: ConfigServer, address: string): boolean {
  const [, host = "", at] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  if (disabled || ip === undefined || host === "") return true;
  return canonicalIp(host) === ip && Number(at) === port;
}

interface Holder extends Owner {
  readonly port: number;
}

function isHaproxy({ name }: Holder): boolean {
  return name.startsWith("haproxy");
}

function heldBy({ name, pid, port }: Holder): string {
  return `port ${port} is held by ${name}, process ${pid}`;
}

/** Who has the ports of its `bind` lines; undefined where the system does not tell. */
async function holdersOf({ binds }: ConfigText): Promise<readonly Holder[] | undefined> {
  const ports = new Set(binds.flatMap(bindAddresses).map(({ port }) => port));
  const listeners = await readListeners();
  if (listeners === undefined || ports.size === 0) return undefined;
  const own = listeners.filter(({ port }) => ports.has(port));
  const owners = await Promise.all(
    own.map(async (one) => {
      const owner = await ownerOf(one);
      return owner && { ...owner, port: one.port };
    }),
  );
  const seen = owners.filter((one) => one !== undefined);
  // Of processes of others the system may tell nothing.
  return own.length > 0 && seen.length === 0 ? undefined : seen;
}

async function whoServes(parsed: ConfigText): Promise<string> {
  const holders = (await holdersOf(parsed)) ?? [];
  const proxy = holders.find(isHaproxy);
  if (proxy === undefined) {
    const [other] = holders;
    return other === undefined
      ? "nobody listens at its bind lines: it is not running"
      : heldBy(other);
  }
  const [, ...words] = (await argumentsOf(proxy.pid)) ?? [];
  const [file] = readCommandLine(words).configurations;
  const started = file === undefined ? "" : `, with ${file}`;
  return `HAProxy runs as process ${proxy.pid}${started}, but not with this socket`;
}

function socketLine(path: string): string {
  return `add to the section global: stats socket ${path} mode 600 level admin`;
}

function startOf({ file, proxy: { masterSocket, pidFile } }: ProxyQuestion<"haproxy">): string {
  const master = masterSocket === undefined ? "" : ` -S ${masterSocket},mode,600`;
  const pid = pidFile === undefined ? "" : ` -p ${pidFile}`;
  return `start it: haproxy -W -D -f ${file}${master}${pid}   (or: systemctl start haproxy)`;
}
