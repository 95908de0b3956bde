import { expect, test, vi } from "vitest";
import { runCommandLine } from "../../../src/cli/main.ts";
import { FakeTerminal } from "../../support/cli/fake-terminal.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { createMember } from "../../support/members.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

/** Runs a command, and returns the filters of its requests for the members. */
async function recordFilters(line: string) {
  const agent = await TestRpcServer.start();
  agent.api.memberList = [createMember("lb", { tags: { balancer: "edge" } })];
  agent.api.onQuery = () => [{ kind: "done" }];
  const members = vi.spyOn(agent.api, "members");
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `${agent.host}:${agent.port}` });
  const exited = runCommandLine(line.split(" "), terminal);
  if (line.includes("-watch")) {
    await eventually("the first list", () => terminal.stdout !== "");
    terminal.interrupt();
  }
  await exited;
  expect(members).toHaveBeenCalled();
  return members.mock.calls.map(([filter]) => filter);
}

test.for([
  "wait -timeout=0 -lb-applied",
  "wait -timeout=0 -lb-applied -name=lb",
  "wait -timeout=0 -agree",
  "members -agree",
  "members -watch",
  "reachability",
  "why lb",
  "lb pause -timeout=100ms",
  "query -early -timeout=100ms load",
])("%s asks only for the gossip members", async (line) => {
  for (const filter of await recordFilters(line)) expect(filter?.ignorePool).toBe(true);
});

test("wait -members lets the agent decide, so that a pool's script counts the rotation", async () => {
  expect(await recordFilters("wait -timeout=0 -members=1")).toMatchObject([
    { countOnly: true, ignorePool: undefined },
  ]);
});
