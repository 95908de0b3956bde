import { expect, test } from "vitest";
import { applyRuntimeSteps } from "../../../../../src/proxies/haproxy/runtime/executor.ts";
import type { RuntimeStep } from "../../../../../src/rotation/model/live-state.ts";

const step = (name: string, ...commands: string[]): RuntimeStep => ({
  description: name,
  urgent: false,
  commands: commands.map((command) => `set server web/${name} ${command}`),
});

const addition = step("s01", "addr 10.0.0.2 port 80", "weight 100", "state ready");
const removal = step("s02", "state maint");

/** Creates a fake HAProxy that applies an address change only after `polls` state queries. */
function createFakeHaproxy(version: string, polls: number) {
  const batches: string[][] = [];
  let address = "10.0.0.1";
  let remainingPolls = Number.POSITIVE_INFINITY;
  /** The addresses that s01 had when it was set to ready. */
  const readyAt: string[] = [];
  const respond = (command: string): string => {
    if (command === "show info") return `Version: ${version}\nPid: 7\nStart_time_sec: 9`;
    if (command.startsWith("show servers")) {
      if (remainingPolls === 0) address = "10.0.0.2";
      remainingPolls -= 1;
      return `1\n# be_name srv_name srv_addr srv_port\nweb s01 ${address} 80\nweb s02 10.0.0.3 80`;
    }
    if (command.includes(" addr ")) remainingPolls = polls;
    if (command.includes(" addr ") && polls === 0) address = "10.0.0.2";
    if (command === "set server web/s01 state ready") readyAt.push(address);
    if (command.includes("nobody")) return "No such server.";
    return command.includes(" addr ") ? "IP changed from '10.0.0.1' to '10.0.0.2'" : "";
  };
  const ask = async (commands: readonly string[]): Promise<readonly string[]> => {
    if (commands.length > 0) batches.push([...commands]);
    return commands.map(respond);
  };
  return { socket: { path: "/socket", send: ask }, asked: batches, readyAt };
}

test.for(["2.9.1", "3.0.11-1+deb13u4", "3.2.26-1"])(
  "enables a server only after its address change is visible on HAProxy %s",
  async (version) => {
    const { readyAt, socket } = createFakeHaproxy(version, 3);
    await applyRuntimeSteps(socket, [addition, removal]);
    expect(readyAt).toEqual(["10.0.0.2"]);
  },
);

test("sends all commands in one batch on HAProxy 2.6", async () => {
  const { asked: batches, readyAt, socket } = createFakeHaproxy("2.6.12-1", 0);
  await applyRuntimeSteps(socket, [addition, removal]);
  expect(batches).toEqual([["show info"], [...addition.commands, ...removal.commands]]);
  expect(readyAt).toEqual(["10.0.0.2"]);
});

test("skips a server whose address change times out and applies the other steps", async () => {
  const { asked: batches, readyAt, socket } = createFakeHaproxy("3.2.26", Number.POSITIVE_INFINITY);
  await applyRuntimeSteps(socket, [addition, removal]);
  expect(batches.at(-1)).toEqual(removal.commands);
  expect(readyAt).toEqual([]);
});

test("applyRuntimeSteps runs the remaining steps before reporting a rejected command, but aborts if the HAProxy process has changed", async () => {
  const { asked: batches, socket } = createFakeHaproxy("3.2.26", 0);
  const rejectedStep = step("nobody", "weight 1");
  expect(await applyRuntimeSteps(socket, [rejectedStep, removal])).toEqual([
    { step: rejectedStep, command: "set server web/nobody weight 1", response: "No such server." },
  ]);
  expect(batches.at(-1)).toContain(removal.commands[0]);
  await expect(applyRuntimeSteps(socket, [removal], "7@8")).rejects.toThrow(
    "process 7@9, previously 7@8",
  );
});

test("skips a pool's planned drains, but not its urgent steps, if a server cannot be added", async () => {
  const { asked: batches, socket } = createFakeHaproxy("2.6.12", 0);
  const commands = ["add server web/nobody 10.0.0.9:80", "set server web/nobody state ready"];
  const refusals = await applyRuntimeSteps(socket, [
    { description: "add", urgent: false, commands, pool: "web" },
    { ...step("s02", "state drain"), pool: "web" },
    { ...step("s03", "state maint"), pool: "web", urgent: true },
    { ...step("s04", "state drain"), pool: "api" },
  ]);
  expect(refusals.map(({ command }) => command)).toEqual([commands[0]]);
  expect(batches.at(-1)).toEqual([
    "set server web/s03 state maint",
    "set server web/s04 state drain",
  ]);
});
