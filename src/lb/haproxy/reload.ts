import { setTimeout as sleep } from "node:timers/promises";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import { isListening } from "../../system/listeners.js";
import { ignores } from "../../system/process-group.js";
import { startedAt, variablesOf } from "../../system/processes.js";
import type { ProxyObservation, ProxyPlan, ServedServer } from "../model.js";
import { FileRefused, ProxyBusy } from "../proxy.js";
import { alertsIn } from "./check.js";
import { observeHaproxy } from "./observe.js";
import { haproxyFamilyOf } from "./process-table.js";
import { classifyReply } from "./replies.js";
import type { PlannedPool } from "./runtime-slot.js";
import type { ServerLine } from "./server-lines.js";
import type { MasterSocket, MasterState, RuntimeSocket } from "./sockets.js";

/** The ways to an HAProxy that is to load its file. */
interface ReloadPaths {
  /** Named in errors. */
  readonly file: string;
  /** Its socket, or the number of its process. */
  readonly master: MasterSocket | number;
  /** The one of the new file. */
  readonly stats: RuntimeSocket | undefined;
  readonly timeout: Millis;
  readonly now: () => Instant;
}

/** How often the driver checks whether a reload is through. */
const pollInterval: Millis = 20;

/** How long a master may be away before it counts as gone. */
const masterGrace: Millis = 500;

/** A master that loads a file gives no answer: one question must not take all of the time. */
const questionTimeout: Millis = 500;

/** How soon the balancer checks again whether something has ended that no command can hasten. */
const lookAgain: Millis = 250;

/**
 * Has HAProxy load its file and makes sure that another process serves now. Throws OperatorError if none
 * does, and that must not be left so: a master whose last reload failed ends with its worker, so another file
 * has to be loaded at once.
 */
export async function reloadHaproxy(paths: ReloadPaths): Promise<void> {
  const { master, now, stats, timeout } = paths;
  const end = now() + timeout;
  const worker =
    typeof master === "number"
      ? await bySignal(paths, master, end)
      : await byMaster(paths, master, end);
  if (stats === undefined) return;
  // The new process must be reached by its own socket as well: that of the old one may linger for a moment.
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
  // Before 2.7 nothing is answered, and the connection may well break: what counts is what follows.
  const answer = await master.ask("reload", paths.timeout).catch(() => "");
  const reply = classifyReply(answer);
  if (reply === "reload-in-progress") {
    throw new ProxyBusy(`HAProxy is loading its file already: ${paths.file} is loaded after that`);
  }
  if (reply === "reload-failed") throw refused(paths, alertsIn(answer, paths.file, paths.file));
  let seen: MasterState | undefined;
  let trouble = "";
  do {
    const state = await master.state(Math.min(questionTimeout, paths.timeout)).catch(reasonOf);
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

/** Asks until `end`: a master is away for a moment after each reload, also after one by another program. */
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
 * By SIGUSR2, which has no answer. Since 3.1 a new process is no sign of success, as it reads the file itself:
 * what counts is that the old one is told to stop, and ceases to listen.
 */
async function bySignal(paths: ReloadPaths, master: number, end: Instant): Promise<number> {
  // A master that starts itself anew ignores the signal for a moment, as when a rollback follows a failed reload.
  while (ignores(master, "SIGUSR2") && paths.now() < end) await sleep(pollInterval);
  const before = (await haproxyFamilyOf(master))?.workers ?? [];
  const past = await waitingWith(master);
  try {
    process.kill(master, "SIGUSR2");
  } catch (error) {
    throw new OperatorError(
      `cannot tell HAProxy (process ${master}) to load its file: ${reasonOf(error)}`,
      { cause: error },
    );
  }
  let tried: number | undefined;
  while (paths.now() < end) {
    await sleep(pollInterval);
    // This comes before the look at the workers: a master that waits again has started any new worker by then.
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

/** Whether no earlier process takes connections any more. */
async function haveStopped(old: readonly number[], fresh: number): Promise<boolean> {
  const listening = await Promise.all(old.map(isListening));
  if (listening.includes(true)) return false;
  if (!listening.includes(undefined)) return true;
  // The system hides their sockets from us. A new process that cannot load the file ends within a second.
  const started = await startedAt(fresh);
  return started !== undefined && Date.now() - started > seconds(1);
}

/**
 * A master from 2.5 to 3.0 starts itself anew to read a file, and once more to wait, whether that went well or not.
 * Gives the list of processes that it handed to itself then, which differs after each reload; undefined if it does not wait.
 */
async function waitingWith(master: number): Promise<string | undefined> {
  const { HAPROXY_MWORKER_WAIT_ONLY: waits, HAPROXY_PROCESSES: processes = "" } =
    (await variablesOf(master)) ?? {};
  return waits === "1" ? processes : undefined;
}

function refused({ file }: ReloadPaths, what: string): FileRefused {
  return new FileRefused(`HAProxy did not load ${file}: ${what}`);
}

/** HAProxy may still load the file, or have done so: this error is no verdict on the file. */
function unseen({ file }: ReloadPaths, what: string): OperatorError {
  return new OperatorError(`HAProxy has not been seen to load ${file}: ${what}`);
}

function waitMode(state: Pick<MasterState, "master" | "worker" | "failed">): string {
  const { master, worker, failed } = state;
  return `process ${worker ?? "?"} goes on with the old one (${failed} failed in a row), and if it ended now, so would the master ${master}; HAProxy's own log says why: mostly a port that is taken, or too few file descriptors`;
}

/**
 * The plan for an HAProxy that is changed by its file alone: whatever is not as in the file is a reload.
 * Without a runtime socket no server is seen, and only `stale` tells.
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
