import { describe, expect, test } from "vitest";
import { defaultSettings } from "../../../../src/agent/config/merge.ts";
import { RemoteControlFilter } from "../../../../src/agent/queries/remote-control-filter.ts";
import { remoteControlKinds } from "../../../../src/base/cluster/remote-control.ts";
import {
  matchesEventFilter,
  parseStreamFilters,
} from "../../../../src/handlers/dispatch/handler-spec.ts";
import { createDefaultQueryParams } from "../../../../src/serf/queries/query-manager.ts";
import { encodeText } from "../../../../src/wire/text.ts";
import {
  type ClusterNode,
  emptySnapshot,
  SerfCluster,
} from "../../../support/cluster/serf-cluster.ts";
import { createMember } from "../../../support/members.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

/** Each member is named after its state. */
const members = ["ready", "starting", "draining", "maint"].map((state) =>
  createMember(state, { tags: { state } }),
);

function createFilter(remoteControl: string, { configuredNames = ["edge"], tags = {} } = {}) {
  const log = new RecordedLog();
  const settings = { ...defaultSettings, remoteControl };
  const filter = new RemoteControlFilter({
    log,
    liveSettings: { settings },
    serf: {
      local: createMember("lb", { tags }),
      member: (name) => members.find((member) => member.name === name),
    },
    lbComponent: { configuredNames },
  });
  const judge = (name: string, payload = "", sourceNode = "web") =>
    filter.judgeQuery(0, { name, payload: encodeText(payload), sourceNode });
  return { filter, judge, log, settings };
}

describe("decisions", () => {
  test.for([
    ["lb-order", "lb", '{"kind":"pause"}', "reject"],
    ["lb-state", "state", "lb draining", "reject"],
    ["_serf_list-keys", "keys", "", "reject"],
    ["_serf_install-key", "keys", "", "reject"],
    ["_serf_use-key", "keys", "", "reject"],
    ["_serf_remove-key", "keys", "", "reject"],
    ["load", "queries", "", "drop"],
  ] as const)(
    "accepts %s only if %s is allowed, whatever the sender's name",
    ([name, kind, payload, refusal]) => {
      expect(createFilter(kind).judge(name, payload).kind).toBe("accept");
      const { filter, judge } = createFilter(remoteControlKinds.filter((it) => it !== kind).join());
      for (const sender of ["web", "lb"]) expect(judge(name, payload, sender).kind).toBe(refusal);
      expect(filter.refusals[kind]).toBe(2);
    },
  );

  test.for([
    "_serf_ping",
    "_serf_conflict",
    "gossipd-reach",
    "gossipd-view",
    "gossipd-why",
    "lb-drained",
    "lb-status",
    "lb-state-stored",
  ])("accepts %s under none, but not for handlers that take every query", (name) => {
    expect(createFilter("none").judge(name)).toEqual({ kind: "accept", requiresNamedFilter: true });
    expect(createFilter("queries").judge(name)).toEqual({
      kind: "accept",
      requiresNamedFilter: false,
    });
  });

  test.for([
    [{ kind: "drain", node: "draining" }, "accept"],
    [{ kind: "drain", node: "maint" }, "accept"],
    [{ kind: "drain", node: "ready" }, "reject"],
    [{ kind: "drain", node: "starting" }, "reject"],
    [{ kind: "drain", node: "unknown" }, "reject"],
    [{ kind: "override", node: "draining" }, "reject"],
    [{ kind: "pause", balancer: "edge" }, "reject"],
    [{ kind: "pause", balancer: "other" }, "drop"],
    [null, "reject"],
  ] as const)("judges the balancer command %j under none: %s", ([command, decision]) => {
    expect(createFilter("none").judge("lb-order", JSON.stringify(command)).kind).toBe(decision);
  });

  test("neither answers nor logs a command that is meant for other members", () => {
    const { judge, log } = createFilter("none", { configuredNames: [] });
    expect(judge("lb-order", '{"kind":"pause"}').kind).toBe("drop");
    expect(judge("lb-state", "other draining").kind).toBe("drop");
    expect(log.lines).toEqual([]);
  });

  test("rejects a command for a balancer that is known only from the member's tag", () => {
    const { judge } = createFilter("queries", { configuredNames: [], tags: { balancer: "a,b" } });
    expect(judge("lb-order", '{"kind":"pause","balancer":"b"}').kind).toBe("reject");
  });
});

describe("logging", () => {
  test("logs accepted changes with their sender, but no reads and no keys", () => {
    const { judge, log } = createFilter("all");
    judge("lb-order", JSON.stringify({ kind: "forgive", node: "x".repeat(500) }));
    judge("_serf_install-key", "secret");
    for (const name of ["_serf_list-keys", "lb-status", "load"]) judge(name);
    expect(log.lines.map(({ fields, level }) => ({ level, ...fields }))).toEqual([
      { level: "info", kind: "lb", command: "forgive", member: "x".repeat(128), from: "web" },
      { level: "info", kind: "keys", command: "install-key", from: "web" },
    ]);
  });

  test("warns of a refused change of keys, but not of the listings before it", () => {
    const { filter, judge, log } = createFilter("none");
    for (let count = 0; count < 10; count += 1) judge("_serf_list-keys");
    for (const command of ["install", "use", "remove"]) judge(`_serf_${command}-key`);
    const shown = log.lines.filter(({ level }) => level !== "debug");
    expect(shown.map(({ fields, level }) => `${level} ${fields.command}`)).toEqual([
      "warn install-key",
      "warn use-key",
      "warn remove-key",
    ]);
    expect(filter.refusals.keys).toBe(13);
  });

  test("counts every refusal, and limits the log lines of each kind separately", () => {
    const { filter, judge, log } = createFilter("none");
    for (let count = 0; count < 100; count += 1) filter.acceptsEvent(0, "deploy");
    expect(log.messagesAt("warn")).toHaveLength(5);
    judge("lb-order", '{"kind":"pause"}');
    filter.acceptsEvent(61_000, "deploy");
    expect(log.lines.slice(5).map(({ fields }) => fields)).toEqual([
      { kind: "lb", command: "pause", from: "web", total: 1 },
      { kind: "events", event: "deploy", total: 101 },
    ]);
  });
});

describe("in a cluster", () => {
  function createCluster() {
    const cluster = new SerfCluster();
    const lb = cluster.add("lb", { snapshot: emptySnapshot });
    const web = cluster.add("web");
    const { filter, settings } = createFilter("none");
    lb.serf.setRemoteFilter(filter);
    const send = (node: ClusterNode, payload: string): void => {
      node.serf.userEvent(cluster.now, "deploy", encodeText(payload), true);
      cluster.run(500);
    };
    const join = (node: ClusterNode, target: ClusterNode, replay = false): void => {
      cluster.join(node, target, replay);
      cluster.run(5_000);
    };
    return { cluster, filter, join, lb, send, settings, web };
  }

  test("a refused event does not replace a local one that is being coalesced", () => {
    const { cluster, filter, join, lb, send, web } = createCluster();
    join(web, lb);
    send(lb, "local");
    send(web, "remote");
    cluster.run(5_000);
    expect(lb.events.filter(({ kind }) => kind === "user")).toMatchObject([
      { payload: encodeText("local") },
    ]);
    expect(filter.refusals.events).toBe(1);
  });

  test("refuses an event that arrives only by push/pull", () => {
    const { cluster, filter, join, lb, send, web } = createCluster();
    join(web, lb);
    cluster.udp = () => false;
    send(web, "remote");
    cluster.run(90_000);
    expect(filter.refusals.events).toBe(1);
    expect(lb.userEvents).toEqual([]);
  });

  test("refuses a replayed event, and does not deliver it after a reload or a restart", () => {
    const { cluster, filter, join, lb, send, settings, web } = createCluster();
    cluster.udp = () => false;
    send(web, "remote");
    join(lb, web, true);
    expect(filter.refusals.events).toBe(1);
    settings.remoteControl = "all";
    join(lb, web, true);
    expect(lb.userEvents).toEqual([]);
    cluster.kill(lb);
    const restarted = cluster.add("lb", { snapshot: lb.snapshot });
    join(restarted, web, true);
    expect(restarted.view.web).toBe("alive");
    expect(restarted.userEvents).toEqual([]);
  });

  test("delivers a balancer query only to the filters that name it", () => {
    const { cluster, join, lb, web } = createCluster();
    join(web, lb);
    const params = createDefaultQueryParams("lb-drained", encodeText("web"));
    web.serf.query(cluster.now, params, { handleResponse() {}, handleDone() {} });
    cluster.run(1_000);
    const query = lb.events.find(({ kind }) => kind === "query") ?? expect.unreachable();
    const filters = parseStreamFilters("*,query,query:load,query:lb-drained");
    expect(filters.filter((filter) => matchesEventFilter(filter, query))).toEqual([
      { kind: "query", name: "lb-drained" },
    ]);
  });

  test("relays the events and queries that it refuses, and accepts its own query", () => {
    const { cluster, join, lb, send, web } = createCluster();
    const far = cluster.add("far");
    for (const node of [web, far]) join(node, lb);
    cluster.link = (from, to) => from === to || from === lb || to === lb;
    cluster.tcp = () => false;
    const acks: string[] = [];
    for (const { name, serf } of [web, lb]) {
      const params = {
        ...createDefaultQueryParams(name, encodeText("")),
        requestAck: name === "web",
      };
      serf.query(cluster.now, params, {
        handleAck: (_, from) => acks.push(from),
        handleResponse() {},
        handleDone() {},
      });
    }
    send(web, "remote");
    cluster.run(5_000);
    const listNames = ({ events }: ClusterNode) =>
      events.flatMap((event) => ("name" in event ? event.name : [])).sort();
    expect(listNames(far)).toEqual(["deploy", "lb", "web"]);
    expect(listNames(lb)).toEqual(["lb"]);
    expect(acks).toEqual(["web"]);
  });
});
