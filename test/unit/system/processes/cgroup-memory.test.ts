import { expect, test } from "vitest";
import {
  readCgroupHardMemoryLimit,
  readEnforcedMemoryLimit,
} from "../../../../src/system/processes/cgroup-memory.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const v1 = { "proc/self/cgroup": "5:cpu,cpuacct:/other\n4:memory:/docker/web\n0::/\n" };
const rootLimit = { "sys/fs/cgroup/memory/memory.limit_in_bytes": "2048\n" };
const ownLimit = { "sys/fs/cgroup/memory/docker/web/memory.limit_in_bytes": "1024\n" };

test.for([
  { where: "on a host", files: { ...v1, ...rootLimit, ...ownLimit }, limit: 1_024 },
  { where: "in a container", files: { ...v1, ...rootLimit }, limit: 2_048 },
  { where: "without a mounted controller", files: v1, limit: undefined },
  {
    where: "on cgroup v2",
    files: { "proc/self/cgroup": "0::/\n", ...rootLimit },
    limit: undefined,
  },
  { where: "without /proc", files: rootLimit, limit: undefined },
])("returns $limit $where", ({ files, limit }) => {
  expect(readCgroupHardMemoryLimit(tempDir(files))).toBe(limit);
});

const v2 = { "proc/self/cgroup": "0::/web\n", "sys/fs/cgroup/web/memory.high": "512\n" };

test.for([
  { where: "on cgroup v1", files: { ...v1, ...ownLimit }, limit: 1_024 },
  {
    where: "on cgroup v2",
    files: { ...v2, "sys/fs/cgroup/web/memory.max": "4096\n" },
    limit: 4_096,
  },
  { where: "in a container", files: { ...v2, "sys/fs/cgroup/memory.max": "4096\n" }, limit: 4_096 },
  {
    where: "with only memory.high",
    files: { ...v2, "sys/fs/cgroup/web/memory.max": "max\n" },
    limit: Number.POSITIVE_INFINITY,
  },
  ...["max", "8192"].map((own) => ({
    where: `in a slice, with its own limit at ${own}`,
    files: {
      "proc/self/cgroup": "0::/site.slice/web.slice/web.service\n",
      "sys/fs/cgroup/site.slice/memory.max": "4096\n",
      "sys/fs/cgroup/site.slice/web.slice/memory.max": "max\n",
      "sys/fs/cgroup/site.slice/web.slice/web.service/memory.max": `${own}\n`,
    },
    limit: 4_096,
  })),
  { where: "without the controller", files: { "proc/self/cgroup": "0::/\n" }, limit: undefined },
])("returns the hard limit $limit $where", ({ files, limit }) => {
  expect(readCgroupHardMemoryLimit(tempDir(files))).toBe(limit);
});

const parentLimit = { "sys/fs/cgroup/web/memory.max": "max", "sys/fs/cgroup/memory.max": "4096" };

test.for([
  { where: "without a limit", files: {}, reported: 0, limit: Number.POSITIVE_INFINITY },
  { where: "above a v1 reservation", files: { ...v1, ...ownLimit }, reported: 100, limit: 1_024 },
  { where: "with memory.high", files: { ...v2, ...parentLimit }, reported: 512, limit: 512 },
  { where: "below a parent", files: { ...v2, ...parentLimit }, reported: 2 ** 64, limit: 4_096 },
])("returns the enforced limit $limit $where", ({ files, limit, reported }) => {
  expect(readEnforcedMemoryLimit(reported, tempDir(files))).toBe(limit);
});
