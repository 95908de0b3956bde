/** Linux's limits on tasks, which count processes and threads alike. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { tryReadFile, trySyscall } from "../paths.ts";

/** Counting a user's tasks takes a read for each process, so a higher limit is assumed to have room. */
const maxCountedUserLimit = 1_024;

const realUserPattern = /^Uid:\s+(\d+)/m;

/** The patterns of the process's group in /proc/self/cgroup, and where its hierarchy is mounted. */
const pidsHierarchies = [
  { membership: /^\d+:pids:(.*)$/m, mount: "sys/fs/cgroup/pids" },
  { membership: /^0::(.*)$/m, mount: "sys/fs/cgroup" },
] as const;

/**
 * Returns how many more tasks this process can create under `RLIMIT_NPROC` and the limits of its
 * cgroups. A limit that cannot be read counts as none. `RLIMIT_NPROC` counts even for root,
 * because the root of a user namespace is not exempt from it.
 */
export function countFreeTasks(root = "/"): number {
  return Math.min(countFreeUserTasks(root), ...listPidsCgroups(root).map(countFreeCgroupTasks));
}

function countFreeUserTasks(root: string): number {
  const proc = join(root, "proc");
  const limit = readNumber(join(proc, "self/limits"), /^Max processes +(\d+)/m);
  if (limit === undefined || limit > maxCountedUserLimit) return Number.POSITIVE_INFINITY;
  const user = readNumber(join(proc, "self/status"), realUserPattern);
  const pids = (trySyscall(() => readdirSync(proc)) ?? []).filter((name) => /^\d+$/.test(name));
  const threadCounts = pids
    .map((pid) => join(proc, pid, "status"))
    .filter((status) => readNumber(status, realUserPattern) === user)
    .map((status) => readNumber(status, /^Threads:\s+(\d+)/m) ?? 0);
  return threadCounts.reduce((free, threads) => free - threads, limit);
}

/**
 * Lists the directories of the process's group and its ancestors, whose limits apply too. In a
 * container, only the root may exist, because the container's own group is mounted there.
 */
function listPidsCgroups(root: string): readonly string[] {
  const memberships = tryReadFile(join(root, "proc/self/cgroup")) ?? "";
  return pidsHierarchies.flatMap(({ membership, mount }) => {
    const names = membership.exec(memberships)?.[1]?.split("/") ?? [];
    return names.map((_, depth) => join(root, mount, ...names.slice(0, depth + 1)));
  });
}

function countFreeCgroupTasks(directory: string): number {
  const limit = readNumber(join(directory, "pids.max"), /^(\d+)/);
  if (limit === undefined) return Number.POSITIVE_INFINITY;
  return limit - (readNumber(join(directory, "pids.current"), /^(\d+)/) ?? 0);
}

function readNumber(path: string, pattern: RegExp): number | undefined {
  const digits = pattern.exec(tryReadFile(path) ?? "")?.[1];
  return digits === undefined ? undefined : Number(digits);
}
