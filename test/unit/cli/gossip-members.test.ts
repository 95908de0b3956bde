import { expect, test, vi } from "vitest";
import { runCommandLine } from "../../../src/cli/main.js";
import { FakeTerminal } from "../../support/cli/fake-terminal.js";
import { createMember } from "../../support/members.js";
import { TestRpcServer } from "../../support/rpc/test-server.js";

/** Runs a command, and returns whether it made a request that the agent can take for a script's listing. */
async function listsAsScript(line: string): Promise<boolean> {
  const agent = await TestRpcServer.start();
  agent.api.memberList = [createMember("lb", { tags: { balancer: "edge" } })];
  agent.api.onQuery = () => [{ kind: "done" }];
  const members = vi.spyOn(agent.api, "members");
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `${agent.host}:${agent.port}` });
  await runCommandLine(line.split(" "), terminal);
  expect(members).toHaveBeenCalled();
  return members.mock.calls.some(([filter]) => filter?.ignorePool !== true);
}

test.for([
  "wait -timeout=0 -lb-applied",
  "wait -timeout=0 -lb-applied -name=lb",
  "wait -timeout=0 -agree",
  "members -agree",
  "why lb",
  "lb pause -timeout=100ms",
  "query -early -timeout=100ms load",
])("%s asks only for the gossip members", async (line) => {
  expect(await listsAsScript(line)).toBe(false);
});

test("wait -members lets the agent decide, so that a pool's script counts the rotation", async () => {
  expect(await listsAsScript("wait -timeout=0 -members=1")).toBe(true);
});
