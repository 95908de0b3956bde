import { setTimeout as sleep } from "node:timers/promises";
import {
  asOperatorErrorOrRethrow,
  getErrorMessage,
  OperatorError,
} from "../../../../base/errors.js";
import { pluralize } from "../../../../base/text/format-text.js";
import { formatDuration } from "../../../../base/time/duration.js";
import { type Instant, type Millis, seconds } from "../../../../base/units.js";
import { hasListeningSocket } from "../../../../system/listening-sockets.js";
import { readInnerPid } from "../../../../system/namespaces.js";
import { ignoresSignal } from "../../../../system/process-group.js";
import {
  isStillRunning,
  readProcessEntrySync,
  readProcessEnvironment,
  readProcessStartTime,
} from "../../../../system/processes.js";
import type { BalancerConfig } from "../../../config/config.js";
import { ConfigRejectedError, ProxyBusyError, type ProxyDriverDeps } from "../../proxy-driver.js";
import { listSectionServers } from "../config/declared-servers.js";
import type { ParsedHaproxyConfig } from "../config/parsed-config.js";
import { listBackendsWithoutSavedHealth } from "../config/reload-losses.js";
import { observeHaproxy } from "../runtime/observe.js";
import { classifyHaproxyReply, summarizeHaproxyAlerts } from "../runtime/responses.js";
import type { PoolPlanInput } from "../runtime/server-slots.js";
import type { HaproxyMasterState, MasterSocket, RuntimeApi } from "../runtime/sockets.js";
import type { HaproxyEndpoints } from "./endpoints.js";
import { findProcessTree } from "./process-table.js";
import type { ReloadHandover } from "./reload-handover.js";
import {
  buildMarkDownCommands,
  filterServerStates,
  listServersWithDesiredAdminState,
  removeServerStateFile,
  writeServerStateFile,
} from "./server-state-file.js";

interface ReloaderDeps extends Pick<ProxyDriverDeps, "log" | "now"> {
  readonly endpoints: HaproxyEndpoints;
}

interface ReloadOptions {
  /** File name to use in error messages. */
  readonly file: string;
  /** The master socket, or the master's PID. */
  readonly master: MasterSocket | number;
  /** The runtime socket of the new configuration. */
  readonly stats: RuntimeApi | undefined;
  readonly timeout: Millis;
  readonly now: () => Instant;
}

/** Polling interval while waiting for a reload to complete. */
const pollInterval: Millis = 20;

/** How long the master may be unreachable before it is considered down. */
const masterGrace: Millis = 500;

/**
 * Timeout of one master socket request. The master does not respond during a reload, so one request
 * must not use up the whole reload timeout.
 */
const requestTimeout: Millis = 500;

/** Prepares the outgoing worker and the server state file, and then reloads HAProxy. */
export class HaproxyReloader {
  readonly #config: BalancerConfig;
  readonly #deps: ReloaderDeps;

  constructor(config: BalancerConfig, deps: ReloaderDeps) {
    this.#config = config;
    this.#deps = deps;
  }

  /** Makes HAProxy load `next`, which contains `pools`. Throws as `ProxyDriver.reload` does. */
  async reload(
    next: ParsedHaproxyConfig,
    pools: readonly PoolPlanInput[],
    handovers: readonly ReloadHandover[],
  ): Promise<void> {
    const { endpoints, log, now } = this.#deps;
    const { file, reloadTimeout: timeout } = this.#config;
    const master = endpoints.master ?? (await endpoints.findMasterPid(next));
    const stateFile = endpoints.findStateFile(next);
    const unsaved = listBackendsWithoutSavedHealth(next, stateFile).flatMap(listSectionServers);
    try {
      const states = stateFile === undefined && unsaved.length === 0 ? "" : await this.#dump(next);
      if (stateFile !== undefined) await this.#saveServerStates(stateFile, states, next, pools);
      await this.#trySend(
        next,
        handovers.flatMap(({ commands }) => commands),
      );
      await reloadHaproxy({ file, master, stats: endpoints.querySocket(next), timeout, now });
      // The first check of a server can be a whole interval away, and until then it gets traffic.
      await this.#trySend(next, buildMarkDownCommands(states, unsaved));
    } catch (error) {
      await this.#trySend(
        next,
        handovers.flatMap(({ undo }) => undo),
      );
      throw error;
    } finally {
      const logError = (error: unknown) =>
        log.error({ error: getErrorMessage(error) }, "failed to remove server state file");
      if (stateFile !== undefined) await removeServerStateFile(stateFile).catch(logError);
    }
  }

  /** Sends commands on a best-effort basis. The reload is still correct if HAProxy rejects them. */
  async #trySend(config: ParsedHaproxyConfig, commands: readonly string[]): Promise<void> {
    if (commands.length === 0) return;
    try {
      await (await this.#deps.endpoints.findAdminSocket(config)).send(commands);
    } catch (error) {
      const fields = { error: asOperatorErrorOrRethrow(error).message };
      this.#deps.log.debug(fields, "failed to update server states around a reload");
    }
  }

  /** Returns the output of `show servers state`. A failure does not block the reload. */
  async #dump(config: ParsedHaproxyConfig): Promise<string> {
    const responses = await this.#deps.endpoints
      .querySocket(config)
      ?.send(["show servers state"])
      .catch((error: unknown) => this.#warnOfLostStates(error));
    return responses?.[0] ?? "";
  }

  async #saveServerStates(
    path: string,
    states: string,
    next: ParsedHaproxyConfig,
    pools: readonly PoolPlanInput[],
  ): Promise<void> {
    const targets = listServersWithDesiredAdminState(next, pools);
    await writeServerStateFile(path, filterServerStates(states, targets)).catch(async (error) => {
      this.#warnOfLostStates(error);
      await removeServerStateFile(path);
    });
  }

  #warnOfLostStates(error: unknown): undefined {
    const fields = { error: asOperatorErrorOrRethrow(error).message };
    this.#deps.log.warn(fields, "failed to save server state before reload");
  }
}

/**
 * Reloads HAProxy and verifies that a new worker is serving. Throws OperatorError otherwise. After
 * a failed reload the master exits when its worker does, so the caller must load a valid file
 * immediately.
 */
export async function reloadHaproxy(options: ReloadOptions): Promise<void> {
  const { master, now, stats, timeout } = options;
  const deadline = now() + timeout;
  const worker =
    typeof master === "number"
      ? await reloadViaSignal(options, master, deadline)
      : await reloadViaMasterSocket(options, master, deadline);
  if (stats === undefined) return;
  // Wait until the new worker responds on the runtime socket. Connections may briefly still reach
  // the old worker.
  for (;;) {
    const { process, error } = await observeHaproxy(stats, []);
    if (process.startsWith(`${worker}@`)) return;
    if (now() >= deadline) {
      const detail = error ?? `process ${process} responded instead`;
      throw createUnverifiedError(
        options,
        `cannot reach new worker ${worker} at ${stats.path}: ${detail}`,
      );
    }
    await sleep(pollInterval);
  }
}

async function reloadViaMasterSocket(
  options: ReloadOptions,
  master: MasterSocket,
  deadline: Instant,
): Promise<number> {
  const before = await awaitMasterState(
    options,
    master,
    Math.min(deadline, options.now() + masterGrace),
  );
  // Before 2.7 the master sends no response and may reset the connection, so rely on the polling
  // below.
  const response = await master.send("reload", options.timeout).catch(() => "");
  const reply = classifyHaproxyReply(response);
  if (reply === "reload-in-progress") {
    throw new ProxyBusyError(
      `HAProxy is already reloading; ${options.file} will be loaded afterwards`,
    );
  }
  if (reply === "reload-failed")
    throw createRejectedError(
      options,
      summarizeHaproxyAlerts(response, options.file, options.file),
    );
  let lastState: HaproxyMasterState | undefined;
  let lastError = "";
  do {
    const state = await master
      .state(Math.min(requestTimeout, options.timeout))
      .catch(getErrorMessage);
    if (typeof state === "string") lastError = state;
    else {
      lastState = state;
      if (state.reloads !== before.reloads || state.master !== before.master) {
        if (state.failed > 0) throw createRejectedError(options, describeWaitMode(state));
        if (state.worker !== undefined && state.worker !== before.worker) return state.worker;
      }
    }
    await sleep(pollInterval);
  } while (options.now() < deadline);
  const detail =
    lastState === undefined ? lastError : `worker ${lastState.worker ?? "?"} is still active`;
  throw createUnverifiedError(
    options,
    `no new worker started within ${formatDuration(options.timeout)}: ${detail}`,
  );
}

/**
 * Returns the master's state, retrying until `deadline`, because the master is briefly unreachable
 * after every reload, including external ones.
 */
async function awaitMasterState(options: ReloadOptions, master: MasterSocket, deadline: Instant) {
  for (;;) {
    try {
      return await master.state();
    } catch (error) {
      if (options.now() >= deadline) throw error;
    }
    await sleep(pollInterval);
  }
}

/**
 * Reloads with SIGUSR2, which gives no feedback. Since 3.1 the new worker parses the file itself,
 * so its existence does not prove success. The reload has succeeded once the old workers stop
 * listening. Returns the PID that the new worker reports.
 */
async function reloadViaSignal(
  options: ReloadOptions,
  master: number,
  deadline: Instant,
): Promise<number> {
  const entry = readProcessEntrySync(master);
  // The master ignores the signal while it re-executes, for example when a rollback follows a
  // failed reload.
  while (ignoresSignal(master, "SIGUSR2") && options.now() < deadline) await sleep(pollInterval);
  const before = (await findProcessTree(master))?.workers ?? [];
  const initialWaitState = await readWaitState(master);
  if (entry === undefined || !isStillRunning(entry))
    throw new OperatorError(`cannot reload HAProxy: process ${master} has exited`);
  try {
    process.kill(master, "SIGUSR2");
  } catch (error) {
    throw new OperatorError(
      `cannot signal HAProxy (process ${master}) to reload: ${getErrorMessage(error)}`,
      { cause: error },
    );
  }
  let previousCandidate: number | undefined;
  while (options.now() < deadline) {
    await sleep(pollInterval);
    // Read the wait state before the workers. A master that is waiting again has already forked any
    // new worker.
    const waiting = await readWaitState(master);
    const workers = (await findProcessTree(master))?.workers ?? [];
    const newWorker = workers.find((pid) => !before.includes(pid));
    const old = workers.filter((pid) => before.includes(pid));
    if (newWorker !== undefined && (await haveStoppedListening(old, newWorker)))
      return readInnerPid(newWorker);
    const isFinished =
      previousCandidate !== undefined || (waiting !== undefined && waiting !== initialWaitState);
    if (newWorker === undefined && isFinished) {
      throw createRejectedError(
        options,
        describeWaitMode({ master, worker: before[0], failed: 1 }),
      );
    }
    previousCandidate = newWorker;
  }
  throw createUnverifiedError(
    options,
    `worker ${before[0] ?? "?"} is still active after ${formatDuration(options.timeout)}`,
  );
}

/** Returns true if no old worker accepts connections any more. */
async function haveStoppedListening(old: readonly number[], newWorker: number): Promise<boolean> {
  const listening = await Promise.all(old.map(hasListeningSocket));
  if (listening.includes(true)) return false;
  if (!listening.includes(undefined)) return true;
  // The old workers' sockets cannot be inspected, so fall back to the new worker's age. A worker
  // that cannot load the file exits within a second.
  const started = await readProcessStartTime(newWorker);
  return started !== undefined && Date.now() - started > seconds(1);
}

/**
 * Returns the master's `HAPROXY_PROCESSES` variable, which changes with each reload, or undefined
 * if the master is not in wait mode. In HAProxy 2.5 to 3.0, the master re-executes once to parse
 * the config and again to enter wait mode, whether or not parsing succeeded.
 */
async function readWaitState(master: number): Promise<string | undefined> {
  const { HAPROXY_MWORKER_WAIT_ONLY: waits, HAPROXY_PROCESSES: processes = "" } =
    (await readProcessEnvironment(master)) ?? {};
  return waits === "1" ? processes : undefined;
}

function createRejectedError({ file }: ReloadOptions, detail: string): ConfigRejectedError {
  return new ConfigRejectedError(`HAProxy failed to load ${file}: ${detail}`);
}

/**
 * Creates the error for an unverified reload. HAProxy may still load the file or may have loaded
 * it, so this does not trigger a rollback.
 */
function createUnverifiedError({ file }: ReloadOptions, detail: string): OperatorError {
  return new OperatorError(`cannot confirm that HAProxy loaded ${file}: ${detail}`);
}

function describeWaitMode(state: Pick<HaproxyMasterState, "master" | "worker" | "failed">): string {
  const { master, worker, failed } = state;
  return `worker ${worker ?? "?"} is still running the old config (${pluralize(failed, "consecutive failed reload")}), and master ${master} will exit if that worker does; check the HAProxy log for the cause (usually a port that is already in use or a low file descriptor limit)`;
}
