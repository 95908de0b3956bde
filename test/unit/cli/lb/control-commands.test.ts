import { describe, expect, test } from "vitest";
import type { RpcQueryRecord } from "../../../../src/rpc/api.ts";
import { runCliCommand } from "../../../support/cli/run-command.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

/**
 * Starts a fake agent whose cluster has the given balancer members and their responses. Undefined
 * means no response.
 */
async function startFakeCluster(
  responses: Record<string, string | undefined>,
): Promise<TestRpcServer> {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = [
    createMember("web1"),
    ...Object.keys(responses).map((name) => createMember(name, { tags: { balancer: "edge" } })),
  ];
  const replies = Object.entries(responses).flatMap(([from, text]): RpcQueryRecord[] =>
    text === undefined ? [] : [{ kind: "response", from, payload: Buffer.from(text) }],
  );
  const allRespond = replies.length === Object.keys(responses).length && replies.length > 0;
  fakeAgent.api.replies = allRespond ? replies : [...replies, { kind: "done" }];
  return fakeAgent;
}

/** Asserts that exactly one query was sent, and returns its name, payload and node filter. */
function getSentQuery(fakeAgent: TestRpcServer): {
  name: string;
  order: unknown;
  nodes: readonly string[];
} {
  const [call, ...extra] = fakeAgent.api.calls.filter((entry) => entry.startsWith("query "));
  expect(extra).toEqual([]);
  const [, name = "", payload = "", filters = "[[]]"] = call?.split(" ") ?? [];
  const command: unknown = JSON.parse(Buffer.from(payload, "hex").toString());
  return { name, order: command, nodes: (JSON.parse(filters) as [string[]])[0] };
}

test.for<[string, object]>([
  ["accept", { kind: "accept" }],
  ["accept -pool=web", { kind: "accept", pool: "web" }],
  ["forgive web1", { kind: "forgive", node: "web1" }],
  ["override web1 out", { kind: "override", node: "web1", admission: "out" }],
  [
    "override -for=90s web1 drain",
    { kind: "override", node: "web1", admission: "drain", for: "1m30s" },
  ],
  ["override web1 none", { kind: "override", node: "web1", admission: "none" }],
  ["pause", { kind: "pause" }],
  ["resume -balancer edge", { kind: "resume", balancer: "edge" }],
])("lb %s sends the command to all balancers", async ([args, command]) => {
  const fakeAgent = await startFakeCluster({ lb2: "done\n", lb1: "done" });
  expect(await runCliCommand(fakeAgent, "lb", ...args.split(" "))).toEqual({
    code: 0,
    stdout: "lb1: done\nlb2: done\n",
    stderr: "",
  });
  expect(getSentQuery(fakeAgent)).toEqual({ name: "lb-order", order: command, nodes: [] });
});

test("lb pause -node queries only that member and ignores other balancers", async () => {
  const fakeAgent = await startFakeCluster({ lb1: "paused" });
  fakeAgent.api.memberList = [
    ...fakeAgent.api.memberList,
    createMember("lb2", { tags: { balancer: "edge" } }),
  ];
  expect(await runCliCommand(fakeAgent, "lb", "pause", "-node=lb1")).toMatchObject({
    code: 0,
    stdout: "lb1: paused\n",
  });
  expect(getSentQuery(fakeAgent).nodes).toEqual(["lb1"]);
});

describe("lb control command exit codes", () => {
  test("exits with 1 when no balancer responds", async () => {
    const fakeAgent = await startFakeCluster({});
    expect(await runCliCommand(fakeAgent, "lb", "pause")).toEqual({
      code: 1,
      stdout: "",
      stderr:
        "No balancer responded. To list the members that run a balancer, use \"gossipd members -tag 'balancer=.+'\".\n",
    });
  });

  test("exits with 1 when a balancer returns an error", async () => {
    const fakeAgent = await startFakeCluster({
      lb1: "forgiven",
      lb2: "error: web1 is not held out",
    });
    expect(await runCliCommand(fakeAgent, "lb", "forgive", "web1")).toMatchObject({
      code: 1,
      stdout: "lb1: forgiven\nlb2: error: web1 is not held out\n",
    });
  });

  test("exits with 1 when one of the balancers does not respond", async () => {
    const fakeAgent = await startFakeCluster({ lb1: "paused", lb2: undefined });
    expect(await runCliCommand(fakeAgent, "lb", "pause")).toMatchObject({
      code: 1,
      stdout: "lb1: paused\nlb2 did not respond\n",
    });
  });

  test("ignores unresponsive members when -balancer is set", async () => {
    const fakeAgent = await startFakeCluster({ lb1: "paused", lb2: undefined });
    expect(await runCliCommand(fakeAgent, "lb", "pause", "-balancer=edge")).toMatchObject({
      code: 0,
      stdout: "lb1: paused\n",
    });
  });
});

test("escapes a response so that it cannot forge another output line", async () => {
  const fakeAgent = await startFakeCluster({ "lb1 x": "paused\nlb2: paused\u001b[2J" });
  expect((await runCliCommand(fakeAgent, "lb", "pause")).stdout).toBe(
    "lb1\\x20x: paused\\nlb2: paused\\x1b[2J\n",
  );
});

test.for([
  ["forgive", "Specify exactly one member.\n\nUsage: gossipd lb forgive "],
  ["forgive a b", "Specify exactly one member.\n\nUsage: gossipd lb forgive "],
  [
    "override",
    "Specify a member and a state: ready, drain, out or none.\n\nUsage: gossipd lb override ",
  ],
  [
    "override a",
    "Specify a member and a state: ready, drain, out or none.\n\nUsage: gossipd lb override ",
  ],
  ["override a gone", 'Invalid state "gone": expected ready, drain, out or none.\n\nUsage: '],
  ["", 'Unknown command "lb ".\n\nUsage: gossipd lb COMMAND'],
  ["statsu", 'Unknown command "lb statsu". Did you mean "lb status"?\n\nUsage: gossipd lb COMMAND'],
  [
    "apply",
    "No load balancer config specified. Use -lb FILE or set GOSSIPD_LB_FILE.\n\nUsage: gossipd lb apply ",
  ],
] as const)("lb %s prints a usage error to stdout", async ([args, start]) => {
  const result = await runCliCommand(await TestRpcServer.start(), "lb", ...args.split(" "));
  expect(result.stdout.slice(0, start.length)).toBe(start);
  expect(result).toMatchObject({ code: 1, stderr: "" });
});
