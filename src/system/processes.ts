import { readdirSync, readFileSync } from "node:fs";
import { readdir, readFile, readlink, stat } from "node:fs/promises";
import type { Millis } from "../base/units.js";
import { unlessRefused } from "./paths.js";

/** A live process, as described by /proc/PID/stat (see proc(5)). Zombies have no entry. */
export interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  /** The foreground process group of the controlling terminal (tpgid). */
  readonly front: number;
  /** Name of the executable, truncated to 15 characters. */
  readonly name: string;
  /** Identifier that stays unique when the PID is reused. */
  readonly id: string;
  /** Start time in clock ticks (10 ms) since boot. */
  readonly ticks: number;
}

/** USER_HZ, which Linux fixes at 100 on every architecture that Node.js supports. */
const ticksPerSecond = 100;

export async function entryOf(pid: number): Promise<ProcessEntry | undefined> {
  return readEntry(await procText(`${pid}/stat`));
}

export function ownEntry(): ProcessEntry | undefined {
  return readEntry(textNow("self", "stat"));
}

function readEntry(text = ""): ProcessEntry | undefined {
  // The name can contain any character, including parentheses.
  const [, pid, name, state, rest = ""] = /^(\d+) \((.*)\) (\S) (.*)/s.exec(text) ?? [];
  if (name === undefined || state === "Z" || state === "X") return undefined;
  const fields = rest.split(" ").map(Number);
  const [parent = 0, group = 0, session = 0, , front = 0] = fields;
  const ticks = fields[18] ?? Number.NaN;
  return { pid: Number(pid), parent, group, session, front, name, id: `${pid}-${ticks}`, ticks };
}

/** Returns the direct children of a process, oldest first where the kernel reports that order. */
export async function childrenOf(pid: number): Promise<readonly ProcessEntry[]> {
  const listed = await procText(`${pid}/task/${pid}/children`);
  if (listed !== undefined) return entriesOf(listed.split(" "));
  // Not every kernel provides the `children` file.
  return (await allProcesses()).filter(({ parent }) => parent === pid);
}

/**
 * Returns `pid` and the PIDs of its descendants, up to `limit` in total. Reparented processes are
 * not found.
 */
export async function familyOf(pid: number, most: number): Promise<readonly number[]> {
  const family = [pid];
  for (const one of family) {
    const children = await childrenOf(one);
    family.push(...children.slice(0, most - family.length).map((child) => child.pid));
  }
  return family;
}

export async function allProcesses(): Promise<readonly ProcessEntry[]> {
  return entriesOf(await readdir("/proc").catch(() => []));
}

/**
 * Returns the command line of a process, or the process title if that has overwritten it. Returns
 * undefined if it is empty.
 */
export async function argumentsOf(pid: number): Promise<readonly string[] | undefined> {
  const text = await procText(`${pid}/cmdline`);
  return text ? text.replace(/\0+$/, "").split("\0") : undefined;
}

/**
 * Returns the initial environment of a process, or undefined if the process belongs to another
 * user.
 */
export async function variablesOf(
  pid: number,
): Promise<Readonly<Record<string, string>> | undefined> {
  const text = await procText(`${pid}/environ`);
  if (text === undefined) return undefined;
  const pairs = text.split("\0").flatMap((pair) => {
    const [, name, value = ""] = /^([^=]+)=(.*)$/s.exec(pair) ?? [];
    return name === undefined ? [] : [[name, value] as const];
  });
  return Object.fromEntries(pairs);
}

/**
 * Resolves the `cwd` or `exe` link of a process. Returns undefined if the target was deleted or the
 * process belongs to another user.
 */
export async function linkOf(pid: number, name: "cwd" | "exe"): Promise<string | undefined> {
  const path = await readlink(`/proc/${pid}/${name}`).catch(() => undefined);
  return path?.endsWith(" (deleted)") ? undefined : path;
}

/**
 * Whether the process has the same root directory as this one, which is false across containers.
 * Returns undefined if the process belongs to another user.
 */
export async function sharesPaths(pid: number): Promise<boolean | undefined> {
  // Compare device and inode, because the link itself reads `/` in every container.
  const roots = ["/", `/proc/${pid}/root/`].map((path) => stat(path).catch(() => undefined));
  const [own, its] = await Promise.all(roots);
  return its && own?.dev === its.dev && own.ino === its.ino;
}

/**
 * Returns the wall-clock start time of a process. It is accurate to a few tens of milliseconds
 * unless the system clock has been changed.
 */
export async function startedAt(pid: number): Promise<Millis | undefined> {
  const [entry, uptime] = await Promise.all([entryOf(pid), procText("uptime")]);
  const up = Number(uptime?.split(" ")[0] ?? Number.NaN);
  const ticks = entry?.ticks ?? Number.NaN;
  const started = Date.now() - up * 1_000 + ticks * (1_000 / ticksPerSecond);
  return Number.isFinite(started) ? started : undefined;
}

/**
 * Reads a signal or capability bit mask from /proc/PID/status. Returns undefined if it is
 * unavailable.
 */
export function maskOf(pid: number, field: "CapEff" | "SigIgn"): bigint | undefined {
  const mask = new RegExp(`^${field}:\\s*(\\w+)`, "m").exec(textNow(pid, "status") ?? "")?.[1];
  return mask === undefined ? undefined : BigInt(`0x${mask}`);
}

/** Returns the soft and hard limits on open file descriptors (`ulimit -Sn` and `ulimit -Hn`). */
export function openFilesLimit(
  pid: number | "self",
): { readonly soft: number; readonly hard: number } | undefined {
  const limits = textNow(pid, "limits") ?? "";
  const [, soft, hard] = /^Max open files +(\S+) +(\S+)/m.exec(limits) ?? [];
  const count = (text: string): number =>
    text === "unlimited" ? Number.POSITIVE_INFINITY : Number(text);
  return soft && hard ? { soft: count(soft), hard: count(hard) } : undefined;
}

/** Returns the number of file descriptors that this process has open. Linux only. */
export function openFiles(): number | undefined {
  return unlessRefused(() => readdirSync("/proc/self/fd"))?.length;
}

/**
 * Returns the boot ID and start time of a process, which identify it across PID reuse and reboots.
 * Returns undefined if the process has exited or /proc is unavailable.
 */
export async function birthOf(pid: number): Promise<string | undefined> {
  const entry = await entryOf(pid);
  const boot = (await procText("sys/kernel/random/boot_id")) ?? "";
  return entry && `${boot.trim()} ${entry.ticks}`;
}

async function entriesOf(words: readonly string[]): Promise<readonly ProcessEntry[]> {
  const pids = words.filter((word) => /^\d+$/.test(word)).map(Number);
  const entries = await Promise.all(pids.map(entryOf));
  return entries.filter((entry) => entry !== undefined);
}

/** Reads a file under `/proc`. Returns undefined if the process has exited or access is denied. */
export function procText(path: string): Promise<string | undefined> {
  return readFile(`/proc/${path}`, "utf8").catch(() => undefined);
}

function textNow(pid: number | "self", name: string): string | undefined {
  return unlessRefused(() => readFileSync(`/proc/${pid}/${name}`, "utf8"));
}
