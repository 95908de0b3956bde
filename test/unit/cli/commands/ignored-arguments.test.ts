import { expect, test } from "vitest";
import { runAtTerminal, runCliCommand } from "../../../support/cli/run-command.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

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
  ["keys", "list", keysWarning],
])(
  "%s ignores the argument %s and prints %j only at a terminal",
  async ([line, argument, stderr]) => {
    const agent = await TestRpcServer.start();
    const args = line.split(" ");
    const withoutArgument = await runCliCommand(agent, ...args);
    expect(await runCliCommand(agent, ...args, argument)).toEqual(withoutArgument);
    expect(await runAtTerminal(agent, ...args, argument)).toEqual({ ...withoutArgument, stderr });
  },
);
