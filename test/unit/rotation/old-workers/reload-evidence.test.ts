import { expect, test } from "vitest";
import { findReloadEvidence } from "../../../../src/rotation/old-workers/reload-evidence.ts";

// Each process is `PID PPID NAME FLAG...`. Those with a PID of 100 or more are new.
test.for<[string, string[], string | number[]]>([
  [
    "a new worker beside old ones",
    ["10 1 nginx listens", "11 10 nginx", "12 10 nginx", "100 10 nginx listens"],
    [11, 12],
  ],
  ["a worker whose predecessor has exited", ["10 1 haproxy", "100 10 haproxy listens"], []],
  ["two reloads", ["10 1 haproxy", "100 10 haproxy", "101 10 haproxy listens"], [100]],
  ["a proxy without a master", ["11 1 haproxy", "100 1 haproxy listens"], [11]],
  [
    "a new master beside the previous one",
    ["10 1 haproxy", "11 10 haproxy", "100 1 haproxy", "101 100 haproxy listens"],
    [11],
  ],
  ["a daemon that replaces a supervised process", ["11 5 haproxy", "100 1 haproxy listens"], [11]],
  [
    "a daemon whose predecessor has not been told to stop yet",
    ["11 5 haproxy listens", "100 1 haproxy listens"],
    "none",
  ],
  ["a restarted proxy", ["100 1 haproxy listens"], []],
  ["an unknown proxy", ["11 1 relay", "100 1 relay listens"], [11]],
  [
    "another user's proxy",
    ["10 1 nginx hidden", "11 10 nginx hidden", "100 10 nginx hidden"],
    [11],
  ],
  ["a master that is loading", ["10 1 haproxy loading", "100 10 haproxy listens"], "loading"],
  ["no new process", ["10 1 haproxy", "11 10 haproxy", "12 10 haproxy listens"], "none"],
  [
    "a previous worker that still listens",
    ["10 1 httpd", "11 10 httpd listens", "100 10 httpd listens"],
    "none",
  ],
  ["a server that forks for a client", ["10 1 sshd listens", "11 10 sshd", "100 10 sshd"], "none"],
  [
    "another user's server",
    ["10 1 sshd hidden", "11 10 sshd hidden", "100 10 sshd hidden"],
    "none",
  ],
  ["a new application", ["100 1 node listens"], "none"],
  ["a validator", ["10 1 haproxy", "100 1 sh", "101 100 haproxy hidden"], "none"],
  [
    "a proxy in another container",
    ["10 1 nginx loading foreign", "100 10 nginx listens foreign"],
    "none",
  ],
])("interprets a process table with %s", async ([, table, expected]) => {
  const processes = table.map((line) => {
    const [id = "", ppid, name = "", ...flags] = line.split(" ");
    return { id, pid: Number(id), ppid: Number(ppid), name, flags };
  });
  const has = (pid: number, flag: string): boolean =>
    processes.some((it) => it.pid === pid && it.flags.includes(flag));
  const previous = new Set(processes.map(({ pid }) => pid).filter((pid) => pid < 100));
  const evidence = await findReloadEvidence(processes, previous, {
    isCandidate: async ({ pid }) => !has(pid, "foreign"),
    isListening: async ({ pid }) => (has(pid, "hidden") ? undefined : has(pid, "listens")),
    isLoading: (pid) => has(pid, "loading"),
  });
  const result =
    evidence.kind === "reloaded" ? evidence.oldWorkers.map(({ pid }) => pid) : evidence.kind;
  expect(result).toEqual(expected);
});
