import { readFile } from "node:fs/promises";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { maskOf, openFilesLimit } from "../../system/processes.js";
import type { HaproxyConfig } from "../config/config.js";
import type { ProxyObservation } from "../model.js";
import type { ProxyDeps } from "../proxy.js";
import { fieldOf } from "./answers.js";
import type { AroundHaproxy } from "./around.js";
import { serversOf } from "./config-servers.js";
import type { ConfigText, PoolPlace, Section } from "./config-text.js";
import { settingOf } from "./config-text.js";
import { observeHaproxy, withOldWorkers } from "./observe.js";
import { familyOf, masterAt, masterOf } from "./process-table.js";
import type { ServerLine } from "./server-lines.js";
import { MasterSocket, type MasterState, RuntimeSocket } from "./sockets.js";

/** File descriptors of the process that runs now, as `show info` tells them. */
export interface Descriptors {
  /** `Ulimit-n`: what HAProxy found it needs, and what it set its limit to. */
  readonly used: number;
  /** `Maxconn`. */
  readonly maxconn: number;
}

/** The processes of an HAProxy, by every way to them that there is. Holds no connection. */
export class RunningHaproxy {
  readonly #settings: HaproxyConfig;
  readonly #deps: ProxyDeps;
  readonly #around: AroundHaproxy;
  readonly #file: string;
  #masterState: MasterState | undefined;
  /** How often in a row the master did not answer. */
  #silences = 0;

  constructor(settings: HaproxyConfig, deps: ProxyDeps, around: AroundHaproxy, file: string) {
    this.#settings = settings;
    this.#deps = deps;
    this.#around = around;
    this.#file = file;
  }

  /** undefined if HAProxy has none that is known. */
  get master(): MasterSocket | undefined {
    const { masterSocket, pidFile } = this.#settings;
    const found = pidFile === undefined ? this.#around.start.masterSocket : undefined;
    const path = masterSocket ?? found;
    return path === undefined ? undefined : new MasterSocket(path, this.#settings.socketTimeout);
  }

  /** How many reloads in a row have failed when the master was asked last; 0 if it cannot be. */
  get failedReloads(): number {
    return this.#masterState?.failed ?? 0;
  }

  /** The runtime socket of a configuration; undefined if it has none. */
  stats(config: ConfigText | undefined): RuntimeSocket | undefined {
    const path = this.#settings.socket ?? config?.statsSocket;
    return path === undefined ? undefined : new RuntimeSocket(path, this.#settings.socketTimeout);
  }

  /** The master that a signal reaches. Throws OperatorError if it is not known, or there is none. */
  async masterProcess(config: ConfigText | undefined): Promise<number> {
    const { pidFile, process } = this.#around.start;
    const named = this.#settings.pidFile;
    if (named === undefined && process !== undefined) return await masterAt(process.pid);
    const path = named ?? config?.pidFile ?? pidFile;
    if (path !== undefined) return await masterOf(path);
    throw new OperatorError(
      `no HAProxy is seen that was started with ${this.#file}: start it with -W -S PATH and give that as "master_socket", or give the file of -p as "pid_file"`,
    );
  }

  /** What to do about it that there is no runtime socket. */
  get noSocket(): string {
    return `there is no way to ask HAProxy what it serves: add "stats socket PATH mode 600 level admin" to the section global of ${this.#file}, or give "socket" or "master_socket"`;
  }

  /** What it serves. That it cannot be asked is told in the answer. */
  async observe(
    config: ConfigText | undefined,
    places: readonly PoolPlace[],
  ): Promise<ProxyObservation> {
    try {
      const [seen, master] = await Promise.all([this.#ask(config, places), this.#askMaster()]);
      this.#masterState = master;
      if (seen.trouble !== undefined) return seen;
      const lingering = await this.#lingering(seen.process);
      if (this.master === undefined || master === undefined) return { ...seen, lingering };
      const backends = new Map(places.map(({ pool, section }) => [pool, section.name]));
      const whole = await withOldWorkers(seen, this.master, master.lingering, backends);
      return { ...whole, lingering };
    } catch (error) {
      if (!(error instanceof OperatorError)) throw error;
      const at = this.#deps.now();
      return { at, trouble: error.message, process: "", servers: [], lingering: 0 };
    }
  }

  /** What the running process needs of file descriptors, and what a new one may have. */
  async descriptors(
    config: ConfigText,
  ): Promise<{ running: Descriptors; limit: number } | undefined> {
    const answers = await this.stats(config)
      ?.ask(["show info"])
      .catch(() => undefined);
    const info = answers?.[0] ?? "";
    const running = readDescriptors(info);
    const worker = Number(fieldOf(info, "Pid"));
    const family = await familyOf(worker);
    const limit = family === undefined ? undefined : await descriptorLimit(family.master);
    return running === undefined || limit === undefined ? undefined : { running, limit };
  }

  /** By the runtime socket; without one only which process serves can be seen. */
  async #ask(
    config: ConfigText | undefined,
    places: readonly PoolPlace[],
  ): Promise<ProxyObservation> {
    const stats = this.stats(config);
    if (stats !== undefined) {
      const pools = places.map(({ pool, section, lines }) => ({
        pool,
        backend: section.name,
        lines,
        foreign: foreignIn(section, lines),
      }));
      return await observeHaproxy(stats, this.#deps.now, pools);
    }
    return {
      at: this.#deps.now(),
      trouble: undefined,
      process: await this.#processWithoutSocket(config),
      servers: [],
      lingering: 0,
    };
  }

  async #processWithoutSocket(config: ConfigText | undefined): Promise<string> {
    if (this.master !== undefined) {
      const { worker, reloads } = await this.master.state();
      return `${worker ?? ""}@reload ${reloads}`;
    }
    const family = await familyOf(await this.masterProcess(config));
    if (family === undefined) throw new OperatorError(this.noSocket);
    return `${family.workers[0] ?? ""}@`;
  }

  /**
   * Its silence is no trouble until there is something to be loaded, but told once. For a moment it is
   * not there after each reload: then what it said last has to do.
   */
  async #askMaster(): Promise<MasterState | undefined> {
    try {
      const state = await this.master?.state();
      this.#silences = 0;
      return state;
    } catch (error) {
      if (!(error instanceof OperatorError)) throw error;
      this.#silences += 1;
      if (this.#silences === 1) return this.#masterState;
      if (this.#silences === 2) {
        this.#deps.log.warn({ reason: reasonOf(error) }, "master of haproxy does not answer");
      }
      return undefined;
    }
  }

  async #lingering(process: string): Promise<number> {
    if (this.#masterState !== undefined) return this.#masterState.lingering.length;
    const family = await familyOf(Number.parseInt(process, 10));
    return family === undefined ? 0 : Math.max(0, family.workers.length - 1);
  }
}

/** The servers of a section that are not the pool's. */
function foreignIn({ directives }: Section, lines: readonly ServerLine[]): ReadonlySet<string> {
  const own = new Set(lines.map(({ name }) => name));
  const names = directives.flatMap(({ words: [keyword, name] }) =>
    keyword === "server" && name !== undefined && !own.has(name) ? [name] : [],
  );
  return new Set(names);
}

/** From `show info`; undefined if it does not say. */
export function readDescriptors(info: string): Descriptors | undefined {
  const used = Number(fieldOf(info, "Ulimit-n") ?? Number.NaN);
  const maxconn = Number(fieldOf(info, "Maxconn") ?? Number.NaN);
  return Number.isNaN(used) || Number.isNaN(maxconn) ? undefined : { used, maxconn };
}

/**
 * How many file descriptors the new text needs: what the running process found for its own, and the
 * difference. A connection needs two (the client's and the server's), a check and a listener one each.
 * undefined: HAProxy fits itself into what it may have.
 */
export function neededDescriptors(
  running: Descriptors,
  live: ConfigText,
  next: ConfigText,
): number | undefined {
  const { maxconn } = next;
  const isStrict = !next.sections.some(
    (section) =>
      section.keyword === "global" && settingOf(section, "no", "strict-limits") !== undefined,
  );
  if (maxconn === undefined || maxconn === 0 || !isStrict) return undefined;
  return running.used + 2 * (maxconn - running.maxconn) + fixedPart(next) - fixedPart(live);
}

function fixedPart(text: ConfigText): number {
  const checks = serversOf(text).map(
    ({ checked, agentChecked }) => Number(checked) + Number(agentChecked),
  );
  return checks.reduce((sum, count) => sum + count, text.binds.length);
}

/** CAP_SYS_RESOURCE: with it the limit can be raised, up to what the kernel has at all. */
const raiseLimits = 1n << 24n;

/** How many files a master may open if it wants to; undefined if that is not known. */
async function descriptorLimit(master: number): Promise<number | undefined> {
  if (((maskOf(master, "CapEff") ?? 0n) & raiseLimits) === 0n) return openFilesLimit(master)?.hard;
  // Without it HAProxy will tell by itself, later and less politely.
  const most = await readFile("/proc/sys/fs/nr_open", "utf8").catch(() => undefined);
  return most === undefined ? undefined : Number(most);
}

/** Throws OperatorError if so many are not to be had: HAProxy would not start with that file. */
export function checkDescriptors(
  needed: number | undefined,
  limit: number | undefined,
  file: string,
): void {
  if (needed === undefined || limit === undefined || needed <= limit) return;
  throw new OperatorError(
    `${file} needs about ${needed} file descriptors (2 for each of maxconn, 1 for each server that is checked), and HAProxy may have ${limit}: lower maxconn, or raise the limit (LimitNOFILE, ulimit -Hn) and restart it`,
  );
}
