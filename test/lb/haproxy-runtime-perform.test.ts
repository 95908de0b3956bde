import { expect, test } from "vitest";
import { performSteps } from "../../src/lb/haproxy/runtime-perform.js";
import type { RuntimeStep } from "../../src/lb/model.js";

const step = (name: string, ...commands: string[]): RuntimeStep => ({
  description: name,
  urgent: false,
  commands: commands.map((command) => `set server web/${name} ${command}`),
});

const admission = step("s01", "addr 10.0.0.2 port 80", "weight 100", "state ready");
const removal = step("s02", "state maint");

/** Creates a fake HAProxy that applies an address change only after `polls` state queries. */
function haproxy(version: string, looks: number) {
  const asked: string[][] = [];
  let where = "10.0.0.1";
  let left = Number.POSITIVE_INFINITY;
  /** The addresses that s01 had when it was set to ready. */
  const readyAt: string[] = [];
  const answerTo = (command: string): string => {
    if (command === "show info") return `Version: ${version}\nPid: 7\nStart_time_sec: 9`;
    if (command.startsWith("show servers")) {
      if (left === 0) where = "10.0.0.2";
      left -= 1;
      return `1\n# be_name srv_name srv_addr srv_port\nweb s01 ${where} 80\nweb s02 10.0.0.3 80`;
    }
    if (command.includes(" addr ")) left = looks;
    if (command.includes(" addr ") && looks === 0) where = "10.0.0.2";
    if (command === "set server web/s01 state ready") readyAt.push(where);
    if (command.includes("nobody")) return "No such server.";
    return command.includes(" addr ") ? "IP changed from '10.0.0.1' to '10.0.0.2'" : "";
  };
  const ask = async (commands: readonly string[]): Promise<readonly string[]> => {
    if (commands.length > 0) asked.push([...commands]);
    return commands.map(answerTo);
  };
  return { socket: { path: "/socket", send: ask }, asked, readyAt };
}

test.for(["2.9.1", "3.0.11-1+deb13u4", "3.2.26-1"])(
  "enables a server only after its address change is visible on HAProxy %s",
  async (version) => {
    const { readyAt, socket } = haproxy(version, 3);
    await performSteps(socket, [admission, removal]);
    expect(readyAt).toEqual(["10.0.0.2"]);
  },
);

test("sends all commands in one batch on HAProxy 2.6", async () => {
  const { asked, readyAt, socket } = haproxy("2.6.12-1", 0);
  await performSteps(socket, [admission, removal]);
  expect(asked).toEqual([["show info"], [...admission.commands, ...removal.commands]]);
  expect(readyAt).toEqual(["10.0.0.2"]);
});

test("skips a server whose address change times out and applies the other steps", async () => {
  const { asked, readyAt, socket } = haproxy("3.2.26", Number.POSITIVE_INFINITY);
  await performSteps(socket, [admission, removal]);
  expect(asked.at(-1)).toEqual(removal.commands);
  expect(readyAt).toEqual([]);
});

test("reports a rejected command after running the rest, and aborts if the process has changed", async () => {
  const { asked, socket } = haproxy("3.2.26", 0);
  const refused = step("nobody", "weight 1");
  await expect(performSteps(socket, [refused, removal])).rejects.toThrow(
    'refused "set server web/nobody weight 1": No such server.',
  );
  expect(asked.at(-1)).toContain(removal.commands[0]);
  await expect(performSteps(socket, [removal], "7@8")).rejects.toThrow("process 7@9, before 7@8");
});
