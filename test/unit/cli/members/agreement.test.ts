import { describe, expect, test } from "vitest";
import { formatAddress } from "../../../../src/base/cluster/address.ts";
import type { Member } from "../../../../src/base/cluster/member.ts";
import { MemberListDigest } from "../../../../src/observe/view/view-digest.ts";
import {
  handleMemberListRequest,
  memberListQueryName,
} from "../../../../src/observe/view/view-query.ts";
import type { RpcQueryParams, RpcQueryRecord } from "../../../../src/rpc/api.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../../support/agent/embedded-agent.ts";
import { runCliCommand } from "../../../support/cli/run-command.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

/** Starts a fake agent named `a` in a cluster where each member has the view given in `views`. */
async function startFakeCluster(views: Readonly<Record<string, readonly Member[] | "serf">>) {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.statsSections = new Map([["agent", new Map([["name", "a"]])]]);
  fakeAgent.api.memberList = views.a as readonly Member[];
  fakeAgent.api.onQuery = (query) =>
    Object.entries(views).flatMap(([name, view]) => createReplies(name, view, query));
  return fakeAgent;
}

function createReplies(
  from: string,
  view: readonly Member[] | "serf",
  { filterNodes, name, payload }: RpcQueryParams,
): RpcQueryRecord[] {
  if (filterNodes.length > 0 && !filterNodes.includes(from)) return [];
  if (view === "serf" || name !== memberListQueryName) return [{ kind: "ack", from }];
  const digest = new MemberListDigest(
    view.map((entry) => ({ ...entry, address: formatAddress(entry.address) })),
  );
  const response = handleMemberListRequest(Buffer.from(payload).toString(), digest, 300) ?? "";
  return [
    { kind: "ack", from },
    { kind: "response", from, payload: Buffer.from(response) },
  ];
}

const all = ["a", "b", "c", "d"].map((name) => createMember(name, { tags: { role: "web" } }));

describe("members -agree", () => {
  test("reports agreement and exits with 0 when all agents have the same member list", async () => {
    const { code, stdout } = await runCliCommand(
      await startFakeCluster({ a: all, b: all, c: all, d: all }),
      "members",
      "-agree",
    );
    expect(stdout).toMatch(
      /^a knows 4 members, view [0-9a-f]{16}\n4 of 4 responded; views agree\n/,
    );
    expect(stdout).toContain("\nsame view:  a, b, c, d\n");
    expect(code).toBe(0);
  });

  test("lists each agent whose member list differs, and how it differs", async () => {
    const divergent = [
      createMember("a", { tags: { role: "web" }, status: "failed" }),
      createMember("b", { tags: { role: "web" } }),
      createMember("c", { tags: { role: "db", zone: "1" } }),
      createMember("d", { tags: { role: "web" }, ip: "10.0.0.4" }),
      createMember("e\n"),
    ];
    const { code, stdout } = await runCliCommand(
      await startFakeCluster({ a: all, b: all, c: divergent, d: divergent }),
      "members",
      "--agree",
    );
    expect(stdout.split("\n").slice(1)).toEqual([
      "4 of 4 responded; views differ",
      "same view:  a, b",
      "differs:    c, d",
      "  a    remote: failed, local: alive",
      "  c    remote tags: role=db,zone=1, local: role=web",
      "  d    remote address: 10.0.0.4:7946, local: 127.0.0.1:7946",
      "  e\\n  remote: alive, local: unknown",
      "",
    ]);
    expect(code).toBe(1);
  });

  test("notes when the local agent is in the minority", async () => {
    const fakeAgent = await startFakeCluster({ a: all.slice(0, 3), b: all, c: all, d: all });
    const { stdout } = await runCliCommand(fakeAgent, "members", "-agree");
    expect(stdout).toContain("views differ (a is in the minority)\n");
  });

  test("lists Serf agents as unresponsive without counting them as disagreeing", async () => {
    const fakeAgent = await startFakeCluster({ a: all, b: all, c: "serf", d: "serf" });
    const { code, stdout } = await runCliCommand(fakeAgent, "members", "-agree");
    expect(stdout).toContain("2 of 4 responded; views agree\nsame view:  a, b\nno reply:   c, d (");
    expect(code).toBe(0);
  });

  test("compares member lists when the local agent is a Serf agent", async () => {
    const fakeAgent = await startFakeCluster({ a: all, b: all, c: all.slice(0, 2), d: all });
    const original = fakeAgent.api.onQuery;
    fakeAgent.api.onQuery = (query) =>
      (original?.(query) ?? []).filter((reply) => reply.kind !== "response" || reply.from !== "a");
    const { code, stdout } = await runCliCommand(fakeAgent, "members", "-agree", "-format=json");
    expect(JSON.parse(stdout)).toMatchObject({
      node: "a",
      members: 4,
      same: ["a", "b", "d"],
      others: [
        {
          nodes: ["c"],
          differences: [
            { member: "c", what: "status", here: "alive", there: null },
            { member: "d", what: "status", here: "alive", there: null },
          ],
        },
      ],
      silent: [],
      agree: false,
    });
    expect(code).toBe(1);
  });

  test("reports agreement when the member lists differ only in a member that has left", async () => {
    const withLeftMember = [...all, createMember("old", { status: "left" })];
    const fakeAgent = await startFakeCluster({ a: all, b: withLeftMember, c: all, d: all });
    const { code, stdout } = await runCliCommand(fakeAgent, "members", "-agree");
    expect(stdout).toContain(
      "harmless:   b (only failed or left members differ)\n  old  remote: left, local: unknown\n",
    );
    expect(code).toBe(0);
  });

  test("exits with 2 when no other member responds", async () => {
    const fakeAgent = await startFakeCluster({ a: all, b: "serf", c: "serf", d: "serf" });
    expect((await runCliCommand(fakeAgent, "members", "-agree")).code).toBe(2);
  });

  test("truncates the output when hundreds of members differ", async () => {
    const many = Array.from({ length: 400 }, (_, index) =>
      createMember(`web-${index}`, { status: "leaving" }),
    );
    const leftMembers = many.map((entry) => ({ ...entry, status: "left" as const }));
    const fakeAgent = await startFakeCluster({ a: many, b: leftMembers });
    const { code, stdout } = await runCliCommand(fakeAgent, "members", "-agree");
    expect(stdout).toContain("differs:    b\n  web-0    remote: left, local: leaving\n");
    expect(stdout).toMatch(/\n {2}and at least \d+ more differences\n$/);
    expect(code).toBe(1);
  });
});

test("members -agree reports agreement between two real agents", async () => {
  const first = await startEmbeddedAgent({
    name: "one",
    rpcAddr: "127.0.0.1:0",
    tags: { role: "lb" },
  });
  const second = await startEmbeddedAgent({
    name: "two",
    join: [getGossipAddress(first)],
    tags: { role: "web" },
  });
  await eventually("both agents to see each other", () =>
    [first, second].every((agent) => agent.members({ status: "alive" }).length === 2),
  );
  const port = Number(/:(\d+)$/.exec(first.rpcAddress ?? "")?.[1]);
  const { code, stdout } = await runCliCommand({ host: "127.0.0.1", port }, "members", "-agree");
  expect(stdout).toContain("2 of 2 responded; views agree\nsame view:  one, two\n");
  expect(code).toBe(0);
});
