import { describe, expect, test } from "vitest";
import { formatAddress } from "../../../src/base/cluster/address.ts";
import { OperatorError } from "../../../src/base/errors.ts";
import { seconds } from "../../../src/base/units.ts";
import type { UserEvent } from "../../../src/serf/events.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import { encodeSerfMessage } from "../../../src/wire/serf-codec.ts";
import { type ClusterNode, SerfCluster } from "../../support/cluster/serf-cluster.ts";
import { SerfHarness } from "../../support/cluster/serf-harness.ts";
import { sampleSeeds, sampleSize } from "../../support/seeds.ts";

const text = (value: string): Uint8Array => Uint8Array.from(Buffer.from(value));

function startThreeNodes(seed = 1): [SerfCluster, ClusterNode, ClusterNode, ClusterNode] {
  const cluster = new SerfCluster({ seed });
  const [a, b, c] = cluster.addJoined(["a", "b", "c"]) as [ClusterNode, ClusterNode, ClusterNode];
  return [cluster, a, b, c];
}

/** Creates a node whose gossip interval is so long that every broadcast times out. */
function createStalledSerf(): SerfHarness {
  const never = seconds(10_000);
  return new SerfHarness({
    timing: { ...timingProfiles.lan, gossipInterval: never, probeInterval: never },
  });
}

describe("membership", () => {
  test("emits a join event for the local node one second after start", () => {
    const cluster = new SerfCluster();
    const node = cluster.add("a");
    cluster.run(seconds(1) - 1);
    expect(node.memberEvents).toEqual([]);
    cluster.run(1);
    expect(node.memberEvents).toEqual(["member-join a"]);
    expect(node.log.messagesAt("info")).toEqual(["EventMemberJoin: a 10.0.0.1"]);
    expect(node.serf.local).toMatchObject({
      name: "a",
      status: "alive",
      protocol: { min: 1, max: 5, current: 2 },
      delegate: { min: 2, max: 5, current: 5 },
    });
  });

  test("converges after nodes join", () => {
    const [, a, b, c] = startThreeNodes();
    for (const node of [a, b, c]) {
      expect(node.view).toEqual({ a: "alive", b: "alive", c: "alive" });
      expect(
        node.log.messagesAt("info").filter((line) => line.startsWith("EventMemberJoin")),
      ).toHaveLength(3);
    }
    expect(a.memberEvents).toEqual(["member-join a b c"]);
  });

  test("reports an error and leaves the membership unchanged if a join reaches no node", () => {
    const cluster = new SerfCluster();
    const node = cluster.add("a");
    const results: unknown[] = [];
    const address = { ip: Uint8Array.of(10, 0, 0, 99), port: 7946 };
    node.serf.join(0, [address], false, (result) => results.push(result));
    cluster.flush(node);
    cluster.run(seconds(20));
    expect(results).toMatchObject([{ contacted: 0, failures: [{ address }] }]);
    expect(node.serf.stats()).toMatchObject({ members: 1, memberTime: 1, intentQueue: 0 });
  });

  test("reports stats for the info command", () => {
    const [cluster, a, b] = startThreeNodes();
    cluster.crash(b);
    cluster.run(seconds(30));
    expect(a.serf.stats()).toEqual({
      members: 3,
      failed: 1,
      left: 0,
      healthScore: expect.any(Number),
      memberTime: expect.any(Number),
      eventTime: 1,
      queryTime: 1,
      intentQueue: 0,
      eventQueue: 0,
      queryQueue: 0,
      encrypted: false,
      coordinateResets: 0,
    });
  });

  test("is deterministic for a given random seed", () => {
    const history = (seed: number): unknown => {
      const [cluster, a, b, c] = startThreeNodes(seed);
      cluster.crash(c);
      a.serf.userEvent(cluster.now, "deploy", text("v1"), false);
      cluster.flush(a);
      cluster.run(seconds(30));
      return [a, b].map(({ sent, memberEvents }) => [
        memberEvents,
        sent.map(({ payload }) => [...payload]),
      ]);
    };
    expect(history(7)).toEqual(history(7));
    expect(history(7)).not.toEqual(history(8));
  });

  test("updates coordinates from probes and drops them when a member is pruned", () => {
    const [cluster, a, b] = startThreeNodes();
    cluster.run(seconds(30));
    expect(a.serf.rtt("a", "b")).toBeGreaterThan(0);
    expect(a.serf.rtt("a", "b")).toBeLessThan(50);
    expect(a.serf.coordinate("b")?.vec).toHaveLength(8);
    expect(a.serf.coordinate("unknown")).toBeUndefined();
    cluster.crash(b);
    cluster.run(seconds(20));
    a.serf.forceLeave(cluster.now, "b", true, () => {});
    expect(a.serf.coordinate("b")).toBeUndefined();
  });
});

describe("graceful leave", () => {
  test("marks the node as left on all members", () => {
    const [cluster, a, b, c] = startThreeNodes();
    let left = false;
    c.serf.leave(cluster.now, () => {
      left = true;
    });
    cluster.flush(c);
    expect(c.serf.state).toBe("leaving");
    cluster.run(seconds(4));
    expect(left).toBe(true);
    expect(c.serf.state).toBe("left");
    expect(a.view).toEqual({ a: "alive", b: "alive", c: "left" });
    expect(b.view).toEqual(a.view);
    expect(a.memberEvents.at(-1)).toBe("member-leave c");
    expect(a.log.messagesAt("info").at(-1)).toBe("EventMemberLeave: c 10.0.0.3");
  });

  test("emits the local member-leave event before the leave completes", () => {
    const [cluster, , , c] = startThreeNodes();
    let emitted: string[] = [];
    c.serf.leave(cluster.now, () => {
      cluster.flush(c);
      emitted = [...c.memberEvents];
    });
    cluster.flush(c);
    cluster.run(seconds(4));
    expect(emitted.at(-1)).toBe("member-leave c");
  });

  test("completes a leave after leavePropagateDelay if there are no peers", () => {
    const cluster = new SerfCluster();
    const node = cluster.add("a");
    let left: number | undefined;
    node.serf.leave(0, () => {
      left = cluster.now;
    });
    cluster.flush(node);
    cluster.run(seconds(10));
    // A driver timer takes at least a millisecond, even if it is already due.
    expect(left).toBe(1 + seconds(1));
  });

  test("completes a leave while the node is partitioned", () => {
    const [cluster, , , c] = startThreeNodes();
    cluster.isolate(c);
    let left = false;
    // Wait until the node considers all peers failed, so that it gossips nothing.
    cluster.run(seconds(60));
    expect(c.view).toEqual({ a: "failed", b: "failed", c: "alive" });
    c.serf.leave(cluster.now, () => {
      left = true;
    });
    cluster.flush(c);
    cluster.run(seconds(12));
    expect(left).toBe(true);
  });

  test("waits at most two broadcast timeouts during a leave and logs a warning for each", () => {
    const local = createStalledSerf();
    local.receiveAlive("peer", 2);
    let left: number | undefined;
    local.serf.leave(local.cluster.now, () => {
      left = local.cluster.now;
    });
    local.cluster.flush(local.node);
    local.run(seconds(30));
    expect(local.node.log.messagesAt("warn")).toEqual([
      "timeout while waiting for graceful leave",
      "timeout waiting for leave broadcast",
    ]);
    expect(left).toBe(seconds(11));
  });

  test("does not cancel a leave when an earlier join completes", () => {
    const [cluster, a, b] = startThreeNodes();
    const c = cluster.add("late");
    const unreachable = { ip: Uint8Array.of(10, 0, 0, 99), port: 7946 };
    const targets = [a.address, unreachable];
    c.serf.join(cluster.now, targets, false, () => {});
    cluster.flush(c);
    // One round trip to connect and one for the push/pull.
    cluster.run(4);
    expect(c.serf.stats()).toMatchObject({ members: 4, memberTime: 2 });
    c.serf.leave(cluster.now, () => {});
    cluster.flush(c);
    cluster.run(seconds(5));
    expect(c.serf.stats().memberTime).toBe(3);
    expect([a, b].map(({ view }) => view.late)).toEqual(["left", "left"]);
  });

  test("rejects a second leave or a join while leaving", () => {
    const [cluster, , , c] = startThreeNodes();
    c.serf.leave(cluster.now, () => {});
    cluster.flush(c);
    expect(() => c.serf.leave(cluster.now, () => {})).toThrow(
      new OperatorError("Leave already in progress"),
    );
    expect(() => c.serf.join(cluster.now, [], false, () => {})).toThrow(
      new OperatorError("Serf can't Join after Leave or Shutdown"),
    );
    cluster.run(seconds(4));
    let secondLeaveDone = false;
    c.serf.leave(cluster.now, () => {
      secondLeaveDone = true;
    });
    expect(secondLeaveDone).toBe(true);
  });

  test("emits a join with the new address when a left node rejoins elsewhere", () => {
    const [cluster, a, , c] = startThreeNodes();
    c.serf.leave(cluster.now, () => {});
    cluster.flush(c);
    cluster.run(seconds(1));
    cluster.crash(c);
    const restarted = cluster.add("c", { host: 77 });
    cluster.join(restarted, a);
    cluster.run(seconds(5));
    expect(a.serf.members().map(({ address }) => formatAddress(address))).toContain(
      "10.0.0.77:7946",
    );
    const last = a.events.at(-1);
    expect(last).toMatchObject({
      kind: "member-join",
      members: [{ name: "c", address: { ip: Uint8Array.of(10, 0, 0, 77) } }],
    });
  });
});

describe("failure", () => {
  test("marks a crashed node as failed, and as alive again after it restarts", () => {
    const [cluster, a, , c] = startThreeNodes();
    cluster.crash(c);
    cluster.run(seconds(20));
    expect(a.view).toEqual({ a: "alive", b: "alive", c: "failed" });
    expect(a.memberEvents.at(-1)).toBe("member-failed c");
    expect(a.log.messagesAt("info")).toContain("EventMemberFailed: c 10.0.0.3");
    const restarted = cluster.add("c", { host: 3 });
    cluster.join(restarted, a);
    cluster.run(seconds(5));
    expect(a.view).toEqual({ a: "alive", b: "alive", c: "alive" });
    expect(a.memberEvents.at(-1)).toBe("member-join c");
    expect(a.serf.counters.flaps).toBe(1);
  });

  test("reconnects automatically to a member that was partitioned for minutes", () => {
    const [cluster, a, b, c] = startThreeNodes();
    cluster.isolate(c);
    cluster.run(seconds(120));
    expect(a.view).toEqual({ a: "alive", b: "alive", c: "failed" });
    cluster.heal(c);
    cluster.run(seconds(180));
    for (const node of [a, b, c]) expect(node.view).toEqual({ a: "alive", b: "alive", c: "alive" });
    const attempts = [a, b, c].flatMap(({ log }) => log.messagesAt("info"));
    expect(
      attempts.some((line) => /^attempting reconnect to [abc] 10\.0\.0\.\d:7946$/.test(line)),
    ).toBe(true);
  });

  test("makes no reconnect attempts if no member has failed", () => {
    const [cluster, a] = startThreeNodes();
    cluster.run(seconds(120));
    expect(a.log.lines.filter(({ message }) => message.includes("reconnect"))).toEqual([]);
  });
});

describe("rejoining", () => {
  const gaps = [2, 25, 30, 31, 32, 34, 40, 90].map((gap) => ({ gap }));

  test.for(gaps)(
    "marks a member as alive everywhere when it rejoins $gap s after a leave or crash",
    ({ gap }) => {
      for (const leaves of [true, false]) {
        for (let seed = 1; seed <= sampleSize(3); seed += 1) {
          const cluster = new SerfCluster({ seed });
          const nodes = cluster.addJoined(["a", "b", "c", "d", "e", "f", "g", "h"]);
          const [first, , departed] = nodes as [ClusterNode, ClusterNode, ClusterNode];
          cluster.run(seconds(30));
          if (leaves) departed.serf.leave(cluster.now, () => {});
          cluster.flush(departed);
          cluster.run(seconds(2));
          cluster.crash(departed);
          cluster.run(seconds(gap));
          const restarted = cluster.add("c", { host: 3 });
          cluster.join(restarted, first);
          const all = [restarted, ...nodes.filter((node) => node !== departed)];
          // Gossip may miss a member in such a small cluster. A push/pull repairs that within two
          // intervals.
          cluster.run(seconds(65));
          expect(all.map(({ view }) => view.c)).toEqual(all.map(() => "alive"));
        }
      }
    },
  );
});

describe("force-leave", () => {
  const forceLeave = (cluster: SerfCluster, node: ClusterNode, name: string, prune = false) => {
    const results: (string | undefined)[] = [];
    node.serf.forceLeave(cluster.now, name, prune, (error) => results.push(error));
    cluster.flush(node);
    cluster.run(seconds(3));
    return results;
  };

  test("sends the force-leave intent to its target in a two-node cluster, so that the target refutes it and stays alive", () => {
    const cluster = new SerfCluster();
    const [a, b] = cluster.addJoined(["a", "b"]) as [ClusterNode, ClusterNode];
    forceLeave(cluster, a, "b");
    expect(a.view).toEqual({ a: "alive", b: "alive" });
    expect(b.view).toEqual({ a: "alive", b: "alive" });
    expect(b.log.messagesAt("debug")).toContain("Refuting an older leave intent");
  });

  test("marks a failed member as left on all nodes", () => {
    const [cluster, a, b, c] = startThreeNodes();
    cluster.crash(c);
    cluster.run(seconds(20));
    expect(forceLeave(cluster, a, "c")).toEqual([undefined]);
    for (const node of [a, b]) {
      expect(node.view).toMatchObject({ c: "left" });
      expect(node.memberEvents.at(-1)).toBe("member-leave c");
      expect(node.log.messagesAt("info")).toContain("EventMemberLeave (forced): c 10.0.0.3");
    }
  });

  test("removes a failed member from all nodes when pruning", () => {
    const [cluster, a, b, c] = startThreeNodes();
    cluster.crash(c);
    cluster.run(seconds(20));
    expect(forceLeave(cluster, a, "c", true)).toEqual([undefined]);
    for (const node of [a, b]) {
      expect(node.view).toEqual({ a: "alive", b: "alive" });
      expect(node.memberEvents.at(-1)).toBe("member-reap c");
    }
  });

  test("keeps an alive member that refutes the force-leave", () => {
    const [cluster, a, b, c] = startThreeNodes();
    expect(forceLeave(cluster, a, "c")).toEqual([undefined]);
    for (const node of [a, b, c]) expect(node.view).toMatchObject({ c: "alive" });
    expect(c.log.messagesAt("debug")).toContain("Refuting an older leave intent");
  });

  test("does not prune an alive member that refutes", () => {
    const [cluster, a, b, c] = startThreeNodes();
    forceLeave(cluster, a, "c", true);
    cluster.run(seconds(30));
    for (const node of [a, b, c]) expect(node.view).toMatchObject({ c: "alive" });
    expect(a.memberEvents.join(" ")).not.toContain("member-reap");
  });

  test("force-leave succeeds for an unknown member", () => {
    const [cluster, a, b] = startThreeNodes();
    expect(forceLeave(cluster, a, "nobody")).toEqual([undefined]);
    expect(b.view).toEqual({ a: "alive", b: "alive", c: "alive" });
  });

  test("force-leave succeeds without waiting if there are no peers", () => {
    const cluster = new SerfCluster();
    const node = cluster.add("a");
    expect(forceLeave(cluster, node, "nobody")).toEqual([undefined]);
  });

  test("force-leave reports an error if its broadcast times out", () => {
    const local = createStalledSerf();
    local.receiveAlive("peer", 2);
    const results: (string | undefined)[] = [];
    local.serf.forceLeave(local.cluster.now, "x", false, (error) => results.push(error));
    local.cluster.flush(local.node);
    local.run(seconds(10));
    expect(results).toEqual(["timed out broadcasting node removal"]);
  });
});

describe("tags", () => {
  test("reports an error if the broadcast of a tag change times out", () => {
    const local = createStalledSerf();
    local.receiveAlive("peer", 2);
    const results: (string | undefined)[] = [];
    local.serf.setTags(local.cluster.now, new Map([["role", "db"]]), (error) =>
      results.push(error),
    );
    local.cluster.flush(local.node);
    local.run(seconds(10));
    expect(results).toEqual(["timeout waiting for update broadcast"]);
  });

  test("propagates a tag change and emits member-update on all nodes", () => {
    const [cluster, a, b, c] = startThreeNodes();
    const results: (string | undefined)[] = [];
    c.serf.setTags(cluster.now, new Map([["role", "db"]]), (error) => results.push(error));
    cluster.flush(c);
    cluster.run(seconds(5));
    expect(results).toEqual([undefined]);
    for (const node of [a, b, c]) {
      expect(node.serf.members().at(-1)?.tags).toEqual(new Map([["role", "db"]]));
      expect(node.memberEvents.at(-1)).toBe("member-update c");
      expect(node.log.messagesAt("info").at(-1)).toBe("EventMemberUpdate: c");
    }
  });

  test("rejects oversized tags and keeps the old ones", () => {
    const [cluster, , , c] = startThreeNodes();
    expect(() => c.serf.setTags(cluster.now, new Map([["k", "v".repeat(512)]]), () => {})).toThrow(
      new OperatorError("Encoded length of tags exceeds limit of 512 bytes"),
    );
    expect(c.serf.local.tags).toEqual(new Map());
  });

  test("advertises only the role tag under protocol 2", () => {
    const cluster = new SerfCluster();
    const a = cluster.add("a");
    const tags = new Map([
      ["role", "web"],
      ["dc", "east"],
    ]);
    const old = cluster.add("old", { delegateVersion: 2, tags });
    cluster.join(old, a);
    cluster.run(seconds(3));
    expect(a.serf.members().at(-1)).toMatchObject({
      name: "old",
      tags: new Map([["role", "web"]]),
      delegate: { current: 2 },
    });
  });
});

describe("user events in a cluster", () => {
  const userEventNames = ({ events }: ClusterNode): string[] =>
    events.filter((event): event is UserEvent => event.kind === "user").map(({ name }) => name);

  test.for(sampleSeeds([1, 2, 3, 4, 5]))(
    "delivers each event exactly once to every member under packet loss (SEED=%i)",
    (seed) => {
      const cluster = new SerfCluster({ seed, loss: 0.2 });
      const nodes = cluster.addJoined(["a", "b", "c", "d", "e"]);
      cluster.run(seconds(60));
      for (let count = 0; count < 10; count += 1) {
        const node = nodes[count % nodes.length] as ClusterNode;
        node.serf.userEvent(cluster.now, `e${count}`, text("x"), false);
        cluster.flush(node);
        cluster.run(seconds(1));
      }
      cluster.run(seconds(90));
      for (const node of nodes) {
        expect(userEventNames(node).sort()).toEqual(
          Array.from({ length: 10 }, (_, count) => `e${count}`),
        );
      }
    },
  );

  test.for([
    { replay: false, told: ["after"] },
    { replay: true, told: ["before", "after"] },
  ])(
    "delivers the past user events $told to a member that joins with replay=$replay",
    ({ replay, told }) => {
      const [cluster, a] = startThreeNodes();
      a.serf.userEvent(cluster.now, "before", text("x"), false);
      cluster.flush(a);
      cluster.run(seconds(5));
      const late = cluster.add("late");
      cluster.join(late, a, replay);
      cluster.run(seconds(2));
      a.serf.userEvent(cluster.now, "after", text("x"), false);
      cluster.flush(a);
      cluster.run(seconds(60));
      expect(userEventNames(late)).toEqual(told);
    },
  );
});

test("replays past events on a join that follows a failed join without replay", () => {
  const [cluster, a] = startThreeNodes();
  a.serf.userEvent(cluster.now, "before", text("x"), false);
  cluster.flush(a);
  const late = cluster.add("late");
  const unreachable = { ip: Uint8Array.of(10, 0, 0, 99), port: 7946 };
  late.serf.join(cluster.now, [unreachable], false, () => {});
  cluster.flush(late);
  cluster.run(seconds(20));
  cluster.join(late, a, true);
  cluster.run(seconds(2));
  expect(late.events.some((event) => event.kind === "user" && event.name === "before")).toBe(true);
});

test("sends direct and relayed acks from every member for a gossiped query", () => {
  const [cluster, a, b, c] = startThreeNodes();
  const query = encodeSerfMessage({
    kind: "query",
    ltime: 1,
    id: 9,
    ...a.address,
    sourceNode: "a",
    filters: undefined,
    flags: 1,
    relayFactor: 2,
    timeout: 10_000,
    name: "_serf_ping",
    payload: undefined,
  });
  b.serf.receivePacket(cluster.now, a.address, Uint8Array.from([8, ...query]));
  cluster.flush(b);
  cluster.run(seconds(2));
  // b receives the query first and gossips it. Each node sends one direct ack and two relayed ones.
  const late = a.log.lines.filter(({ message }) => message === "reply for non-running query");
  expect(new Set(late.map(({ fields }) => fields.from))).toEqual(new Set(["a", "b", "c"]));
  expect(c.serf.counters.acksSent).toBe(1);
  expect(late).toHaveLength(9);
});

test.for([
  { bytes: 65_536, delivered: 1 },
  { bytes: 65_537, delivered: 0 },
])("delivers $delivered events for a Serf message of $bytes bytes", ({ bytes, delivered }) => {
  const createMessage = (payloadBytes: number) =>
    ({
      kind: "user-event",
      ltime: 1,
      name: "a",
      payload: new Uint8Array(payloadBytes),
      coalesce: false,
    }) as const;
  const overheadBytes = encodeSerfMessage(createMessage(60_000)).length - 60_000;
  const local = new SerfHarness();
  local.receiveSerfOnStream(createMessage(bytes - overheadBytes));
  local.run(0);
  expect(local.node.events.filter(({ kind }) => kind === "user").length).toBe(delivered);
});
