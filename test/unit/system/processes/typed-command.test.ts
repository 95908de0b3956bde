import { expect, test } from "vitest";
import { isTypedCommand } from "../../../../src/system/processes/typed-command.ts";

const runStart = 1_000;

/** The agent is a job of the shell 10. The other shells lead terminals of their own. */
const agent = { pid: 11, ppid: 10, pgid: 11, session: 10, startTicks: 20 };
const processes = [
  { pid: 10, ppid: 1, pgid: 10, session: 10, startTicks: 10 },
  agent,
  { pid: 12, ppid: 11, pgid: 12, session: 10, startTicks: 30 },
  { pid: 20, ppid: 1, pgid: 20, session: 20, startTicks: runStart - 1 },
  { pid: 30, ppid: 1, pgid: 30, session: 30, startTicks: runStart },
  { pid: 40, ppid: 12, pgid: 40, session: 40, startTicks: 40 },
  // Each pair is a program and the leader of a terminal that it has opened: a typed sudo, sshd, and
  // a sudo that is the only command of a new terminal.
  { pid: 60, ppid: 20, pgid: 60, foregroundPgid: 60, session: 20, startTicks: runStart },
  { pid: 61, ppid: 60, pgid: 61, session: 61, startTicks: runStart },
  { pid: 70, ppid: 1, pgid: 70, foregroundPgid: -1, session: 70, startTicks: runStart },
  { pid: 71, ppid: 70, pgid: 71, session: 71, startTicks: runStart },
  { pid: 80, ppid: 70, pgid: 80, foregroundPgid: 80, session: 80, startTicks: runStart },
  { pid: 81, ppid: 80, pgid: 81, session: 81, startTicks: runStart },
];

const readEntry = (wanted) =>
  wanted === "self" ? agent : processes.find(({ pid }) => pid === wanted);

test.for([
  ["the foreground job of an older terminal", { ppid: 20, session: 20 }, true],
  [
    "a child of such a job, as under watch",
    { ppid: 20, session: 20, pgid: 20, foregroundPgid: 20 },
    true,
  ],
  ["the only command of a new terminal", { ppid: 0, session: 99 }, true],
  ["a command in the shell that has the agent in its background", { ppid: 10, session: 10 }, true],
  ["a command in a login that the application has accepted", { ppid: 40, session: 40 }, true],
  ["a command on the terminal of a typed sudo", { ppid: 61, session: 61 }, true],
  ["a part of a script on the terminal of a typed sudo", { ppid: 62, session: 61 }, true],
  ["the only command of sudo on a new terminal", { ppid: 81, session: 81 }, true],
  ["a part of a script that sudo runs on a new terminal", { ppid: 82, session: 81 }, false],
  ["a part of a script on the terminal of sshd", { ppid: 71, session: 71 }, false],
  ["a process without a terminal", { ppid: 0, session: 99, foregroundPgid: -1 }, false],
  ["a background job", { ppid: 20, session: 20, foregroundPgid: 20 }, false],
  ["a part of a script on a new terminal", { ppid: 30, session: 30 }, false],
  ["a process whose session leader is hidden", { ppid: 50, session: 50 }, false],
  [
    "a process whose job is in another PID namespace",
    { ppid: 0, session: 20, pgid: 0, foregroundPgid: 0 },
    false,
  ],
  ["a process in the agent's job", { ppid: 10, session: 10, pgid: 11, foregroundPgid: 11 }, false],
  ["a child of the application", { ppid: 12, session: 10, pgid: 12, foregroundPgid: 12 }, false],
] as const)("%s, %j, is a typed command: %s", ([, fields, expected]) => {
  const command = { pid: 99, pgid: 99, foregroundPgid: 99, startTicks: runStart + 1, ...fields };
  expect(isTypedCommand(command, runStart, readEntry)).toBe(expected);
});
