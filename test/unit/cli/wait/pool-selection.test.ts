import { expect, test } from "vitest";
import { createMemberListDigest } from "../../../../src/cli/members/agreement.ts";
import {
  handleMemberListRequest,
  memberListQueryName,
} from "../../../../src/observe/view/view-query.ts";
import { runAtTerminal, runCliCommand } from "../../../support/cli/run-command.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

const hosts = ["lb1", "lb2"].map((name) => createMember(name, { tags: { balancer: "edge" } }));
const unselected = { state: "out", verdict: "out" };
const drained = { ...unselected, reason: "drain requested" };

const warning =
  'Warning: no pool selects lb1. If you meant another member, run "gossipd ready -no-wait lb1" and repeat the command with that member\'s name.\n';

/**
 * Starts the fake agent lb1, whose own balancer does not select it. `getLines` returns the response of
 * lb2, which does not know lb1 until it has received `lag` queries about its member list.
 */
async function startCluster(getLines: (knowsMember: boolean) => readonly object[], lag = 0) {
  const agent = await TestRpcServer.start();
  let viewQueries = 0;
  agent.api.statsSections = new Map([["agent", new Map([["name", "lb1"]])]]);
  agent.api.memberList = hosts;
  agent.api.onQuery = ({ filterNodes, name, payload }) => {
    const recipients = filterNodes.length > 0 ? filterNodes : ["lb1", "lb2"];
    return recipients.map((from) => {
      const knowsMember = from === "lb1" || viewQueries >= lag;
      let text = "true";
      if (name === memberListQueryName) {
        if (from === "lb2") viewQueries += 1;
        const view = createMemberListDigest(knowsMember ? hosts : hosts.slice(1));
        text = handleMemberListRequest(Buffer.from(payload).toString(), view, 900);
      } else if (name === "lb-drained") {
        const lines = from === "lb1" ? [unselected] : getLines(knowsMember);
        text = lines
          .map((line) => `${JSON.stringify({ balancer: "edge", node: "lb1", ...line })}\n`)
          .join("");
      }
      return { kind: "response", from, payload: Buffer.from(text) };
    });
  };
  return agent;
}

test.for(["drain", "maint"])(
  "%s warns only at a terminal that no pool selects the member",
  async (command) => {
    const agent = await startCluster(() => [unselected]);
    const piped = await runCliCommand(agent, command);
    expect(piped).toMatchObject({ code: 0, stderr: "" });
    expect(await runAtTerminal(agent, command)).toEqual({
      ...piped,
      stderr: expect.stringContaining(warning),
    });
  },
);

test("drain warns after a lagging balancer has learned of the member", async () => {
  const agent = await startCluster(() => [unselected], 1);
  expect((await runAtTerminal(agent, "drain")).stderr).toContain(warning);
});

test.for([
  ["has drained the member", () => [drained], 0],
  ["is a script that sends no verdict", () => [{ state: "out" }], 0],
  ["may have omitted its reasons", () => Array(12).fill(unselected), 0],
  ["selects the member once it knows it", (knows: boolean) => [knows ? drained : unselected], 1],
] as const)("drain does not warn if one balancer %s", async ([, getLines, lag]) => {
  const { code, stderr } = await runAtTerminal(await startCluster(getLines, lag), "drain");
  expect(code).toBe(0);
  expect(stderr).not.toContain("no pool selects");
});

test("drain does not warn if a balancer's agent has failed", async () => {
  const agent = await startCluster(() => [unselected]);
  const failed = createMember("lb3", { tags: { balancer: "edge" }, status: "failed" });
  agent.api.memberList = [...hosts, failed];
  expect((await runAtTerminal(agent, "drain")).stderr).not.toContain("no pool selects");
});
