import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { runTest as test } from "../../support/agent/run-fixture.ts";

/** Returns the environment that runs `code` in gossipd's process before its own code. */
function preload(directory: string, code: string): Record<string, string> {
  const path = join(directory, "preload.cjs");
  writeFileSync(path, code);
  return { NODE_OPTIONS: `--require ${path}` };
}

/** Returns code that sends `signal` as soon as the launcher's JavaScript loads its first module. */
function signalOnFirstRequire(signal: string): string {
  return `const { prototype } = require("node:module");
    const original = prototype.require;
    prototype.require = function (name) {
      prototype.require = original;
      process.kill(process.pid, "${signal}");
      return original.call(this, name);
    };`;
}

/** Code that sends SIGUSR1 while there is no listener, and waits for the debugger to open. */
const earlySigusr1 = `const { url } = require("node:inspector");
  process.debugPort = 0;
  process.kill(process.pid, "SIGUSR1");
  while (url() === undefined);`;

test("the agent ignores the signals that it has no use for", async ({ peer }) => {
  const agent = await peer();
  const signals = ["SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGXCPU", "SIGIO"] as const;
  for (const signal of signals) agent.signal(signal);
  expect(await agent.members()).toMatchObject([{ status: "alive" }]);
  await agent.stop();
  expect(await agent.exited).toBe(0);
});

test("the agent survives a SIGHUP while its code is loading", async ({ directory, peer }) => {
  const agent = await peer([], { env: preload(directory, signalOnFirstRequire("SIGHUP")) });
  expect(await agent.members()).toMatchObject([{ status: "alive" }]);
});

test("closes the debugger that an early SIGUSR1 has opened", async ({ directory, script }) => {
  const code = `${earlySigusr1} process.on("SIGURG", () => console.log("debugger:", url()));`;
  const proc = script("kill -URG $PPID; exec sleep 600", { env: preload(directory, code) });
  await proc.waitForOutput("debugger:");
  expect(proc.stdout).toBe("debugger: undefined\n");
});

test.for([
  { signal: "SIGWINCH", format: "text", loading: "gossipd" },
  { signal: "SIGUSR1", format: "json", loading: "gossipd" },
  { signal: "SIGUSR1", format: "text", loading: "Node.js" },
])(
  "the stop signal $signal ends gossipd run while $loading is loading ($format log)",
  async ({ format, loading, signal }, { directory, script }) => {
    const proc = script("echo started; exec sleep 600", {
      flags: [`-stop-signal=${signal}`, `-log-format=${format}`],
      env: preload(directory, loading === "Node.js" ? earlySigusr1 : signalOnFirstRequire(signal)),
    });
    expect(await proc.exited).toBe(143);
    expect(proc.stderr).toContain("Caught signal: terminated");
    expect(proc.stdout).toBe("");
  },
);

test("gossipd run does not forward an unused signal, unless it is the stop signal", async ({
  script,
}) => {
  const traps = "trap 'echo XCPU' XCPU; trap 'echo VTALRM; exit' VTALRM";
  const proc = script(`${traps}; echo up; while :; do sleep 0.05; done`, {
    flags: ["-stop-signal=VTALRM", "-stop-main-only"],
  });
  await proc.waitForOutput("up\n");
  proc.signal("SIGXCPU");
  proc.signal("SIGVTALRM");
  await proc.exited;
  expect(proc.stdout).toBe("up\nVTALRM\n");
});
