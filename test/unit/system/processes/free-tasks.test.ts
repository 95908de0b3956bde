import { expect, test } from "vitest";
import { countFreeTasks } from "../../../../src/system/processes/free-tasks.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const status = (user: number, threads: number): string =>
  `Uid:\t${user}\t0\t0\t0\nThreads:\t${threads}\n`;

/** The user has this process and a shell. The third process belongs to another user. */
const userLimit = (limit: string) => ({
  "proc/self/limits": `Max processes             ${limit}     unlimited     processes\n`,
  "proc/self/status": status(1_000, 7),
  "proc/10/status": status(1_000, 7),
  "proc/11/status": status(1_000, 1),
  "proc/12/status": status(0, 50),
});

const group = (directory: string, limit: string, current: number) => ({
  [`sys/fs/cgroup/${directory}/pids.max`]: `${limit}\n`,
  [`sys/fs/cgroup/${directory}/pids.current`]: `${current}\n`,
});

const v1 = { "proc/self/cgroup": "8:pids:/docker/web\n4:memory:/other\n0::/\n" };
const v2 = { "proc/self/cgroup": "0::/app.slice/web\n" };

test.for([
  ["without /proc", {}, Infinity],
  [
    "without a limit",
    { ...userLimit("unlimited"), ...v2, ...group("app.slice/web", "max", 7) },
    Infinity,
  ],
  ["under the user's limit", userLimit("11"), 3],
  ["on cgroup v1", { ...v1, ...group("pids/docker/web", "10", 7) }, 3],
  ["in a container on cgroup v1", { ...v1, ...group("pids", "10", 8) }, 2],
  ["on cgroup v2", { ...v2, ...group("app.slice/web", "12", 7) }, 5],
  ["in a container on cgroup v2", { "proc/self/cgroup": "0::/\n", ...group(".", "9", 8) }, 1],
  [
    "under a parent's limit",
    { ...v2, ...group("app.slice/web", "50", 7), ...group("app.slice", "90", 88) },
    2,
  ],
  [
    "under both kinds of limit",
    { ...userLimit("20"), ...v2, ...group("app.slice/web", "11", 7) },
    4,
  ],
] as const)("counts the free tasks %s", ([, files, free]) => {
  expect(countFreeTasks(tempDir(files))).toBe(free);
});
