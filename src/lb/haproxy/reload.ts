import { setTimeout as sleep } from "node:timers/promises";
import { errorMessage, OperatorError } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import { isListening } from "../../system/listeners.js";
import { ignoresSignal } from "../../system/process-group.js";
import { readProcessEnvironment, readProcessStartTime } from "../../system/processes.js";
import type { ProxyObservation, ProxyPlan, ServedServer } from "../model.js";
import { FileRefused, ProxyBusy } from "../proxy.js";
import { alertsIn } from "./check.js";
import { observeHaproxy } from "./observe.js";
import { haproxyFamilyOf } from "./process-table.js";
import { classifyReply } from "./replies.js";
import type { PlannedPool } from "./runtime-slot.js";
import type { ServerLine } from "./server-lines.js";
import type { MasterSocket, MasterState, RuntimeSocket } from "./sockets.js";

/** Options for reloading HAProxy. */
interface ReloadPaths {
  /** File name to use in error messages. */
  readonly file: string;
  /** The master socket, or the master's PID. */
  readonly master: MasterSocket | number;
  /** The runtime socket of the new configuration. */
  readonly stats: RuntimeSocket | undefined;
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
const questionTimeout: Millis = 500;

/** Polling interval for drains that no command can speed up. */
const lookAgain: Millis = 250;

/**
 * Reloads HAProxy and verifies that a new worker is serving. Throws OperatorError otherwise. After
 * a failed reload the master exits when its worker does, so the caller must load a valid file
 * immediately.
 */
export async function reloadHaproxy(paths: ReloadPaths): Promise<void> {
  const { master, now, stats, timeout } = paths;
  const end = now() + timeout;
  const worker =
    typeof master === "number"
      ? await bySignal(paths, master, end)
      : await byMaster(paths, master, end);
  if (stats === undefined) return;
  // Wait until the new worker responds on the runtime socket, which may briefly still reach the old
  // worker.
  for (;;) {
    const { process, trouble } = await observeHaproxy(stats, []);
    if (process.startsWith(`${worker}@`)) return;
    if (now() >= end) {
      const what = trouble ?? `process ${process} answers there`;
      throw unseen(paths, `the new process ${worker} is not reached at ${stats.path}: ${what}`);
    }
    await sleep(pollInterval);
  }
}

async function byMaster(paths: ReloadPaths, master: MasterSocket, end: Instant): Promise<number> {
  const before = await awaitMasterState(paths, master, Math.min(end, paths.now() + masterGrace));
  // Before 2.7 the master sends no response and may reset the connection, so rely on the polling
  // below.
  const answer = await master.ask("reload", paths.timeout).catch(() => "");
  const reply = classifyReply(answer);
  if (reply === "reload-in-progress") {
    throw new ProxyBusy(`HAProxy is loading its file already: ${paths.file} is loaded after that`);
  }
  if (reply === "reload-failed") throw refused(paths, alertsIn(answer, paths.file, paths.file));
  let seen: MasterState | undefined;
  let trouble = "";
  do {
    const state = await master.state(Math.min(questionTimeout, paths.timeout)).catch(errorMessage);
    if (typeof state === "string") trouble = state;
    else {
      seen = state;
      if (state.reloads !== before.reloads || state.master !== before.master) {
        if (state.failed > 0) throw refused(paths, waitMode(state));
        if (state.worker !== undefined && state.worker !== before.worker) return state.worker;
      }
    }
    await sleep(pollInterval);
  } while (paths.now() < end);
  const what = seen === undefined ? trouble : `process ${seen.worker ?? "?"} still serves`;
  throw unseen(paths, `no new process within ${paths.timeout} ms: ${what}`);
}

/**
 * Retries until `deadline`, because the master is briefly unreachable after every reload, including
 * external ones.
 */
async function awaitMasterState(paths: ReloadPaths, master: MasterSocket, end: Instant) {
  for (;;) {
    try {
      return await master.state();
    } catch (error) {
      if (paths.now() >= end) throw error;
    }
    await sleep(pollInterval);
  }
}

/**
 * Reloads with SIGUSR2, which gives no feedback. Since 3.1 the new worker parses the file itself,
 * so its existence does not prove success. The reload has succeeded once the old workers stop
 * listening.
 */
async function bySignal(paths: ReloadPaths, master: number, end: Instant): Promise<number> {
  // The master ignores the signal while it re-executes, for example when a rollback follows a
  // failed reload.
  while (ignoresSignal(master, "SIGUSR2") && paths.now() < end) await sleep(pollInterval);
  const before = (await haproxyFamilyOf(master))?.workers ?? [];
  const past = await waitingWith(master);
  try {
    process.kill(master, "SIGUSR2");
  } catch (error) {
    throw new OperatorError(
      `cannot tell HAProxy (process ${master}) to load its file: ${errorMessage(error)}`,
      { cause: error },
    );
  }
  let tried: number | undefined;
  while (paths.now() < end) {
    await sleep(pollInterval);
    // Read the wait state before the workers. A master that is waiting again has already forked any
    // new worker.
    const waiting = await waitingWith(master);
    const workers = (await haproxyFamilyOf(master))?.workers ?? [];
    const fresh = workers.find((pid) => !before.includes(pid));
    const old = workers.filter((pid) => before.includes(pid));
    if (fresh !== undefined && (await haveStopped(old, fresh))) return fresh;
    const isOver = tried !== undefined || (waiting !== undefined && waiting !== past);
    if (fresh === undefined && isOver) {
      throw refused(paths, waitMode({ master, worker: before[0], failed: 1 }));
    }
    tried = fresh;
  }
  throw unseen(paths, `process ${before[0] ?? "?"} still serves after ${paths.timeout} ms`);
}

/** Returns true if no old worker accepts connections any more. */
async function haveStopped(old: readonly number[], fresh: number): Promise<boolean> {
  const listening = await Promise.all(old.map(isListening));
  if (listening.includes(true)) return false;
  if (!listening.includes(undefined)) return true;
  // Their sockets are not visible to us. A new worker that cannot load the file exits within a
  // second, so use its age instead.
  const started = await readProcessStartTime(fresh);
  return started !== undefined && Date.now() - started > seconds(1);
}

/**
 * From 2.5 to 3.0, the master re-executes once to parse the config and again to enter wait mode,
 * whether or not parsing succeeded. Returns the process list that it passed to itself, which
 * differs after each reload, or undefined if it is not in wait mode.
 */
async function waitingWith(master: number): Promise<string | undefined> {
  const { HAPROXY_MWORKER_WAIT_ONLY: waits, HAPROXY_PROCESSES: processes = "" } =
    (await readProcessEnvironment(master)) ?? {};
  return waits === "1" ? processes : undefined;
}

function refused({ file }: ReloadPaths, what: string): FileRefused {
  return new FileRefused(`HAProxy did not load ${file}: ${what}`);
}

/**
 * Creates the error for an unverified reload. HAProxy may still load the file or may have loaded
 * it, so this does not trigger a rollback.
 */
function unseen({ file }: ReloadPaths, what: string): OperatorError {
  return new OperatorError(`HAProxy has not been seen to load ${file}: ${what}`);
}

function waitMode(state: Pick<MasterState, "master" | "worker" | "failed">): string {
  const { master, worker, failed } = state;
  return `process ${worker ?? "?"} goes on with the old one (${failed} failed in a row), and if it ended now, so would the master ${master}; HAProxy's own log says why: mostly a port that is taken, or too few file descriptors`;
}

/**
 * Plans for an HAProxy that is updated only through its file, where any difference needs a reload.
 * Without a runtime socket no servers are visible, and only `stale` can trigger a reload.
 */
export function planReload(
  pools: readonly PlannedPool[],
  observed: ProxyObservation,
  stale: string | undefined,
): ProxyPlan {
  const served = new Map(observed.servers.map((one) => [`${one.pool}/${one.name}`, one]));
  const different = pools.flatMap(({ pool, lines }) =>
    lines.flatMap((line) => {
      const server = served.get(`${pool}/${line.name}`);
      const fault = server === undefined ? undefined : differenceOf(line, server);
      return fault === undefined ? [] : [`${pool}/${line.name} ${fault}`];
    }),
  );
  const waits = observed.servers
    .filter(({ state, inUse }) => state !== "ready" && inUse > 0)
    .map(({ pool, name, inUse }) => `${pool}/${name}: ${inUse} under way`);
  const reload = stale ?? different[0];
  return { steps: [], reload, waits, lookAgain: waits.length > 0 ? lookAgain : undefined };
}

function differenceOf(line: ServerLine, server: ServedServer): string | undefined {
  if (server.ip !== line.ip || server.port !== line.port) {
    return `is ${server.ip}:${server.port} in HAProxy, ${line.ip}:${line.port} in the file`;
  }
  const isReady = server.state === "ready";
  if (isReady === line.disabled) {
    return `is ${server.state} in HAProxy, ${line.disabled ? "disabled" : "enabled"} in the file`;
  }
  if (line.weight === undefined || line.weight === server.weight) return undefined;
  return `has the weight ${server.weight} in HAProxy, ${line.weight} in the file`;
}
