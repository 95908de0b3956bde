import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import fs, {
  existsSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import os from "node:os";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import { createHealthFileWriter } from "../../../../src/agent/components/health-file.ts";
import type { AgentHealthInput } from "../../../../src/observe/health.ts";
import { asUnprivilegedUser } from "../../../support/system/ordinary-user.ts";
import { replaceBuiltin } from "../../../support/system/replace-builtin.ts";

const launcher = fileURLToPath(new URL("../../../../docker/image/gossipd.sh", import.meta.url));

/**
 * The launcher's result when it falls back to querying the agent. That fails with 127 here, because
 * the image's Node.js is missing.
 */
const fallback = { status: 127, stdout: "" };

/** Creates a health file component and a function that runs the image's launcher against it. */
function setUpHealthFile(overrides: Partial<AgentHealthInput> = {}) {
  let health: AgentHealthInput = { name: "web", state: "", self: undefined, ...overrides };
  const address = `127.0.0.1:${randomInt(2 ** 40)}`;
  const path = `/dev/shm/gossipd-health-${address}`;
  const env: NodeJS.ProcessEnv = { GOSSIPD_HEALTH_FILE: path };
  const file = createHealthFileWriter(env, { rpc: "127.0.0.1:7373" }, () => health);
  if (file === undefined) throw new Error("no file");
  onTestFinished(() => file.stop());
  file.listen();
  const run = (...args: readonly string[]) => {
    const { status, stdout } = spawnSync("sh", [launcher, "gossipd", "", ...args], {
      env: { SERF_RPC_ADDR: address },
      encoding: "utf8",
    });
    return { status, stdout };
  };
  const setState = (state: string): void => {
    health = { ...health, state };
    file.onMembersChanged();
  };
  return { setState, env, file, path, run };
}

test.for([
  [{}, "web is healthy: responding to RPC"],
  [{ state: "ready" }, "web is healthy: responding to RPC, state ready"],
  [{ name: " a\\tb $(id) * " }, " a\\tb $(id) *  is healthy: responding to RPC"],
  [{ name: "two\nlines" }, "two\\nlines is healthy: responding to RPC"],
] as const)(
  "health prints the message from the health file when the agent's health is %j",
  ([health, text]) => {
    expect(setUpHealthFile(health).run("health")).toEqual({ status: 0, stdout: `${text}\n` });
  },
);

test("health -ready reads the health file, and other flags make it query the agent", () => {
  const { run } = setUpHealthFile({ state: "maint" });
  expect(run("health").status).toBe(0);
  const stdout = "web is not ready: its state is maint\n";
  expect(run("health", "-ready")).toEqual({ status: 1, stdout });
  expect(run("health", "-timeout", "1s")).toEqual(fallback);
});

test("writes a state change immediately once the minimum write interval has passed", () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const { setState, run } = setUpHealthFile({ state: "starting" });
  expect(run("health").status).toBe(1);
  vi.advanceTimersByTime(100);
  setState("ready");
  expect(run("health").status).toBe(0);
});

test.for([
  { title: "in place if nothing else changed", uptime: 992, isInPlace: true },
  { title: "in a new file if it needs another digit", uptime: 995, isInPlace: false },
  {
    title: "in a new file if the file was removed",
    uptime: 992,
    isInPlace: false,
    disturb: rmSync,
  },
])("renews the expiry time $title", ({ disturb, isInPlace, uptime }) => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const clock = replaceBuiltin(os, "uptime", () => 990);
  const { path } = setUpHealthFile();
  const [text, { ino }] = [readFileSync(path, "utf8"), statSync(path)];
  disturb?.(path);
  clock.mockReturnValue(uptime);
  vi.advanceTimersByTime(2_000);
  expect(readFileSync(path, "utf8")).toBe(text.replace(/^995/, String(uptime + 5)));
  expect(statSync(path).ino === ino).toBe(isInPlace);
});

test.for<[string, (text: string) => string]>([
  ["stale", (text) => text.replace(/^\d+/, "1")],
  ["from a process that has exited", (text) => text.replace(/ \d+ /, " 999999999 ")],
  ["from an earlier process with the same PID", (text) => text.replace(/\d+(?=\n)/, "7")],
  ["truncated", (text) => text.slice(0, text.indexOf("\n"))],
])("the health command falls back to querying the agent if the health file is %s", ([, change]) => {
  const { path, run } = setUpHealthFile();
  writeFileSync(path, change(readFileSync(path, "utf8")));
  expect(run("health")).toEqual(fallback);
});

test("the health command falls back to querying the agent if the health file is a symlink", () => {
  const { path, run } = setUpHealthFile();
  renameSync(path, `${path}.real`);
  onTestFinished(() => rmSync(`${path}.real`));
  symlinkSync(`${path}.real`, path);
  expect(run("health")).toEqual(fallback);
});

test("stops cleanly and removes its temporary file when another user owns the health file", async () => {
  const { file, path } = setUpHealthFile();
  const foreign = readFileSync(path);
  rmSync(path);
  writeFileSync(path, foreign);
  await asUnprivilegedUser(() => {
    file.listen();
    file.stop();
  });
  if (process.geteuid?.() === 0) expect(readFileSync(path)).toEqual(foreign);
  expect(existsSync(`${path}.${process.pid}`)).toBe(false);
  rmSync(path, { force: true });
});

test("removes the health file on stop and hides its variable from handlers", () => {
  const { env, file, path, run } = setUpHealthFile();
  expect(env).toEqual({});
  file.stop();
  expect(existsSync(path)).toBe(false);
  expect(run("health")).toEqual(fallback);
});

test("writes no health file if the agent does not listen on the default RPC address", () => {
  const path = `/dev/shm/gossipd-health-${randomInt(2 ** 40)}`;
  const listeners = { rpc: "127.0.0.1:7374" };
  createHealthFileWriter({ GOSSIPD_HEALTH_FILE: path }, listeners, () =>
    expect.fail("asked"),
  )?.listen();
  expect(existsSync(path)).toBe(false);
});

test("keeps the health file private, and closes it when it is replaced or removed", () => {
  const opened = replaceBuiltin(fs, "openSync", fs.openSync);
  const closed = replaceBuiltin(fs, "closeSync", fs.closeSync);
  const { file, path } = setUpHealthFile();
  expect(statSync(path).mode & 0o777).toBe(0o600);
  rmSync(path);
  file.listen();
  file.stop();
  expect(closed).toHaveBeenCalledTimes(opened.mock.calls.length);
});
