import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { OperatorError } from "../../../../src/base/errors.ts";
import { StateDir } from "../../../../src/rotation/state-dir/state-dir.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { tempDir } from "../../../support/temp-dir.ts";

async function open(path: string, log = new RecordedLog()): Promise<StateDir> {
  const dir = await StateDir.open(path, log);
  onTestFinished(() => dir.close());
  return dir;
}

test("creates the directory with mode 0700 and allows one owner at a time", async () => {
  const path = join(tempDir(), "a", "b");
  const first = await open(path);
  expect(statSync(path).mode & 0o777).toBe(0o700);
  await expect(open(path)).rejects.toThrow(
    `${path} is in use by process ${process.pid}; use a separate state_dir for each process`,
  );
  await first.close();
  await open(path);
});

test("grants the lock to exactly one of many concurrent callers", async () => {
  const path = tempDir({ "lock-7": '{"pid":1,"started":"another boot 1"}' });
  const all = await Promise.allSettled(Array.from({ length: 12 }, () => open(path)));
  expect(all.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
});

test("takes over the lock of a process that has exited", async () => {
  const child = spawn("true");
  await once(child, "exit");
  await open(tempDir({ "lock-1": JSON.stringify({ pid: child.pid, started: "" }) }));
});

test("takes over a stale lock whose PID now belongs to another process", async () => {
  const path = tempDir({
    "lock-1": JSON.stringify({ pid: process.ppid, started: "an earlier boot 1" }),
  });
  await open(path);
  expect(readdirSync(path)).toEqual(["lock-2"]);
});

test.for(["", "{", '{"pid":"1"}', "null"])(
  "takes over the malformed lock file %j",
  async (lock) => {
    await open(tempDir({ "lock-3": lock }));
  },
);

test("persists stored values across runs", async () => {
  const path = tempDir();
  const first = await open(path);
  (await first.openStore("policy")).write("penalties", { web1: 2 });
  const store = await first.openStore("edge");
  store.write("slots", { s01: "web1" });
  store.write("slots", { s01: "web2" });
  expect(store.read("slots")).toEqual({ s01: "web2" });
  await first.close();
  const second = await open(path);
  expect((await second.openStore("policy")).read("penalties")).toEqual({ web1: 2 });
  expect((await second.openStore("edge")).read("slots")).toEqual({ s01: "web2" });
  expect((await second.openStore("other")).read("slots")).toBeUndefined();
});

test("keeps separate state for balancers with the same name but different config files", async () => {
  const path = tempDir();
  const first = await open(path);
  const old = await first.openBalancerState("edge", "/etc/old.cfg");
  old.stateStore.write("a", 1);
  await first.close();
  const second = await open(path);
  const newFile = await second.openBalancerState("edge", "/etc/new.cfg");
  expect(newFile.stateStore.read("a")).toBeUndefined();
  expect(newFile.directory).not.toBe(old.directory);
  const reopened = await second.openBalancerState("edge", "/etc/old.cfg");
  expect([reopened.stateStore.read("a"), reopened.directory]).toEqual([1, old.directory]);
});

test.for(["", "{", "null", "7", '{"format":2,"value":{"a":1}}'])(
  "discards the invalid state file %j",
  async (text) => {
    const log = new RecordedLog();
    const dir = await open(tempDir({ "policy.json": text }), log);
    expect((await dir.openStore("policy")).read("a")).toBeUndefined();
  },
);

test("reports the path and reason when the directory cannot be created", async () => {
  const path = join(tempDir({ file: "" }), "file", "state");
  const error = (await open(path).catch((cause: unknown) => cause)) as OperatorError;
  expect(error.message).toBe(
    `cannot use state directory ${path}: not a directory; set "state_dir" to a writable directory`,
  );
});

test("logs a warning instead of throwing when the state cannot be written", async () => {
  const log = new RecordedLog();
  const path = tempDir();
  const dir = await open(path, log);
  // Block the state file with a non-empty directory, which cannot be replaced.
  mkdirSync(join(path, "edge.json"));
  writeFileSync(join(path, "edge.json", "x"), "");
  const store = await dir.openStore("edge");
  store.write("a", 1);
  await dir.close();
  expect(store.read("a")).toBe(1);
  expect(JSON.stringify(log)).toContain("failed to save balancer state");
});

test("writes the state file as versioned JSON with mode 0600", async () => {
  const path = tempDir();
  const dir = await open(path);
  (await dir.openStore("edge")).write("a", 1);
  await dir.close();
  expect(readFileSync(join(path, "edge.json"), "utf8")).toBe('{"format":1,"value":{"a":1}}\n');
  expect(statSync(join(path, "edge.json")).mode & 0o777).toBe(0o600);
});

test("flush writes the values before it resolves", async () => {
  const path = tempDir();
  const store = await (await open(path)).openStore("edge");
  store.write("paused", true);
  await store.flush?.();
  expect(JSON.parse(readFileSync(join(path, "edge.json"), "utf8")).value).toEqual({ paused: true });
});

test("a background write that started earlier never undoes flush", async () => {
  const path = tempDir();
  const dir = await open(path);
  const store = await dir.openStore("edge");
  store.write("paused", false);
  store.write("paused", true);
  await store.flush?.();
  let isClosed = false;
  const closed = dir.close().then(() => {
    isClosed = true;
  });
  while (!isClosed) {
    await new Promise((resolve) => setImmediate(resolve));
    expect(readFileSync(join(path, "edge.json"), "utf8")).toContain('"paused":true');
  }
  await closed;
  expect(readdirSync(path).filter((name) => name.endsWith(".tmp"))).toEqual([]);
});

test("flush rejects if the state cannot be written", async () => {
  const path = tempDir();
  const store = await (await open(path)).openStore("edge");
  mkdirSync(join(path, "edge.json", "blocker"), { recursive: true });
  await expect(store.flush?.()).rejects.toThrow(`cannot write ${join(path, "edge.json")}`);
});
