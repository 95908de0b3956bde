import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { formatAddress } from "../../../../src/base/cluster/address.ts";
import type { Member } from "../../../../src/base/cluster/member.ts";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { createServingCondition } from "../../../../src/cli/wait/serving-wait-condition.ts";
import { createMembershipSettledCondition } from "../../../../src/cli/wait/wait-conditions.ts";
import type { LocalAgentInfo } from "../../../../src/observe/member-info.ts";
import { MemberListDigest } from "../../../../src/observe/view/view-digest.ts";
import { handleMemberListRequest } from "../../../../src/observe/view/view-query.ts";
import type { RpcQueryRecord } from "../../../../src/rpc/api.ts";
import { RpcClient } from "../../../../src/rpc/client.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../../support/agent/embedded-agent.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { runCliCommand, startCommand } from "../../../support/cli/run-command.ts";
import { freshIp } from "../../../support/harness/loopback.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

const web = (name: string, status: Member["status"] = "alive"): Member =>
  createMember(name, { tags: { role: "web" }, status });

function createSelfInfo(overrides: Partial<LocalAgentInfo>): Partial<LocalAgentInfo> {
  const members = { alive: 1, leaving: 0, left: 0, failed: 0, suspected: 0 };
  return { joined: true, settled: false, isolated: false, members, ...overrides };
}

async function startFakeAgent(...members: Member[]): Promise<TestRpcServer> {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = members;
  return fakeAgent;
}

describe("wait -members", () => {
  test.for([
    [["-members=2"], 0, "3 members alive\n"],
    [["--members", "3", "--exactly"], 0, "3 of 3 members alive\n"],
    [["-members=2", "-exactly"], 2, "Condition not met: 3 of 2 members alive\n"],
    [["-tag", "role=web"], 0, "2 members alive with tag role=web\n"],
    [["-members=4"], 2, "Condition not met: 3 of 4 members alive\n"],
    [["-members=2", "-tag", "role=web"], 0, "2 members alive with tag role=web\n"],
    [["-tag", "role=web", "-name=a"], 0, "1 member alive with name a, tag role=web\n"],
    [["-members=0", "-exactly", "-status=failed"], 2, "Condition not met: 1 of 0 members failed\n"],
    [["-status=left"], 2, "Condition not met: 0 of 1 member left\n"],
  ] as const)("with the flags %j, exits with %i and prints %s", async ([flags, code, stdout]) => {
    const fakeAgent = await startFakeAgent(
      web("a"),
      web("b"),
      createMember("db"),
      web("c", "failed"),
    );
    const result = await runCliCommand(fakeAgent, "wait", "-timeout=0", ...flags);
    expect(result).toEqual({ code, stdout, stderr: "" });
  });

  test.for([
    ["left", "starting", "left without draining, so the application may have exited"],
    ["left", "draining", "left the cluster"],
    ["leaving", "draining", "is leaving the cluster"],
    ["failed", "ready", "failed, because its agent stopped responding"],
    ["failed", "draining", "failed; it was draining, so its grace period may have ended"],
  ] as const)(
    "says why a named member that is %s and %s does not count",
    async ([status, state, reason]) => {
      const fakeAgent = await startFakeAgent(
        web("a"),
        createMember("b", { status, tags: { state } }),
        web("c", "left"),
      );
      for (const condition of ["-members=1", "-serving"]) {
        const { code, stdout } = await runCliCommand(
          fakeAgent,
          "wait",
          "-timeout=0",
          "-name=b",
          condition,
        );
        expect([code, stdout.split("\n").slice(1)]).toEqual([
          2,
          [`  b: ${reason}; for details, run: gossipd why b`, ""],
        ]);
      }
    },
  );

  test("says that no member matches a name that the agent does not know", async () => {
    const fakeAgent = await startFakeAgent(web("a"), web("c", "left"));
    const { stdout } = await runCliCommand(fakeAgent, "wait", "-timeout=0", "-name=b", "-serving");
    expect(stdout).toContain("\n  no member matches\n");
  });

  test("returns as soon as enough members have joined", async () => {
    const fakeAgent = await startFakeAgent(web("a"));
    const { result, terminal } = startCommand(fakeAgent, "wait", "-members=2");
    await eventually("the first check", () => fakeAgent.api.calls.length > 1);
    expect(terminal.stdout).toBe("");
    fakeAgent.api.memberList = [web("a"), web("b")];
    fakeAgent.api.emit({ kind: "member", event: "member-join", members: [web("b")] });
    expect(await result).toEqual({ code: 0, stdout: "2 members alive\n", stderr: "" });
  });

  test("accepts a -timeout above Node's maximum timer delay", async () => {
    const fakeAgent = await startFakeAgent(web("a"));
    const { result } = startCommand(fakeAgent, "wait", "-members=2", "-timeout=1000h");
    await eventually("the first check", () => fakeAgent.api.calls.length > 1);
    fakeAgent.api.memberList = [web("a"), web("b")];
    expect(await result).toEqual({ code: 0, stdout: "2 members alive\n", stderr: "" });
  });

  test("exits with 2 and prints the unmet condition on timeout", async () => {
    const result = await runCliCommand(
      await startFakeAgent(web("a")),
      "wait",
      "-members=2",
      "-timeout=2s",
    );
    expect(result).toEqual({
      code: 2,
      stdout: "Timed out after 2s: 1 of 2 members alive\n",
      stderr: "",
    });
  });
});

test.for([
  [[], "A condition must be specified: -members, -serving, -settled, -agree or -lb-applied."],
  [["-exactly"], "-exactly requires -members."],
  [["-members=-1"], "-members must not be negative."],
  [["-members=1", "5"], "The wait command takes no arguments. Specify conditions with flags."],
] as const)("wait rejects %j", async ([flags, message]) => {
  const result = await runCliCommand(await startFakeAgent(), "wait", ...flags);
  expect(result.code).toBe(1);
  expect(result.stdout.split("\n")[0]).toBe(message);
});

test("wait fails immediately on an invalid pattern or auth token", async () => {
  expect(await runCliCommand(await startFakeAgent(), "wait", "-name=(")).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("Failed to compile regex: ("),
  });
  const locked = await TestRpcServer.start({ authKey: "secret" });
  expect(await runCliCommand(locked, "wait", "-members=1", "-rpc-auth=wrong")).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("Invalid authentication token"),
  });
});

test("wait keeps retrying while the agent is not running or restarts", async () => {
  const fakeAgent = await TestRpcServer.start({ host: freshIp() });
  const { host, port } = fakeAgent;
  await fakeAgent.server.close();
  const { result, terminal } = startCommand(fakeAgent, "wait", "-members=2");
  terminal.stderrColumns = 200;
  await eventually("the progress line", () => terminal.stderr.includes("not running yet"));
  expect(terminal.stderr).not.toMatch(/error|refused/i);
  const first = new TestRpcServer({});
  first.api.memberList = [web("a")];
  await first.server.listen(host, port);
  await eventually("the first member", () => terminal.stderr.includes("1 of 2 members alive"));
  await first.server.close();
  const second = new TestRpcServer({});
  onTestFinished(() => second.server.close());
  second.api.memberList = [web("a"), web("b")];
  await second.server.listen(host, port);
  expect(await result).toMatchObject({ code: 0, stdout: "2 members alive\n" });
});

test("wait honours -timeout when the agent accepts the connection but does not respond", async () => {
  const sockets: Socket[] = [];
  const server = createServer((socket) => void sockets.push(socket.resume()));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const { port } = server.address() as { port: number };
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `127.0.0.1:${port}` });
  expect(await runCommandLine(["wait", "-members=1", "-timeout=100ms"], terminal)).toBe(2);
  expect(terminal.stdout).toBe("Timed out after 100ms: no response from the agent\n");
  await eventually("the client to disconnect", () =>
    sockets.every((socket) => socket.destroyed || socket.readableEnded),
  );
});

test("wait reports the connection error and a hint on timeout when no agent is running", async () => {
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: "127.0.0.1:1" });
  expect(await runCommandLine(["wait", "-members=1", "-timeout=1s"], terminal)).toBe(2);
  expect(terminal.stdout).toMatch(/^Timed out after 1s: .*connection refused\n$/);
  expect(terminal.stderr).toMatch(
    /^No agent is listening on 127\.0\.0\.1:1\. Start one with "gossipd agent"/,
  );
});

test("wait shows a progress line truncated to the terminal width", async () => {
  const fakeAgent = await startFakeAgent(web("a"));
  const { result, terminal } = startCommand(fakeAgent, "wait", "-members=2", "-timeout=10s");
  terminal.stderrColumns = 30;
  await eventually("the message on stderr", () => terminal.stderr !== "");
  terminal.interrupt();
  expect((await result).code).toBe(1);
  const lines = terminal.stderr.split("\r").slice(1);
  expect(lines[0]).toBe("Waiting 0s: 1 of 2 members al\u001b[K");
});

describe("wait -settled", () => {
  test.for([
    [createSelfInfo({ settled: true }), 0, "settled\n"],
    [createSelfInfo({}), 2, "Condition not met: not settled: membership changed recently\n"],
    [
      createSelfInfo({ joined: false }),
      2,
      "Condition not met: not settled: the agent has not joined a cluster yet\n",
    ],
    [
      createSelfInfo({ isolated: true }),
      2,
      "Condition not met: not settled: the agent cannot reach any other member\n",
    ],
  ] as const)(
    "given the agent status %j, wait -settled exits with %i and prints %s",
    async ([self, code, stdout]) => {
      const fakeAgent = await startFakeAgent(web("a"));
      fakeAgent.api.topics = new Map([["self", self]]);
      expect(await runCliCommand(fakeAgent, "wait", "-settled", "-timeout=0")).toMatchObject({
        code,
        stdout,
      });
    },
  );

  test("wait -settled succeeds against a Serf agent once its member list is unchanged for two seconds", async () => {
    const fakeAgent = await startFakeAgent(web("a"));
    fakeAgent.api.topics = undefined;
    const agent = await RpcClient.connect({ host: "127.0.0.1", port: fakeAgent.port, authKey: "" });
    onTestFinished(() => agent.close());
    let now = 0;
    const condition = createMembershipSettledCondition(() => now);
    const isSettledAt = async (at: number) => {
      now = at;
      return (await condition(agent)).isMet;
    };
    expect(await isSettledAt(0)).toBe(false);
    expect(await isSettledAt(1_900)).toBe(false);
    fakeAgent.api.memberList = [web("a", "failed")];
    expect(await isSettledAt(2_000)).toBe(false);
    expect(await isSettledAt(3_999)).toBe(false);
    expect(await isSettledAt(4_000)).toBe(true);
  });
});

/** Returns a query handler that responds to view queries and to `lb-status`. */
function createResponder(
  views: Readonly<Record<string, readonly Member[]>>,
  balancers: Readonly<Record<string, object>> = {},
) {
  return ({ name, payload }: { name: string; payload: Uint8Array }): readonly RpcQueryRecord[] => {
    if (name === "lb-status") {
      return Object.entries(balancers).map(([from, status]) => {
        const line = {
          balancer: "edge",
          version: "v2",
          applied: "v2",
          ok: true,
          holds: 0,
          reason: null,
        };
        const text = JSON.stringify({ ...line, ...status });
        return { kind: "response", from, payload: Buffer.from(text) };
      });
    }
    return Object.entries(views).map(([from, members]) => {
      const entries = members.map((entry) => {
        return { ...entry, address: formatAddress(entry.address) };
      });
      const text =
        handleMemberListRequest(
          Buffer.from(payload).toString(),
          new MemberListDigest(entries),
          800,
        ) ?? "";
      return { kind: "response", from, payload: Buffer.from(text) };
    });
  };
}

describe("wait -agree", () => {
  const all = [web("a"), web("b")];

  test.for([
    ["both views match", { a: all, b: all }, 0, "member lists agree (2 of 2 responded)\n"],
    [
      "one view also has a left member",
      { a: all, b: [...all, web("c", "left")] },
      0,
      "agree (2 of 2 responded)",
    ],
    [
      "one view lacks a member",
      { a: all, b: all.slice(1) },
      2,
      "Condition not met: b disagrees with the agent's member list\n",
    ],
  ] as const)(
    "prints the agreement result and sets the exit code when %s",
    async ([_, views, code, message]) => {
      const fakeAgent = await startFakeAgent(...all);
      fakeAgent.api.onQuery = createResponder(views);
      const result = await runCliCommand(fakeAgent, "wait", "-agree", "-timeout=0");
      expect(result.stdout).toContain(message);
      expect(result.code).toBe(code);
    },
  );
});

describe("wait -lb-applied", () => {
  const lb = createMember("lb", { tags: { balancer: "edge" } });
  const all = [lb, web("a")];

  test.for([
    ["in sync", {}, 0, "1 load balancer in sync\n"],
    [
      "changes pending",
      { applied: "v1" },
      2,
      "Condition not met: edge on lb: changes not applied yet\n",
    ],
    [
      "sync failed",
      { ok: false, reason: "port taken\u001b" },
      2,
      "Condition not met: edge on lb: port taken\\x1b\n",
    ],
    ["pools on hold", { holds: 2 }, 2, "Condition not met: edge on lb: 2 pools on hold\n"],
    ["no member list yet", { version: null, applied: null }, 2, "waiting for the member list"],
  ] as const)("reports the balancer status (%s)", async ([_, status, code, message]) => {
    const fakeAgent = await startFakeAgent(...all);
    fakeAgent.api.onQuery = createResponder({ lb: all }, { lb: status });
    const result = await runCliCommand(fakeAgent, "wait", "-lb-applied", "-timeout=0");
    expect(result.stdout).toContain(message);
    expect(result.code).toBe(code);
  });

  test.for([
    [[], 2, "Condition not met: edge on lb: b is pending\n"],
    [["-name=a"], 0, "1 member alive with name a, 1 load balancer in sync\n"],
  ] as const)(
    "with %j, requires that the matching members receive traffic",
    async ([flags, code, stdout]) => {
      const members = [...all, web("b")];
      const fakeAgent = await startFakeAgent(...members);
      const respond = createResponder({ lb: members }, { lb: { condition: "waiting" } });
      fakeAgent.api.onQuery = (query) => {
        if (query.name !== "lb-drained") return respond(query);
        const node = Buffer.from(query.payload).toString();
        const state = node === "b" ? "out" : "serving";
        const line = { balancer: "edge", node, state, inUse: 0, missing: node === "b" };
        return [{ kind: "response", from: "lb", payload: Buffer.from(JSON.stringify(line)) }];
      };
      const result = await runCliCommand(fakeAgent, "wait", "-lb-applied", "-timeout=0", ...flags);
      expect(result).toMatchObject({ code, stdout });
    },
  );

  test.for([
    [{ state: "out", verdict: "out" }, ", but a is not in any pool"],
    [{ state: "out", verdict: "out", reason: "drain requested" }, ""],
    [{ state: "out", verdict: "standby" }, ""],
    [undefined, ""],
  ] as const)("succeeds for a member with the verdict %j, and adds %j", async ([verdict, note]) => {
    const fakeAgent = await startFakeAgent(...all);
    const respond = createResponder({ lb: all }, { lb: {} });
    const payload = Buffer.from(JSON.stringify({ balancer: "edge", node: "a", ...verdict }));
    fakeAgent.api.onQuery = (query) =>
      query.name === "lb-drained" ? [{ kind: "response", from: "lb", payload }] : respond(query);
    expect(
      await runCliCommand(fakeAgent, "wait", "-lb-applied", "-timeout=0", "-name=a"),
    ).toMatchObject({
      code: 0,
      stdout: `1 member alive with name a, 1 load balancer in sync${note}\n`,
    });
  });

  test("wait -lb-applied keeps waiting while the balancer's member list differs from the local one", async () => {
    const fakeAgent = await startFakeAgent(...all);
    fakeAgent.api.onQuery = createResponder({ lb: [lb] }, { lb: {} });
    const result = await runCliCommand(fakeAgent, "wait", "-lb-applied", "-timeout=0");
    expect(result.stdout).toBe("Condition not met: lb disagrees with the agent's member list\n");
  });

  test("does not wait for a member whose balancer tag is empty", async () => {
    const members = [lb, createMember("a", { tags: { balancer: "" } })];
    const fakeAgent = await startFakeAgent(...members);
    fakeAgent.api.onQuery = createResponder({ lb: members }, { lb: {} });
    expect(await runCliCommand(fakeAgent, "wait", "-lb-applied", "-timeout=0")).toMatchObject({
      code: 0,
      stdout: "1 load balancer in sync\n",
    });
  });

  test("does not succeed if a balancer does not report whether a member receives traffic", async () => {
    const fakeAgent = await startFakeAgent(...all);
    const respond = createResponder({ lb: all }, { lb: { condition: "waiting" } });
    fakeAgent.api.onQuery = (query) =>
      query.name === "lb-drained" ? [{ kind: "done" }] : respond(query);
    expect(await runCliCommand(fakeAgent, "wait", "-lb-applied", "-timeout=0")).toMatchObject({
      code: 2,
      stdout: "Condition not met: no response from the load balancers on lb\n",
    });
  });

  test("does not succeed when the cluster has no balancer", async () => {
    const result = await runCliCommand(
      await startFakeAgent(web("a")),
      "wait",
      "-lb-applied",
      "-timeout=0",
    );
    expect(result).toMatchObject({
      code: 2,
      stdout: "Condition not met: no member is running a load balancer\n",
    });
  });
});

test("wait succeeds once real agents have joined, settled and agreed on the member list", async () => {
  // The local profile gives a join only one second, which a busy machine can exceed.
  const profile = "lan";
  const agent = await startEmbeddedAgent({ name: "one", profile, rpcAddr: "127.0.0.1:0" });
  const port = Number(/:(\d+)$/.exec(agent.rpcAddress ?? "")?.[1]);
  const flags = ["-members=2", "-tag", "role=web", "-settled", "-agree", "-timeout=60s"];
  const { result } = startCommand({ host: "127.0.0.1", port }, "wait", ...flags);
  for (const name of ["two", "three"]) {
    await startEmbeddedAgent({
      name,
      profile,
      join: [getGossipAddress(agent)],
      tags: { role: "web" },
    });
  }
  expect(await result).toEqual({
    code: 0,
    stdout: "2 members alive with tag role=web, settled, member lists agree (3 of 3 responded)\n",
    stderr: "",
  });
});

describe("wait -serving", () => {
  const hosts = ["lb1", "lb2"].map((name) => createMember(name, { tags: { balancer: "edge" } }));
  const all = [...hosts, web("a")];
  const serving = { state: "serving", verdict: "serving" };
  const unselected = { state: "out", verdict: "out" };
  const unknown = { state: "unknown", verdict: "unknown" };
  const pending = {
    state: "out",
    verdict: "pending",
    reason: "not in rotation yet",
    missing: true,
  };

  /** Starts a cluster whose two balancers give these verdicts. `view` and `status` are those of lb2. */
  async function startCluster(verdicts, { members = all, view = members, status = {} } = {}) {
    const fakeAgent = await startFakeAgent(...members);
    const respond = createResponder(
      { lb1: members, lb2: view },
      { lb1: {}, ...(status && { lb2: status }) },
    );
    fakeAgent.api.onQuery = (query) => {
      const node = Buffer.from(query.payload).toString();
      const lines = hosts.map(({ name }, index) => {
        const payload = Buffer.from(JSON.stringify({ balancer: "edge", node, ...verdicts[index] }));
        return { kind: "response", from: name, payload };
      });
      return [...(query.name === "lb-drained" ? lines : respond(query)), { kind: "done" }];
    };
    return fakeAgent;
  }

  const check = (fakeAgent, ...flags) =>
    runCliCommand(fakeAgent, "wait", "-tag=role=web", "-serving", "-timeout=0", ...flags);

  test.for([
    ["both balancers serve it", serving, {}],
    ["a balancer does not select it", unselected, {}],
    ["a balancer that does not select it has lost its proxy", unknown, {}],
    ["a balancer fails because of another server", serving, { status: { ok: false, holds: 1 } }],
    ["a balancer disagrees about another member", serving, { view: [...all, web("b")] }],
    [
      "its state tag is starting",
      serving,
      { members: [...hosts, createMember("a", { tags: { role: "web", state: "starting" } })] },
    ],
  ] as const)("counts a served member if %s", async ([, second, options]) => {
    expect(await check(await startCluster([serving, second], options))).toEqual({
      code: 0,
      stdout: "1 member serving with tag role=web\n",
      stderr: "",
    });
  });

  test.for([
    ["no pool selects it", [unselected, unselected], {}],
    [
      "edge on lb2: pending (not in rotation yet), the balancer is paused",
      [serving, pending],
      { status: { condition: "paused" } },
    ],
    ["edge on lb2: standby", [unselected, { state: "out", verdict: "standby" }], {}],
    ["edge on lb2: unknown (cannot query the proxy)", [serving, { ...unknown, missing: true }], {}],
    [
      "edge on lb2: unknown (cannot query the proxy), the balancer is paused",
      [serving, { ...unknown, missing: true }],
      { status: { condition: "paused" } },
    ],
    ["edge on lb2: no response", [serving], {}],
    ["lb2 disagrees with the agent about this member", [serving, unselected], { view: hosts }],
    [
      "lb2 disagrees with the agent about this member",
      [serving, serving],
      { view: [...hosts, createMember("a")] },
    ],
    ["edge on lb2: out", [serving, { state: "out" }], { status: null }],
  ] as const)("does not count a member, and prints %s", async ([reason, verdicts, options]) => {
    expect(await check(await startCluster(verdicts, options))).toMatchObject({
      code: 2,
      stdout: `Condition not met: 0 of 1 member serving with tag role=web\n  a: ${reason}\n`,
    });
  });

  test("does not count an earlier verdict of a balancer that has stopped responding", async () => {
    const fakeAgent = await startCluster([serving, serving]);
    const respond = fakeAgent.api.onQuery;
    const agent = await RpcClient.connect({ host: "127.0.0.1", port: fakeAgent.port, authKey: "" });
    onTestFinished(() => agent.close());
    const filter = { name: "a", status: "alive", tags: new Map() };
    const condition = createServingCondition(filter, 1, false);
    expect(await condition(agent)).toMatchObject({ isMet: true });
    fakeAgent.api.onQuery = (query) => respond(query).filter(({ from }) => from !== "lb2");
    expect(await condition(agent)).toMatchObject({
      isMet: false,
      details: ["a: edge on lb2: no response"],
    });
  });

  test("stops waiting for a handler script that keeps reporting the member as out", async () => {
    const fakeAgent = await startCluster([serving, { state: "out" }], { status: null });
    expect((await check(fakeAgent, "-timeout=1m")).code).toBe(0);
  });

  test.for([
    [[pending, unselected], 0],
    [[pending, serving], 2],
    [[pending], 2],
  ] as const)(
    "with -members 0 -exactly and the verdicts %j, exits with %i",
    async ([verdicts, code]) => {
      expect((await check(await startCluster(verdicts), "-members=0", "-exactly")).code).toBe(code);
    },
  );

  test("checks only as many members as the result requires", async () => {
    const members = [...hosts, ...Array.from({ length: 20 }, (_, index) => web(`web${index}`))];
    const fakeAgent = await startCluster([serving, serving], { members });
    expect((await check(fakeAgent, "-members=2")).stdout).toMatch(/^at least 16 members serving/);
    expect((await check(fakeAgent, "-members=20")).stdout).toMatch(/^20 members serving/);
    expect((await check(fakeAgent, "-members=16", "-exactly")).code).toBe(2);
  });

  test.for(["-serving", "-lb-applied"])(
    "%s warns about a failed balancer and succeeds",
    async (flag) => {
      const failed = createMember("lb3", { tags: { balancer: "edge" }, status: "failed" });
      const fakeAgent = await startCluster([serving, serving], { members: [...all, failed] });
      expect(await runCliCommand(fakeAgent, "wait", "-name=a", flag)).toMatchObject({
        code: 0,
        stderr: expect.stringContaining("Warning: the agent on lb3 has failed."),
      });
    },
  );
});
