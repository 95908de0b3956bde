import { constants, type Stats } from "node:fs";
import { opendir, readdir, readlink, stat } from "node:fs/promises";
import { basename } from "node:path";
import { readProcFile } from "./processes.js";

/**
 * Number of file descriptors that are examined per process, lowest first. Programs that write a
 * config file have few, whereas a proxy can have a million.
 */
const maxDescriptors = 128;

/**
 * Returns the PID of a process that has the file open for writing, or undefined if none is found.
 * Processes of other users and other containers may not be visible, and no process is visible
 * without `/proc`.
 */
export async function findFileWriter(path: string): Promise<number | undefined> {
  const file = await stat(path).catch(() => undefined);
  if (file === undefined) return undefined;
  const pids = (await readdir("/proc").catch(() => [])).filter((name) => /^\d+$/.test(name));
  for (const pid of pids) {
    const descriptors = await listDescriptors(pid).catch(() => []);
    const matches = descriptors.map((fd) => isWriting(pid, fd, path, file).catch(() => false));
    if ((await Promise.all(matches)).includes(true)) return Number(pid);
  }
  return undefined;
}

async function listDescriptors(pid: string): Promise<readonly string[]> {
  const descriptors: string[] = [];
  for await (const { name } of await opendir(`/proc/${pid}/fd`, { bufferSize: maxDescriptors })) {
    if (descriptors.push(name) === maxDescriptors) break;
  }
  return descriptors;
}

async function isWriting(pid: string, fd: string, path: string, file: Stats): Promise<boolean> {
  const link = `/proc/${pid}/fd/${fd}`;
  // Compare names first, because stat can block on an unrelated file of a network file system.
  if (basename(await readlink(link)) !== basename(path)) return false;
  const { dev, ino } = await stat(link);
  if (dev !== file.dev || ino !== file.ino) return false;
  const flags = /^flags:\s*([0-7]+)$/m.exec((await readProcFile(`${pid}/fdinfo/${fd}`)) ?? "");
  return (Number.parseInt(flags?.[1] ?? "0", 8) & (constants.O_WRONLY | constants.O_RDWR)) !== 0;
}
