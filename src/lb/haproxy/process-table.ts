import { readFile } from "node:fs/promises";
import { OperatorError } from "../../base/errors.js";
import { childrenOf, entryOf, type ProcessEntry } from "../../system/processes.js";

/** The processes of one HAProxy, as the system tells them; needed where there is no master socket. */
export interface ProcessFamily {
  readonly master: number;
  /** The newest first: that is the one that serves, unless a reload is just failing. */
  readonly workers: readonly number[];
}

/** The family of a worker or of a master; undefined if the system does not tell, or it has no master. */
export async function haproxyFamilyOf(pid: number): Promise<ProcessFamily | undefined> {
  const own = await entryOf(pid);
  if (own === undefined || !isHaproxy(own)) return undefined;
  const parent = await entryOf(own.parent);
  const master = parent !== undefined && isHaproxy(parent) ? own.parent : pid;
  const workers = await workersOf(master);
  return workers.length === 0 ? undefined : { master, workers };
}

/**
 * The master process named by a pid file. Throws OperatorError if that is not a master of HAProxy: the
 * signal that has a master load its file ends any other process.
 */
export async function masterOf(pidFile: string): Promise<number> {
  const text = await readFile(pidFile, "utf8").catch((error: NodeJS.ErrnoException) => {
    throw new OperatorError(
      `cannot read the process id of HAProxy from ${pidFile}: ${error.code === "ENOENT" ? "there is no such file; start HAProxy with -W -p and this path" : error.message}`,
      { cause: error },
    );
  });
  const pid = /^\s*([1-9]\d{0,9})\s*$/.exec(text)?.[1];
  if (pid === undefined) {
    throw new OperatorError(
      `${pidFile} must hold one process id, that of the master of haproxy -W -p: ${JSON.stringify(text.slice(0, 40))}`,
    );
  }
  return await masterAt(Number(pid), `${pidFile} names`);
}

/** The process itself, if it is a master of HAProxy. Throws OperatorError otherwise. */
export async function masterAt(pid: number, source = "HAProxy runs as"): Promise<number> {
  const own = await entryOf(pid);
  if (own !== undefined && !isHaproxy(own)) {
    throw new OperatorError(
      `${source} process ${pid}, which is no HAProxy but ${JSON.stringify(own.name)}: it is an old file, start HAProxy with -W -p and this path`,
    );
  }
  if (own === undefined || (await workersOf(pid)).length === 0) {
    throw new OperatorError(
      `${source} process ${pid}, which is no master with workers, so that it cannot load a file: start HAProxy with -W`,
    );
  }
  return pid;
}

/** The newest first. */
async function workersOf(master: number): Promise<readonly number[]> {
  const workers = (await childrenOf(master)).filter(isHaproxy);
  return workers.map(({ pid }) => pid).reverse();
}

/** Also `haproxy-2.8` and the like. */
export function isHaproxy({ name }: Pick<ProcessEntry, "name">): boolean {
  return name.startsWith("haproxy");
}
