import { describe, expect, onTestFinished, test, vi } from "vitest";
import { handleMemberHistoryQuery } from "../../../../src/agent/queries/why-query.ts";
import type { MemberStatus } from "../../../../src/base/cluster/member.ts";
import type { AgentEvent } from "../../../../src/observe/agent-event.ts";
import { EventHistory } from "../../../../src/observe/event-history.ts";
import type { RpcQueryParams } from "../../../../src/rpc/api.ts";
import { runCliCommand } from "../../../support/cli/run-command.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

/**
 * A fake cluster in which each member reports its event history, only acks, or does not respond.
 */
class FakeCluster {
  readonly agent: TestRpcServer;
  readonly queries: RpcQueryParams[] = [];
  readonly #histories = new Map<string, EventHistory>();
  readonly #ackOnly = new Set<string>();

  private constructor(fakeAgent: TestRpcServer) {
    this.agent = fakeAgent;
    fakeAgent.api.query = (query, sink) => {
      this.queries.push(query);
      for (const name of this.#ackOnly) sink({ kind: "ack", from: name });
      for (const [name, history] of this.#histories) {
        if (query.filterNodes.length > 0 && !query.filterNodes.includes(name)) continue;
        sink({ kind: "ack", from: name });
        const deps = { history, wallClock: Date.now, self: name, responseLimit: 1_024 };
        const payload = handleMemberHistoryQuery(deps, query.payload, "asker");
        if (payload !== undefined) sink({ kind: "response", from: name, payload });
      }
      setTimeout(() => sink({ kind: "done" }), 50);
      return () => {};
    };
  }

  static async create(...names: readonly string[]): Promise<FakeCluster> {
    // Reports give the age of each event, so a delay between two reports would reorder their events.
    vi.useFakeTimers({ toFake: ["Date"] });
    onTestFinished(() => void vi.useRealTimers());
    const cluster = new FakeCluster(await TestRpcServer.start());
    cluster.agent.api.memberList = names.map((name) => createMember(name));
    return cluster;
  }

  /**
   * Adds events to a member's history. The first is dated `ago` ms in the past, and the rest follow
   * at 100 ms intervals.
   */
  record(name: string, ago: number, ...events: readonly AgentEvent[]): void {
    let at = Date.now() - ago;
    const history = this.#histories.get(name) ?? new EventHistory(() => at);
    this.#histories.set(name, history);
    for (const event of events) {
      history.record(event);
      at += 100;
    }
  }

  setAckOnly(name: string): void {
    this.#ackOnly.add(name);
  }

  setStatus(name: string, status: MemberStatus = "failed"): void {
    const { api } = this.agent;
    api.memberList = api.memberList.map((entry) =>
      entry.name === name ? { ...entry, status } : entry,
    );
  }
}

const refusedProbe = (node: string): AgentEvent => ({
  kind: "probe",
  node,
  outcome: "lost",
  took: 500,
  helpers: ["b"],
  nacks: 1,
  tcp: "refused",
  unheard: false,
});

const failureEvent = (node: string, by: string): AgentEvent => ({
  kind: "gone",
  node,
  state: "failed",
  by,
  why: "refused",
  incarnation: 3,
  confirmations: 1,
});

/** Replaces timestamps with `TIME`. */
const maskTimestamps = (text: string): string => text.replaceAll(/\d\d:\d\d:\d\d\.\d{3}/g, "TIME");

describe("why command", () => {
  test("prints the cause of a member's status, the event timeline and the members that responded", async () => {
    const cluster = await FakeCluster.create("a", "b", "serf1", "mute", "web");
    cluster.record("a", 9_000, refusedProbe("web"), failureEvent("web", "a"));
    cluster.record("b", 8_800, { ...failureEvent("web", "a"), why: "told" } as AgentEvent);
    cluster.setAckOnly("serf1");
    cluster.setStatus("web");
    const { code, stdout } = await runCliCommand(cluster.agent, "why", "web", "--since", "1h");
    expect(maskTimestamps(stdout)).toBe(`web (127.0.0.1:7946): failed

Cause: The agent on web is not running, but its host is up. (certain)
  ongoing since TIME
  - its host refused connections from a
  Next step: Find out why the agent on web exited (killed, out of memory or crashed), then restart it.

Timeline:
  TIME  a    no ack from web; indirect probe via b: no ack; TCP: connection refused
  TIME  a,b  web declared failed: connection refused (1 confirmation)

Searched the last 1h0m0s. Reports from: a and b.
No event history (Serf): serf1.
No response from: mute.
`);
    expect(code).toBe(0);
  });

  test.for([
    [{ state: "starting", degraded: "slow" }, "slow", /is slow.*\n.*"gossipd doctor" on web/],
    [{ state: "starting", degraded: "failing" }, "failing", /last resort.*\n.*"gossipd doctor"/],
    [{ state: "starting" }, "unready", /not passing.*\n.*"gossipd doctor"/],
    [{ state: "maint" }, "maintenance", /in maintenance.*\n.*"gossipd ready"/],
  ])("names the readiness of a member with the tags %j", async ([tags, readiness, text]) => {
    const cluster = await FakeCluster.create("a");
    cluster.agent.api.memberList.push(createMember("web", { tags }));
    cluster.record("a", 0);
    const { code, stdout } = await runCliCommand(cluster.agent, "why", "web");
    expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringMatching(text) });
    expect(stdout).not.toContain("No incidents");
    const json = await runCliCommand(cluster.agent, "why", "web", "-format=json");
    expect(JSON.parse(json.stdout)).toMatchObject({ readiness });
  });

  test.for([
    ["ready", 9_000, /Cause: web left without draining.*Read the log of web/s],
    ["ready", 7_200_000, /Cause: web left without draining.*No incidents/s],
    ["draining", 9_000, /Cause: web left the cluster\./],
  ])("explains a member that left with state=%s %d ms ago", async ([state, ago, text]) => {
    const cluster = await FakeCluster.create("a");
    cluster.agent.api.memberList.push(createMember("web", { status: "left", tags: { state } }));
    cluster.record("a", ago, { ...failureEvent("web", "web"), state: "left", why: "told" });
    const { stdout } = await runCliCommand(cluster.agent, "why", "web");
    expect(stdout).toMatch(text);
    expect(stdout).not.toContain("graceful");
  });

  test.for([
    ["draining", "refused", "its host is up", true],
    ["draining", "unreachable", "is unreachable", true],
    ["draining", "silent", "exists but is not responding", false],
    ["ready", "refused", "its host is up", false],
  ] as const)(
    "for a failure with state=%s and %s connections, says '%s' (grace period: %s)",
    async ([state, tcp, cause, isSuggested]) => {
      const cluster = await FakeCluster.create("a");
      cluster.agent.api.memberList.push(createMember("web", { status: "failed", tags: { state } }));
      const failure = { ...failureEvent("web", "a"), why: "told" };
      cluster.record("a", 9_000, { ...refusedProbe("web"), tcp }, failure);
      const { stdout } = await runCliCommand(cluster.agent, "why", "web");
      expect(stdout).toContain(cause);
      expect(
        /web was draining.*\n.*Next step.*raise its grace period.*raise its -drain-timeout/.test(
          stdout,
        ),
      ).toBe(isSuggested);
    },
  );

  test("lists when a member that has recovered was not ready, and why", async () => {
    const cluster = await FakeCluster.create("web");
    const reason = "GET http://127.0.0.1:8080/: status 503";
    cluster.record(
      "web",
      9_000,
      { kind: "readiness", node: "web", readiness: "unready", reason },
      { kind: "readiness", node: "web", readiness: "ready" },
      { kind: "readiness", node: "web", readiness: "maintenance" },
      { kind: "readiness", node: "web", readiness: "ready" },
    );
    const { code, stdout } = await runCliCommand(cluster.agent, "why", "web");
    expect(code).toBe(0);
    expect(maskTimestamps(stdout)).toContain(`Readiness history:
  at TIME: in maintenance
  at TIME: not ready: ${reason}

Its agent has not failed or been suspected`);
    const json = await runCliCommand(cluster.agent, "why", "-format=json", "web");
    const [, { begin, end, ...period }] = JSON.parse(json.stdout).unready;
    expect([period, Date.parse(end) - Date.parse(begin)]).toEqual([
      { readiness: "unready", reason },
      100,
    ]);
  });

  test("abbreviates long reporter names in the timeline", async () => {
    const [first = "", second = ""] = ["one", "two"].map(
      (name) => `${name}.production.example.internal`,
    );
    const cluster = await FakeCluster.create("web", first, second);
    cluster.setStatus("web");
    for (const name of [first, second]) cluster.record(name, 1_000, failureEvent("web", first));
    const { stdout } = await runCliCommand(cluster.agent, "why", "web");
    expect(stdout).toMatch(
      / {2}(one|two)\.production\.example\.internal,\+1 {2}web declared failed/,
    );
  });

  test("prints the report with unescaped names for -format=json", async () => {
    const name = "w\u202eeb\n1";
    const cluster = await FakeCluster.create("a", name);
    cluster.record("a", 9_000, refusedProbe(name), failureEvent(name, "a"));
    cluster.setStatus(name);
    const { code, stdout } = await runCliCommand(cluster.agent, "why", "-format=json", name);
    expect(JSON.parse(stdout)).toMatchObject({
      node: name,
      status: "failed",
      causes: [{ cause: "process-gone", confidence: "certain", members: [], end: null }],
      timeline: [{ who: ["a"], deed: { kind: "probe" } }, { deed: { kind: "gone", node: name } }],
      answered: [{ name: "a", whole: true }],
      recordless: [],
      silent: [],
    });
    expect(code).toBe(0);
  });

  test("escapes control characters in member names and handler errors", async () => {
    const name = "w\u202eeb\n1";
    const cluster = await FakeCluster.create("a", name);
    const script = "x\u001b[31m";
    const handlerFields = { event: "member-failed", nodes: [name], count: 1 };
    cluster.record("a", 9_000, refusedProbe(name), failureEvent(name, "a"), {
      ...handlerFields,
      kind: "handler",
      run: 1,
      script,
      took: 5,
      failure: "no\nway\u001b]0;",
    });
    const { stdout } = await runCliCommand(cluster.agent, "why", name);
    expect(stdout).toContain("w\\u202eeb\\n1 (127.0.0.1:7946): alive");
    expect(stdout).toContain("; failed: no\\nway\\x1b]0;");
    // biome-ignore lint/suspicious/noControlCharactersInRegex: the output must not contain these characters
    expect(stdout).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u202e]/);
  });

  test("requests the next page of events only from members that have more events", async () => {
    const cluster = await FakeCluster.create("a", "b", "web");
    for (let index = 1; index <= 200; index += 1) {
      const by = `member-${(index * 7_919) % 1_000}`;
      const suspected = { kind: "suspected", node: "web", by, incarnation: index, unheard: false };
      cluster.record("a", 60_000 - index * 10, suspected as AgentEvent);
    }
    cluster.record("b", 60_000, refusedProbe("web"));
    const { stdout } = await runCliCommand(cluster.agent, "why", "-all", "web");
    expect(cluster.queries.length).toBeGreaterThan(1);
    const followUps = cluster.queries.slice(1);
    expect(followUps.map(({ filterNodes }) => filterNodes)).toEqual(followUps.map(() => ["a"]));
    expect(stdout.match(/ suspects web$/gm)).toHaveLength(200);
    expect(stdout).not.toContain("Truncated reports");
  });

  test("ignores events older than -since", async () => {
    const cluster = await FakeCluster.create("a", "web");
    cluster.record("a", 600_000, refusedProbe("web"), failureEvent("web", "a"));
    const { stdout } = await runCliCommand(cluster.agent, "why", "-since=5m", "web");
    expect(stdout).toContain("No incidents were recorded in the last 5m0s");
    expect(stdout).not.toContain("Timeline");
  });

  test("exits with 2 when no member returns an event history or no cause can be determined", async () => {
    const cluster = await FakeCluster.create("serf1", "web");
    cluster.setAckOnly("serf1");
    cluster.setAckOnly("web");
    const withoutHistory = await runCliCommand(cluster.agent, "why", "web");
    expect(withoutHistory.stdout).toContain("No member responded with an event history.");
    expect(withoutHistory.code).toBe(2);
    const cleared = { kind: "cleared", node: "web", why: "refuted", incarnation: 2, after: 9 };
    cluster.record("a", 5_000, cleared as AgentEvent);
    const unexplained = await runCliCommand(cluster.agent, "why", "web");
    expect(unexplained.stdout).toContain("do not match a known cause");
    expect(unexplained.code).toBe(2);
  });

  test("rejects an unknown member and suggests a similar name", async () => {
    const cluster = await FakeCluster.create("a", "web1");
    cluster.record("a", 5_000, refusedProbe("web1"));
    const { code, stdout } = await runCliCommand(cluster.agent, "why", "web2");
    expect(stdout).toBe(
      "Unknown member web2: it is not in the member list or in any event history. Did you mean web1?\n",
    );
    expect(code).toBe(1);
  });

  test("uses the event history to report on a member that has already been reaped", async () => {
    const cluster = await FakeCluster.create("a");
    cluster.record("a", 5_000, refusedProbe("web"), failureEvent("web", "a"));
    const { code, stdout } = await runCliCommand(cluster.agent, "why", "web");
    expect(stdout).toContain("web is not in the agent's member list.");
    expect(stdout).toContain("its host is up");
    expect(code).toBe(0);
  });

  test("documents each exit code in its help", async () => {
    const cluster = await FakeCluster.create("a");
    const { stdout } = await runCliCommand(cluster.agent, "why", "-help");
    for (const phrase of ["The exit code is 0 if", ", 1 if NODE is unknown", "and 2 if the cause"])
      expect(stdout.replace(/\s+/g, " ")).toContain(phrase);
  });

  test.for([[[]], [["a", "b"]], [[""]]])(
    "rejects the arguments %j because exactly one name is required",
    async ([names]) => {
      const cluster = await FakeCluster.create("a");
      const { code, stdout } = await runCliCommand(cluster.agent, "why", ...(names ?? []));
      expect(stdout).toContain("Expected exactly one member name");
      expect(code).toBe(1);
    },
  );
});
