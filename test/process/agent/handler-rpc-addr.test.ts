import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest as test } from "../../support/agent/agent-fixture.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { eventually } from "../../support/harness/waiting.ts";

test("CLI commands in a handler connect to the agent that runs the handler", async ({
  directory,
  start,
}) => {
  const outputFile = join(directory, "answer");
  const members = `'${process.execPath}' '${gossipdBin}' members`;
  const script = `${members} >'${outputFile}.new'; mv '${outputFile}.new' '${outputFile}'`;
  const agent = await start([`-event-handler=member-join=${script}`], {
    env: { SERF_RPC_ADDR: "" },
  });
  await eventually("the handler has written its output", () => existsSync(outputFile));
  expect(readFileSync(outputFile, "utf8")).toBe(`a  ${agent.gossip}  alive\n`);
});

test("keeps an explicit SERF_RPC_ADDR in a handler's environment", async ({ directory, start }) => {
  const outputFile = join(directory, "answer");
  const script = `echo $SERF_RPC_ADDR >'${outputFile}.new'; mv '${outputFile}.new' '${outputFile}'`;
  await start([`-event-handler=member-join=${script}`], { env: { SERF_RPC_ADDR: "10.0.0.2:2" } });
  await eventually("the handler ran", () => existsSync(outputFile));
  expect(readFileSync(outputFile, "utf8")).toBe("10.0.0.2:2\n");
});
