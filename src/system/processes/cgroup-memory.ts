import { dirname, join } from "node:path";
import { tryReadFile } from "../paths.ts";

/**
 * Returns the limit in bytes at which the kernel kills a process of this memory cgroup. Returns
 * undefined if it cannot be read. The limit of a parent, such as a pod or a slice, counts too.
 * `process.constrainedMemory()` would also report limits at which nothing
 * is killed: the soft limit of cgroup v1, `memory.high` and `ulimit -v`.
 */
export function readCgroupHardMemoryLimit(root = "/"): number | undefined {
  return readV1Limit(root) ?? readV2Limit(root);
}

/**
 * Returns the limit in bytes at which this process is killed or throttled, or infinity.
 *
 * `constrainedBytes` is the result of `process.constrainedMemory()`, which is 0 or huge without a limit.
 * It misses the limits of parents. On cgroup v1, it also counts the reservation, which is not enforced.
 */
export function readEnforcedMemoryLimit(constrainedBytes: number, root = "/"): number {
  const unlimited = Number.POSITIVE_INFINITY;
  return (
    readV1Limit(root) ?? Math.min(constrainedBytes || unlimited, readV2Limit(root) ?? unlimited)
  );
}

function readV2Limit(root: string): number | undefined {
  return readLimit(root, /^0::(.*)$/m, "", "memory.max");
}

function readV1Limit(root: string): number | undefined {
  return readLimit(root, /^\d+:memory:(.*)$/m, "memory", "memory.limit_in_bytes");
}

function readLimit(
  root: string,
  groupPattern: RegExp,
  mount: string,
  file: string,
): number | undefined {
  const [, group] = groupPattern.exec(tryReadFile(join(root, "proc/self/cgroup")) ?? "") ?? [];
  if (group === undefined) return undefined;
  // A container has its own group mounted as the root, but may still see the host's path of the group.
  // Then only the root has the file.
  const limits = listWithAncestors(join("/", group)).flatMap((directory) => {
    const limit = tryReadFile(join(root, "sys/fs/cgroup", mount, directory, file))?.trim();
    if (limit === undefined) return [];
    return limit === "max" ? Number.POSITIVE_INFINITY : Number(limit);
  });
  return limits.length === 0 ? undefined : Math.min(...limits);
}

function listWithAncestors(path: string): readonly string[] {
  return path === "/" ? [path] : [path, ...listWithAncestors(dirname(path))];
}
