import { readdirSync, readFileSync } from "node:fs";
import { readdir, readFile, readlink, stat } from "node:fs/promises";
import type { Millis } from "../base/units.js";
import { unlessRefused } from "./paths.js";

/** A process as proc(5) shows it. One that ended, a zombie as well, is none. */
export interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  /** The group in front of its terminal. */
  readonly front: number;
  /** The first 15 letters of its program's name. */
  readonly name: string;
  /** Tells it apart from a later process with the same number. */
  readonly id: string;
  /** In hundredths of a second since the system's start. */
  readonly ticks: number;
}

/** What Linux tells programs, on all machines that Node.js runs on. */
const ticksPerSecond = 100;

export async function entryOf(pid: number): Promise<ProcessEntry | undefined> {
  return readEntry(await procText(`${pid}/stat`));
}

/** Our own process. */
export function ownEntry(): ProcessEntry | undefined {
  return readEntry(textNow("self", "stat"));
}

function readEntry(text = ""): ProcessEntry | undefined {
  // The name may have anything in it, brackets as well.
  const [, pid, name, state, rest = ""] = /^(\d+) \((.*)\) (\S) (.*)/s.exec(text) ?? [];
  if (name === undefined || state === "Z" || state === "X") return undefined;
  const fields = rest.split(" ").map(Number);
  const [parent = 0, group = 0, session = 0, , front = 0] = fields;
  const ticks = fields[18] ?? Number.NaN;
  return { pid: Number(pid), parent, group, session, front, name, id: `${pid}-${ticks}`, ticks };
}

/** In the order of their birth, as far as the system tells. */
export async function childrenOf(pid: number): Promise<readonly ProcessEntry[]> {
  const listed = await procText(`${pid}/task/${pid}/children`);
  if (listed !== undefined) return entriesOf(listed.split(" "));
  // Not all kernels have that list.
  return (await allProcesses()).filter(({ parent }) => parent === pid);
}

/** A process and all that it has started, as far as they still belong to it; at most `most`. */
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

/** Its command line, also where the program has written a title over it; undefined if it has none. */
export async function argumentsOf(pid: number): Promise<readonly string[] | undefined> {
  const text = await procText(`${pid}/cmdline`);
  return text ? text.replace(/\0+$/, "").split("\0") : undefined;
}

/** What it was started with; undefined if it is another user's. */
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

/** Where one of its links leads: `cwd` or `exe`; undefined if that is deleted, or it is another user's. */
export async function linkOf(pid: number, name: "cwd" | "exe"): Promise<string | undefined> {
  const path = await readlink(`/proc/${pid}/${name}`).catch(() => undefined);
  return path?.endsWith(" (deleted)") ? undefined : path;
}

/** Whether paths mean to it what they mean here, as in no other container; undefined if it is another user's. */
export async function sharesPaths(pid: number): Promise<boolean | undefined> {
  // As a link the root is `/` in each container.
  const roots = ["/", `/proc/${pid}/root/`].map((path) => stat(path).catch(() => undefined));
  const [own, its] = await Promise.all(roots);
  return its && own?.dev === its.dev && own.ino === its.ino;
}

/** When a process began, as wall-clock time. Exact to a few hundredths of a second, unless the clock is set. */
export async function startedAt(pid: number): Promise<Millis | undefined> {
  const [entry, uptime] = await Promise.all([entryOf(pid), procText("uptime")]);
  const up = Number(uptime?.split(" ")[0] ?? Number.NaN);
  const ticks = entry?.ticks ?? Number.NaN;
  const started = Date.now() - up * 1_000 + ticks * (1_000 / ticksPerSecond);
  return Number.isFinite(started) ? started : undefined;
}

/** Signals as the system counts them, one bit for each, or capabilities; undefined where it does not tell. */
export function maskOf(pid: number, field: "CapEff" | "SigIgn"): bigint | undefined {
  const mask = new RegExp(`^${field}:\\s*(\\w+)`, "m").exec(textNow(pid, "status") ?? "")?.[1];
  return mask === undefined ? undefined : BigInt(`0x${mask}`);
}

/** How many files a process may have open, and up to how many it may raise that itself (`ulimit -Sn`, `-Hn`). */
export function openFilesLimit(
  pid: number | "self",
): { readonly soft: number; readonly hard: number } | undefined {
  const limits = textNow(pid, "limits") ?? "";
  const [, soft, hard] = /^Max open files +(\S+) +(\S+)/m.exec(limits) ?? [];
  const count = (text: string): number =>
    text === "unlimited" ? Number.POSITIVE_INFINITY : Number(text);
  return soft && hard ? { soft: count(soft), hard: count(hard) } : undefined;
}

/** How many files our process has open; known on Linux only. */
export function openFiles(): number | undefined {
  return unlessRefused(() => readdirSync("/proc/self/fd"))?.length;
}

/** When a process began: of which boot, and how long after it. undefined if it is gone, or the system does not tell. */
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

/** A file below `/proc`; undefined if its process has ended meanwhile, or it is not for this user. */
export function procText(path: string): Promise<string | undefined> {
  return readFile(`/proc/${path}`, "utf8").catch(() => undefined);
}

function textNow(pid: number | "self", name: string): string | undefined {
  return unlessRefused(() => readFileSync(`/proc/${pid}/${name}`, "utf8"));
}
