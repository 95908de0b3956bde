import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { createRpcApi } from "../../../../src/agent/api/rpc-api.ts";
import { LogRouter } from "../../../../src/agent/log/log-router.ts";
import { LocalTagStore } from "../../../../src/agent/member/local-tags.ts";
import { compileMemberFilter } from "../../../../src/agent/member/member-list.ts";
import { createJoinFunction } from "../../../../src/agent/net/seeds/join-targets.ts";
import { monotonicNow } from "../../../../src/agent/net/sockets/driver.ts";
import { IntrospectionRouter } from "../../../../src/agent/queries/introspection.ts";
import { OperatorError } from "../../../../src/base/errors.ts";
import { EventHub } from "../../../../src/handlers/dispatch/event-hub.ts";
import { parseEventHandlerSpec } from "../../../../src/handlers/dispatch/handler-spec.ts";
import type {
  AgentStreamEvent,
  RpcApi,
  RpcQueryParams,
  RpcQueryRecord,
} from "../../../../src/rpc/api.ts";
import { type LoopbackMember, startMember } from "../../../support/agent/loopback-member.ts";
import { requireLoopbackRange } from "../../../support/harness/loopback.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createSerfPeer } from "../../../support/members.ts";
import { tempDir } from "../../../support/temp-dir.ts";

interface ApiUnderTest {
  readonly api: RpcApi;
  readonly member: LoopbackMember;
  readonly tags: LocalTagStore;
  readonly logs: LogRouter;
  readonly hub: EventHub;
}

async function startApi(
  {
    file = "",
    configured = {},
    statusFile,
  }: {
    readonly file?: string;
    readonly configured?: Readonly<Record<string, string>>;
    readonly statusFile?: string;
  } = {},
  coordinates = true,
): Promise<ApiUnderTest> {
  const initial = new Map(Object.entries(configured));
  const member = await startMember("a", "127.0.0.1", { tags: initial });
  const { driver, serf } = member;
  const logs = new LogRouter("err", () => {});
  const log = logs.forComponent("agent");
  const hub = new EventHub({
    log,
    now: monotonicNow,
    self: () => serf.local,
    respond: () => {},
    members: () => [],
    handlerTimeout: 1_000,
    environment: () => ({}),
  });
  const joinAll = createJoinFunction({
    log,
    bindPort: member.address.port,
    contact: (targets) => member.join(...targets),
  });
  const tags = new LocalTagStore({
    serf,
    driver,
    file,
    configured: initial,
    defaults: new Map(),
    initial: serf.local.tags,
  });
  const leave = (): Promise<void> => member.leave();
  const context = {
    serf,
    driver,
    hub,
    logs,
    log,
    join: joinAll,
    recordContact: () => {},
    tags,
    coordinates,
    lbComponent: { statusFile },
    methods: new IntrospectionRouter(),
  };
  const api = createRpcApi(context, leave);
  return { api, member, tags, logs, hub };
}

function getTags({ api }: ApiUnderTest): Record<string, string> {
  return Object.fromEntries(api.members()[0]?.tags ?? []);
}

describe("RPC members", () => {
  test("returns each member's address, tags, status and protocol versions", async () => {
    const { api, member } = await startApi({ configured: { role: "web" } });
    expect(api.members()).toEqual([
      {
        name: "a",
        address: { ip: Uint8Array.of(127, 0, 0, 1), port: member.address.port },
        tags: new Map([["role", "web"]]),
        status: "alive",
        protocol: { min: 1, max: 5, current: 2 },
        delegate: { min: 2, max: 5, current: 5 },
      },
    ]);
  });

  const web = createSerfPeer("web-1", { tags: { role: "web" } });
  test.for([
    { name: "", status: "", tags: {}, passes: true },
    { name: "web-1", status: "alive", tags: { role: "web" }, passes: true },
    { name: "web-.", status: "", tags: {}, passes: true },
    { name: "web", status: "", tags: {}, passes: false },
    { name: "eb-1", status: "", tags: {}, passes: false },
    // As in Serf, the pattern becomes ^web|x$, so each alternative is anchored at one end only.
    { name: "web|x", status: "", tags: {}, passes: true },
    { name: "x|-1", status: "", tags: {}, passes: true },
    { name: "", status: "left|failed", tags: {}, passes: false },
    { name: "", status: "", tags: { role: "db" }, passes: false },
    { name: "", status: "", tags: { zone: "" }, passes: true },
    { name: "", status: "", tags: { zone: ".+" }, passes: false },
    { name: "", status: "", tags: { zone: ".*" }, passes: true },
  ])(
    "filtering members by name $name, status $status and tags $tags returns $passes",
    ({ name, status, tags, passes }) => {
      const filter = { name, status, tags: new Map(Object.entries(tags)) };
      expect(compileMemberFilter(filter)(web)).toBe(passes);
    },
  );

  test.for(["(", "a{2000}", "x".repeat(5_000)])(
    "rejects a filter pattern that does not compile",
    (name) => {
      expect(() => compileMemberFilter({ name, status: "", tags: new Map() })).toThrow(
        /^Failed to compile regex for name: /,
      );
    },
  );
});

describe("RPC stats", () => {
  test("includes the load balancer's status file path when one is configured", async () => {
    const { api } = await startApi({ statusFile: "/run/lb/status.json" });
    expect(api.stats().get("load_balancer")).toEqual(
      new Map([["status_file", "/run/lb/status.json"]]),
    );
  });

  test("returns all of Serf's stats keys with string values", async () => {
    const { api, hub } = await startApi({ configured: { role: "web" } });
    hub.setHandlers(["x.sh", "user:deploy=y.sh"].flatMap(parseEventHandlerSpec));
    const stats = api.stats();
    const keys = Object.fromEntries(
      [...stats].map(([name, section]) => [name, [...section.keys()]]),
    );
    expect(keys).toEqual({
      agent: ["name"],
      runtime: ["os", "arch", "version", "max_procs", "goroutines", "cpu_count"],
      serf: (
        "members failed left health_score member_time event_time query_time intent_queue " +
        "event_queue query_queue encrypted coordinate_resets"
      ).split(" "),
      tags: ["role"],
      event_handlers: ["*:", "user:deploy"],
    });
    for (const section of stats.values()) {
      for (const value of section.values()) expect(value).toBeTypeOf("string");
    }
    expect(stats.get("serf")?.get("members")).toBe("1");
    expect(stats.get("serf")?.get("encrypted")).toBe("false");
  });

  test("omits coordinate_resets when coordinates are disabled", async () => {
    const { api } = await startApi({}, false);
    expect(api.stats().get("serf")?.has("coordinate_resets")).toBe(false);
  });
});

describe("RPC tags", () => {
  test("deletes tags before setting new ones", async () => {
    const agent = await startApi({ configured: { a: "1", b: "1" } });
    await agent.api.setTags(
      new Map([
        ["b", "2"],
        ["c", "2"],
      ]),
      ["a", "b", "absent"],
    );
    expect(getTags(agent)).toEqual({ b: "2", c: "2" });
  });

  test("applies two concurrent tag updates without losing either", async () => {
    const agent = await startApi();
    await Promise.all([
      agent.api.setTags(new Map([["a", "1"]]), []),
      agent.api.setTags(new Map([["b", "1"]]), []),
    ]);
    expect(getTags(agent)).toEqual({ a: "1", b: "1" });
  });

  test("writes updated tags to the tags file", async () => {
    const file = join(tempDir(), "tags.json");
    const { api } = await startApi({ file });
    await api.setTags(
      new Map([
        ["b", "1"],
        ["a", "1"],
      ]),
      [],
    );
    expect(readFileSync(file, "utf8")).toBe('{\n  "a": "1",\n  "b": "1"\n}');
  });

  test("rejects oversized tags without changing the member or the file", async () => {
    const file = join(tempDir({ "tags.json": "{}" }), "tags.json");
    const agent = await startApi({ file, configured: { a: "1" } });
    await expect(agent.api.setTags(new Map([["b", "x".repeat(600)]]), [])).rejects.toThrow(
      "Encoded length of tags exceeds limit of 512 bytes",
    );
    expect(getTags(agent)).toEqual({ a: "1" });
    expect(readFileSync(file, "utf8")).toBe("{}");
  });

  test("rejects a tag update when the tags file cannot be written", async () => {
    const agent = await startApi({ file: "/nonexistent/tags.json", configured: { a: "1" } });
    await expect(agent.api.setTags(new Map([["b", "1"]]), [])).rejects.toThrow(
      "Failed to write tags file",
    );
    expect(getTags(agent)).toEqual({ a: "1" });
  });
});

describe("tag reload", () => {
  test("applies changed configured tags on reload without losing tag changes made at runtime", async () => {
    const agent = await startApi({ configured: { same: "1", mine: "1", gone: "1", new: "1" } });
    await agent.api.setTags(
      new Map([
        ["mine", "run"],
        ["extra", "run"],
        ["both", "run"],
      ]),
      ["same"],
    );
    await agent.tags.reconfigure(
      new Map(Object.entries({ same: "1", mine: "1", new: "2", both: "2" })),
    );
    expect(getTags(agent)).toEqual({ mine: "run", extra: "run", new: "2", both: "2" });
  });

  test("emits no member event when the configured tags are unchanged", async () => {
    const agent = await startApi({ configured: { a: "1" } });
    const before = agent.member.events.length;
    await agent.tags.reconfigure(new Map([["a", "1"]]));
    expect(agent.member.events).toHaveLength(before);
  });

  test("keeps the current tags when a reload has oversized tags, and applies a later valid reload", async () => {
    const agent = await startApi({ configured: { a: "1" } });
    const tooLong = new Map(Object.entries({ a: "2", b: "x".repeat(600) }));
    await expect(agent.tags.reconfigure(tooLong)).rejects.toThrow("exceeds limit");
    expect(getTags(agent)).toEqual({ a: "1" });
    await agent.tags.reconfigure(new Map([["a", "2"]]));
    expect(getTags(agent)).toEqual({ a: "2" });
  });

  test("does not rewrite the tags file on reload", async () => {
    const file = join(tempDir(), "tags.json");
    const agent = await startApi({ file });
    await agent.api.setTags(new Map([["a", "1"]]), []);
    writeFileSync(file, "untouched");
    await agent.tags.reconfigure(new Map());
    expect(readFileSync(file, "utf8")).toBe("untouched");
    expect(getTags(agent)).toEqual({ a: "1" });
  });
});

describe("RPC join", () => {
  test("counts every join address that responds, including the agent's own", async () => {
    const { api, member } = await startApi();
    const peer = await startMember("b", "127.0.0.2");
    const addresses = ["127.0.0.1", `b/127.0.0.2:${peer.address.port}`, "127.0.0.77"];
    expect(await api.join(addresses, false)).toBe(2);
    expect(member.statuses()).toEqual({ a: "alive", b: "alive" });
  });

  test("fails with Serf's error list when no address responds", async () => {
    requireLoopbackRange();
    const { api, member } = await startApi();
    const { port } = member.address;
    await expect(api.join(["127.0.0.77", "n/127.0.0.78:1", "/x"], false)).rejects.toThrow(
      new OperatorError(
        "3 errors occurred:\n" +
          "\t* Failed to resolve /x: empty node name provided\n" +
          `\t* Failed to join 127.0.0.77: dial tcp 127.0.0.77:${port}: connect: connection refused\n` +
          "\t* Failed to join 127.0.0.78: dial tcp 127.0.0.78:1: connect: connection refused\n\n",
        { code: "GOSSIPD_ERR_JOIN_FAILED" },
      ),
    );
  });
});

test("streams user events and member events that match the filter", async () => {
  const { api, hub } = await startApi();
  const seen: AgentStreamEvent[] = [];
  const unsubscribe = api.subscribe("user,member-join", (record) => seen.push(record));
  const payload = Uint8Array.of(1);
  hub.dispatch({ kind: "user", ltime: 3, name: "deploy", payload, coalesce: true });
  hub.dispatch({ kind: "member-join", members: [createSerfPeer("b")] });
  hub.dispatch({ kind: "member-leave", members: [createSerfPeer("b")] });
  unsubscribe();
  expect(seen).toMatchObject([
    { kind: "user", ltime: 3, name: "deploy", payload, coalesce: true },
    {
      kind: "member",
      event: "member-join",
      members: [{ name: "b", address: { port: 7_946 }, status: "alive" }],
    },
  ]);
});

test("includes the remaining response time in a streamed query", async () => {
  const { api, hub } = await startApi();
  const seen: AgentStreamEvent[] = [];
  api.subscribe("query", (record) => seen.push(record));
  const query = { id: 7, ltime: 3, name: "load", payload: new Uint8Array(), from: "b" };
  hub.dispatch({ kind: "query", ...query, deadline: monotonicNow() + 60_000 });
  hub.dispatch({ kind: "query", ...query, deadline: monotonicNow() - 60_000 });
  expect(seen).toMatchObject([
    { kind: "query", id: 7 },
    { kind: "query", expiresIn: 0 },
  ]);
  expect((seen[0] as { expiresIn: number }).expiresIn).toBeGreaterThan(50_000);
});

describe("RPC query", () => {
  const request: RpcQueryParams = {
    name: "load",
    payload: new Uint8Array(0),
    filterNodes: [],
    filterTags: new Map(),
    requestAck: true,
    relayFactor: 0,
    timeout: 2_000,
  };

  test("collects acks and responses until the deadline and then sends done", async () => {
    const { api, member } = await startApi();
    const peer = await startMember("b", "127.0.0.2");
    await member.join(peer.address);
    const records: RpcQueryRecord[] = [];
    const startedAt = monotonicNow();
    let doneAt = 0;
    api.query(request, (record) => {
      records.push(record);
      if (record.kind === "done") doneAt = monotonicNow();
    });
    const findQuery = (node: LoopbackMember) => node.events.find(({ kind }) => kind === "query");
    await eventually("both members receive the query", () => [member, peer].every(findQuery));
    const event = findQuery(peer);
    if (event?.kind === "query") {
      peer.driver.dispatch((at) => peer.serf.respond(at, event.id, Buffer.from("1\n")));
    }
    await eventually("the query has ended", () => doneAt > 0);
    expect(records.at(-1)).toEqual({ kind: "done" });
    expect(new Set(records.slice(0, -1))).toEqual(
      new Set([
        { kind: "ack", from: "a" },
        { kind: "ack", from: "b" },
        { kind: "response", from: "b", payload: Uint8Array.from(Buffer.from("1\n")) },
      ]),
    );
    expect(doneAt - startedAt).toBeGreaterThanOrEqual(Number(request.timeout));
  });

  test("sends done exactly once when a query is cancelled", async () => {
    const { api } = await startApi();
    const records: RpcQueryRecord[] = [];
    const cancel = api.query({ ...request, timeout: undefined }, (record) => records.push(record));
    cancel();
    cancel();
    expect(records.at(-1)).toEqual({ kind: "done" });
    expect(records.filter(({ kind }) => kind === "done")).toHaveLength(1);
  });

  test.for([
    { name: "_serf_x", payload: "", error: "Queries cannot contain the '_serf_' prefix" },
    { name: "_serf_ping", payload: "x", error: "Queries cannot contain the '_serf_' prefix" },
    { name: "x", payload: "y".repeat(1_100), error: "query exceeds limit of 1024 bytes" },
  ])(
    "rejects the query $name with Serf's error message: $error",
    async ({ name, payload, error }) => {
      const { api } = await startApi();
      const invalid = { ...request, name, payload: Buffer.from(payload) };
      expect(() => api.query(invalid, () => {})).toThrow(error);
    },
  );

  test("allows _serf_ping with a timeout above the maximum timer delay", async () => {
    const { api } = await startApi();
    const timeout = Number.MAX_SAFE_INTEGER / 1e6;
    const records: RpcQueryRecord[] = [];
    const cancel = api.query({ ...request, name: "_serf_ping", timeout }, (record) =>
      records.push(record),
    );
    await eventually("the ack", () => records.length === 1);
    expect(records).toEqual([{ kind: "ack", from: "a" }]);
    cancel();
  });
});

describe("RPC keys", () => {
  test("fails key operations when encryption is disabled", async () => {
    const { api } = await startApi();
    expect(await api.keys("list", "")).toEqual({
      messages: new Map([["a", "Keyring is empty (encryption not enabled)"]]),
      keys: new Map(),
      numNodes: 1,
      numResponses: 1,
      numErrors: 1,
      error: "1/1 nodes reported failure",
    });
    const key = "MDEyMzQ1Njc4OWFiY2RlRg==";
    const { messages } = await api.keys("install", key);
    expect([...messages]).toEqual([["a", "No keyring to modify (encryption not enabled)"]]);
  });

  test("rejects a key that is not base64 with Go's error message", async () => {
    const { api } = await startApi();
    expect(await api.keys("use", "aaaa*")).toEqual({
      messages: new Map(),
      keys: new Map(),
      numNodes: 0,
      numResponses: 0,
      numErrors: 0,
      error: "illegal base64 data at input byte 4",
    });
  });

  test("logs key operations without logging the key", async () => {
    const { api } = await startApi();
    const lines: string[] = [];
    api.monitor("trace", (line) => lines.push(line));
    const key = "MDEyMzQ1Njc4OWFiY2RlRg==";
    for (const operation of ["install", "use", "remove", "list"] as const) {
      await api.keys(operation, key);
    }
    expect(
      lines.filter((line) => line.includes("Initiating")).map((line) => line.slice(20)),
    ).toEqual([
      "[INFO] agent: Initiating key installation",
      "[INFO] agent: Initiating primary key change",
      "[INFO] agent: Initiating key removal",
      "[INFO] agent: Initiating key listing",
    ]);
    expect(lines.join()).not.toContain("MDEy");
  });
});

test("returns the local node's coordinate right after startup unless coordinates are disabled", async () => {
  const { api } = await startApi();
  expect(api.coordinate("a")).toEqual({
    adjustment: 0,
    error: 1.5,
    height: 1e-5,
    vec: Array(8).fill(0),
  });
  expect(api.coordinate("b")).toBeUndefined();
  expect((await startApi({}, false)).api.coordinate("a")).toBeUndefined();
});

test("rejects an oversized user event with Serf's error message", async () => {
  const { api } = await startApi();
  expect(() => api.userEvent("x", new Uint8Array(600), true)).toThrow(
    /user event exceeds configured limit of 512 bytes before encoding/,
  );
});

test("streams log lines to a monitor", async () => {
  const { api } = await startApi();
  const lines: string[] = [];
  api.monitor("info", (line) => lines.push(line));
  await api.forceLeave("nobody", false);
  expect(lines.at(-1)).toMatch(/ \[INFO\] agent: Force leaving node: nobody$/);
});
