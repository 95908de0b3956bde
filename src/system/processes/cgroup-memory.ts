import { join } from "node:path";
import { tryReadFile } from "../paths.js";

/**
 * Returns the hard limit of the process's memory cgroup in bytes. Returns undefined if the memory
 * controller is not on cgroup v1, or if the limit cannot be read.
 */
export function readCgroupV1MemoryLimit(root = "/"): number | undefined {
  const memberships = tryReadFile(join(root, "proc/self/cgroup")) ?? "";
  const [, group] = /^\d+:memory:(.*)$/m.exec(memberships) ?? [];
  if (group === undefined) return undefined;
  const readLimit = (directory: string): string | undefined =>
    tryReadFile(join(root, "sys/fs/cgroup/memory", directory, "memory.limit_in_bytes"));
  // A container has its own group mounted as the root, but still sees the host's path of the group.
  const limit = readLimit(group) ?? readLimit("/");
  return limit === undefined ? undefined : Number(limit);
}
