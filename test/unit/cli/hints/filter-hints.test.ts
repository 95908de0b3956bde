import { expect, test } from "vitest";
import { runAtTerminal, runCliCommand } from "../../../support/cli/run-command.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

const statusHint = (status: string): string =>
  `Warning: "${status}" is not a member status (expected alive, leaving, left or failed).\n`;

test.for([
  ["role=web", 'Warning: the argument "role=web" is ignored; to filter by tag, use -tag.\n'],
  ["web1", 'Warning: the argument "web1" is ignored; to filter by name, use -name.\n'],
  ["alive", 'Warning: the argument "alive" is ignored; to filter by status, use -status.\n'],
  ["-status up", statusHint("up")],
  ["-status Alive -format json", statusHint("Alive")],
  ["-status alive,failed", statusHint("alive,failed")],
  ["-status failed", ""],
  ["-status alive|left", ""],
  ["-status le.*", ""],
  ["-tag role=web", ""],
])("members %s prints %j at a terminal, and no hint elsewhere", async ([line, stderr]) => {
  const agent = await TestRpcServer.start();
  const args = ["members", ...line.split(" ")];
  const piped = await runCliCommand(agent, ...args);
  expect(piped).toMatchObject({ code: 0, stderr: "" });
  expect(await runAtTerminal(agent, ...args)).toEqual({ ...piped, stderr });
});
