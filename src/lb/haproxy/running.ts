import { asOperatorError, OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { HaproxyConfig } from "../config/config.js";
import { type ProxyObservation, unobserved } from "../model.js";
import { fieldOf } from "./answers.js";
import { checkDescriptors, descriptorsAllowed, neededDescriptors } from "./check.js";
import { type ConfigText, directivesOf, type PoolPlace } from "./config-text.js";
import { observeHaproxy, type RuntimePool, withOldWorkers } from "./observe.js";
import { haproxyFamilyOf, masterAt, masterOf } from "./process-table.js";
import { MasterSocket, type MasterState, RuntimeSocket } from "./sockets.js";
import type { AroundHaproxy } from "./start.js";

/**
 * Inspects a running HAProxy through its runtime socket, master socket or the process table. Keeps
 * no connection open.
 */
export class RunningHaproxy {
  readonly #settings: HaproxyConfig;
  readonly #log: Log;
  readonly #around: AroundHaproxy;
  #masterState: MasterState | undefined;
  /** Number of consecutive failed requests to the master. */
  #silences = 0;

  constructor(settings: HaproxyConfig, log: Log, around: AroundHaproxy) {
    this.#settings = settings;
    this.#log = log;
    this.#around = around;
  }

  /** The master socket, or undefined if none is known. */
  get master(): MasterSocket | undefined {
    const { masterSocket, pidFile } = this.#settings;
    const found = pidFile === undefined ? this.#around.start.masterSocket : undefined;
    const path = masterSocket ?? found;
    return path === undefined ? undefined : new MasterSocket(path, this.#settings.socketTimeout);
  }

  /**
   * Number of consecutive failed reloads that the master last reported, or 0 if it is unreachable.
   */
  get failedReloads(): number {
    return this.#masterState?.failed ?? 0;
  }

  /** Returns the runtime socket for a configuration, or undefined if it has none. */
  stats(config: ConfigText | undefined): RuntimeSocket | undefined {
    const path = this.#settings.socket ?? config?.statsSocket;
    return path === undefined ? undefined : new RuntimeSocket(path, this.#settings.socketTimeout);
  }

  /** Returns the PID of the master to signal. Throws OperatorError if it cannot be found. */
  async masterProcess(config: ConfigText | undefined): Promise<number> {
    const { pidFile, process } = this.#around.start;
    const named = this.#settings.pidFile;
    if (named === undefined && process !== undefined) return await masterAt(process.pid);
    const path = named ?? config?.pidFile ?? pidFile;
    if (path !== undefined) return await masterOf(path);
    throw new OperatorError(
      `no HAProxy is seen that was started with ${this.#around.file}: start it with -W -S PATH and give that as "master_socket", or give the file of -p as "pid_file"`,
    );
  }

  /** Returns the live state, or an observation with an error if HAProxy is unreachable. */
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
      return unobserved(asOperatorError(error).message);
    }
  }

  /** Throws OperatorError if the `next` configuration would exceed the file descriptor limit. */
  async checkDescriptors(live: ConfigText, next: ConfigText): Promise<void> {
    const asked = this.stats(live)?.ask(["show info"]);
    const [info = ""] = (await asked?.catch(() => undefined)) ?? [];
    const family = await haproxyFamilyOf(Number(fieldOf(info, "Pid")));
    const limit = family && (await descriptorsAllowed(family.master));
    checkDescriptors(neededDescriptors(info, live, next), limit, this.#around.file);
  }

  /**
   * Observes through the runtime socket. Without one, only the serving process can be identified.
   */
  async #ask(
    config: ConfigText | undefined,
    places: readonly PoolPlace[],
  ): Promise<ProxyObservation> {
    const stats = this.stats(config);
    if (stats !== undefined) return observeHaproxy(stats, places.map(runtimePool));
    const process = await this.#processWithoutSocket(config);
    return { trouble: undefined, process, isBlind: true, servers: [], lingering: 0 };
  }

  async #processWithoutSocket(config: ConfigText | undefined): Promise<string> {
    if (this.master !== undefined) {
      const { worker, reloads } = await this.master.state();
      return `${worker ?? ""}@reload ${reloads}`;
    }
    const family = await haproxyFamilyOf(await this.masterProcess(config));
    if (family === undefined) throw noSocket(this.#around.file);
    return `${family.workers[0] ?? ""}@`;
  }

  /**
   * Queries the master. An unreachable master matters only for reloads, so it is just logged once.
   * The first failure returns the previous state, because the master is briefly unreachable after
   * each reload.
   */
  async #askMaster(): Promise<MasterState | undefined> {
    try {
      const state = await this.master?.state();
      this.#silences = 0;
      return state;
    } catch (error) {
      const { message: reason } = asOperatorError(error);
      this.#silences += 1;
      if (this.#silences === 1) return this.#masterState;
      if (this.#silences === 2) this.#log.warn({ reason }, "master of haproxy does not answer");
      return undefined;
    }
  }

  async #lingering(process: string): Promise<number> {
    if (this.#masterState !== undefined) return this.#masterState.lingering.length;
    const family = await haproxyFamilyOf(Number.parseInt(process, 10));
    return family === undefined ? 0 : Math.max(0, family.workers.length - 1);
  }
}

export function noSocket(file: string): OperatorError {
  return new OperatorError(
    `there is no way to ask HAProxy what it serves: add "stats socket PATH mode 600 level admin" to the section global of ${file}, or give "socket" or "master_socket"`,
  );
}

function runtimePool({ pool, section, lines }: PoolPlace): RuntimePool {
  const foreign = new Set(directivesOf(section, "server").flatMap(({ words }) => words[1] ?? []));
  for (const { name } of lines) foreign.delete(name);
  return { pool, backend: section.name, lines, foreign };
}
