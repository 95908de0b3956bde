// These tests replace the operating system and the clock, to check the order and the timing of
// signals. application.test.ts and the tests of `gossipd run` use real processes and terminals.
import childProcess from "node:child_process";
import { EventEmitter } from "node:events";
import fs from "node:fs";
import tty from "node:tty";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { ApplicationProcess } from "../../../src/supervise/application.ts";
import { replaceBuiltin } from "../../support/system/replace-builtin.ts";

/** Linux never assigns this PID. */
const pid = 4_194_304;

const advance = (time = 0) => vi.advanceTimersByTimeAsync(time);

/** `terminals` lists the descriptors that are a terminal. The agent's process group is 10. */
function start({
  terminals = [],
  foregroundGroup = 10,
  ignoresTerm = false,
  catchesTerm = false,
  catchesHangUp = false,
  ...overrides
} = {}) {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const state = { isGroupAlive: true, isOrphaned: false, exit: undefined, watched: undefined };
  const signals: string[] = [];
  const groupPipe = new EventEmitter();
  const child = Object.assign(new EventEmitter(), { pid, stdio: [null, null, null, groupPipe] });
  const procFiles = {
    "/proc/self/stat": `10 (gossipd) R 1 10 10 34816 ${foregroundGroup}${" 0".repeat(44)}\n`,
    [`/proc/${pid}/status`]: `Name:\tsh\nSigIgn:\t000000000000${ignoresTerm ? 4 : 0}000\nSigCgt:\t000000000000${catchesTerm ? 4 : 0}00${catchesHangUp ? 3 : 2}\n`,
  };
  const { readFileSync } = fs;
  replaceBuiltin(
    fs,
    "readFileSync",
    (path, options) => procFiles[path] ?? readFileSync(path, options),
  );
  replaceBuiltin(tty, "isatty", (fd) => terminals.includes(fd));
  const spawn = replaceBuiltin(childProcess, "spawn", () => child);
  replaceBuiltin(process, "kill", (target, signal) => {
    if (signal !== 0) signals.push(`${signal} ${{ [pid]: "main", [-pid]: "group" }[target]}`);
    if (!state.isGroupAlive) throw Object.assign(new Error("kill ESRCH"), { code: "ESRCH" });
    return true;
  });
  const application = new ApplicationProcess(
    { program: "sh", args: ["-i"], environment: {}, ...overrides },
    { prepareSpawn: (env) => env, watch: (watched) => Object.assign(state, { watched }) },
  );
  void application.orphaned.then(() => Object.assign(state, { isOrphaned: true }));
  void application.ended.then((exit) => Object.assign(state, { exit }));
  const [file, args, options] = spawn.mock.calls[0];
  return {
    application,
    signals,
    state,
    spawned: { command: [file, ...args], ...options },
    reportGroup: () => groupPipe.emit("data", Buffer.from(`${pid}\n`)),
    exitMain: ({ status = 0, leavesWorkers = false } = {}) => {
      state.isGroupAlive = leavesWorkers;
      child.emit("close", status, null);
      return advance();
    },
  };
}

test("spawns the program directly, in its own session and with the agent's stdio", () => {
  expect(start().spawned).toEqual({
    command: ["sh", "-i"],
    env: {},
    stdio: [0, 1, 2],
    detached: true,
  });
});

test("forwards a signal to the main process only", () => {
  const { application, signals } = start({ catchesHangUp: true });
  application.signal("SIGHUP");
  expect(signals).toEqual(["SIGHUP main"]);
});

test.for([
  { stopsMainOnly: undefined, target: "group" },
  { stopsMainOnly: true, target: "main" },
])(
  "sends one stop signal to $target, and kills the group only on request",
  async ({ stopsMainOnly, target }) => {
    const { application, signals } = start({ stopsMainOnly, ignoresTerm: true });
    application.stop("SIGTERM");
    application.stop("SIGQUIT");
    await advance(600_000);
    expect(signals.splice(0)).toEqual([`SIGTERM ${target}`, "SIGCONT group"]);
    application.kill();
    expect(signals).toEqual(["SIGKILL group"]);
  },
);

test.for([
  { signal: "SIGTERM", catchesTerm: true, stopsMainOnly: undefined, target: "main" },
  { signal: "SIGTERM", catchesTerm: false, stopsMainOnly: undefined, target: "group" },
  { signal: "SIGTERM", catchesTerm: true, stopsMainOnly: false, target: "group" },
  { signal: "SIGQUIT", catchesTerm: true, stopsMainOnly: undefined, target: "group" },
  // Like every shell, the process catches SIGINT.
  { signal: "SIGINT", catchesTerm: true, stopsMainOnly: undefined, target: "main" },
  { signal: "SIGINT", catchesTerm: false, stopsMainOnly: undefined, target: "group" },
])(
  "sends $signal to $target (catches SIGTERM: $catchesTerm, stopsMainOnly: $stopsMainOnly)",
  ({ signal, target, ...overrides }) => {
    const { application, signals } = start(overrides);
    application.stop(signal);
    expect(signals).toEqual([`${signal} ${target}`, "SIGCONT group"]);
  },
);

test("releases the process group and leaves no timer when the application has exited", async () => {
  const { application, exitMain, signals, state } = start();
  expect(state.watched).toBe(pid);
  application.stop("SIGTERM");
  await exitMain();
  expect(state).toMatchObject({ watched: undefined, isOrphaned: false, exit: { status: 0 } });
  expect(vi.getTimerCount()).toBe(0);
  application.kill();
  await advance();
  expect(signals).toEqual(["SIGTERM group", "SIGCONT group"]);
});

describe("workers that outlive the main process", () => {
  test.for([false, true])(
    "are terminated before the exit is reported (stopsMainOnly: %s)",
    async (stopsMainOnly) => {
      const { exitMain, signals, state } = start({ stopsMainOnly });
      await exitMain({ status: 3, leavesWorkers: true });
      expect(signals).toEqual(["SIGTERM group", "SIGCONT group"]);
      expect(state).toMatchObject({ isOrphaned: true, exit: undefined });
      state.isGroupAlive = false;
      await advance(20);
      expect(state.exit).toEqual({ kind: "exited", status: 3 });
    },
  );

  test.for([
    { stopsMainOnly: false, expected: [] },
    { stopsMainOnly: true, expected: ["SIGTERM group"] },
  ])(
    "get one signal during a stop (stopsMainOnly: $stopsMainOnly)",
    async ({ expected, stopsMainOnly }) => {
      const { application, exitMain, signals } = start({ stopsMainOnly });
      application.stop("SIGQUIT");
      signals.length = 0;
      await exitMain({ leavesWorkers: true });
      await advance(4_999);
      expect(signals).toEqual(expected);
    },
  );

  test("are abandoned as zombies two seconds after they were killed", async () => {
    const { application, exitMain, signals, state } = start();
    await exitMain({ leavesWorkers: true });
    await advance(2_000);
    application.kill();
    expect(signals.at(-1)).toBe("SIGKILL group");
    await advance(2_000);
    expect(state.exit).toBeUndefined();
    // Another SIGKILL must not extend the wait.
    application.kill();
    await advance(20);
    expect(state.exit).toEqual({ kind: "exited", status: 0 });
  });
});

describe("in a terminal", () => {
  const terminals = [0, 1];

  test.for([
    { title: "stdin is a pipe", terminals: [1] },
    { title: "stdout is a pipe", terminals: [0] },
    { title: "the agent is a background job", foregroundGroup: 11 },
    { title: "the application inherits sockets", sockets: [3] },
    { title: "the program does not exist", program: "/missing" },
  ])("leaves the application in the background if $title", (overrides) => {
    expect(start({ terminals, ...overrides }).spawned.detached).toBe(true);
  });

  test.for([
    { environment: { TOKEN: "x" }, prefix: [] },
    { environment: { TOKEN: "x", "a.b": "1" }, prefix: ["/usr/bin/env", "a.b=1"] },
  ])(
    "passes only the variables that a shell would drop as arguments: $prefix",
    ({ environment, prefix }) => {
      expect(start({ terminals, environment }).spawned.command.slice(4)).toEqual([
        ...prefix,
        "sh",
        "-i",
      ]);
    },
  );

  test.for([
    { ignoresTerm: false, signal: "SIGTERM" },
    { ignoresTerm: true, signal: "SIGHUP" },
  ])(
    "stops with $signal once the group is known (ignores SIGTERM: $ignoresTerm)",
    async ({ ignoresTerm, signal }) => {
      const { application, reportGroup, signals } = start({ terminals, ignoresTerm });
      application.stop("SIGTERM");
      await advance();
      expect(signals).toEqual([]);
      reportGroup();
      await advance();
      expect(signals).toEqual([`${signal} group`, "SIGCONT group"]);
    },
  );

  test.for([
    { status: 130, kind: "interrupted" },
    { status: 1, kind: "exited" },
  ])("reports exit status $status as $kind", async (exit) => {
    const { exitMain, reportGroup, state } = start({ terminals });
    reportGroup();
    await exitMain(exit);
    expect(state.exit).toEqual(exit);
  });
});
