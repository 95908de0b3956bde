import { expect, test } from "vitest";
import { runCliCommand } from "../../../support/cli/run-command.js";
import { TestRpcServer } from "../../../support/rpc/test-server.js";

const setWarning =
  'Warning: the argument "role=api" is ignored; to set a tag, put -set before it.\n';
const bareWarning =
  'Warning: the argument "canary" is ignored; use -set KEY=VALUE to set a tag, or -delete KEY to delete one.\n';
const keysWarning =
  "Warning: arguments without a flag are ignored; use -list, -install KEY, -use KEY or -remove KEY.\n";

test.for([
  ["tags", "role=api", setWarning],
  ["tags", "canary", bareWarning],
  ["tags -set a=1", "role=api", setWarning],
  ["tags -delete a", "canary", bareWarning],
  ["tags -set a=1", "–rpc-auth=secret", ""],
  ["keys", "list", keysWarning],
])("%s ignores the argument %s and prints %j", async ([line, argument, stderr]) => {
  const agent = await TestRpcServer.start();
  const args = line.split(" ");
  const withoutArgument = await runCliCommand(agent, ...args);
  expect(await runCliCommand(agent, ...args, argument)).toEqual({ ...withoutArgument, stderr });
});
