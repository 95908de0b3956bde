import { describe, expect, test } from "vitest";
import { toIpv4MappedIp } from "../../../src/base/cluster/address.ts";
import { allGossipExtensions, timingProfiles } from "../../../src/swim/config.ts";
import type { StreamId } from "../../../src/swim/host.ts";
import type { JoinResult } from "../../../src/swim/join.ts";
import { DecodeError } from "../../../src/wire/errors.ts";
import type { PushNodeState, PushPullMessage } from "../../../src/wire/swim-messages.ts";
import {
  deliver,
  quietTiming,
  readLog,
  startQuietNode,
} from "../../support/cluster/swim-fixtures.ts";
import {
  address,
  makeAliveMessage,
  memberState,
  noBytes,
  SwimHarness,
  stockVersions,
  text,
} from "../../support/cluster/swim-host.ts";

function pushPull(
  members: PushNodeState[],
  changes: Partial<PushPullMessage> = {},
): PushPullMessage {
  return { kind: "push-pull", join: false, members, userState: noBytes, ...changes };
}

function memberNames(message: unknown): string[] {
  return (message as PushPullMessage).members.map(({ node }) => node).sort();
}

describe("responding to a push/pull", () => {
  test("replies with its state from before the merge and echoes the Join flag", () => {
    for (const join of [true, false]) {
      const bench = SwimHarness.started();
      bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
      const { reply, closed } = bench.request(pushPull([memberState("m3")], { join }));
      expect(memberNames(reply)).toEqual(["m2", "me"]);
      expect(reply).toMatchObject({ kind: "push-pull", join });
      expect(closed).toBe(true);
      expect(bench.view()).toMatchObject({ m3: "alive 1" });
    }
  });

  test("includes the local node and suspect, dead and left members in its reply, each with six version bytes", () => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.2:7946", ...["m2", "m3", "m4"].map((name) => makeAliveMessage(name)));
    bench.receive("10.0.0.2:7946", { kind: "suspect", node: "m2", incarnation: 1, from: "x" });
    bench.receive("10.0.0.2:7946", { kind: "dead", node: "m3", incarnation: 1, from: "x" });
    bench.receive("10.0.0.2:7946", { kind: "dead", node: "m4", incarnation: 1, from: "m4" });
    const { members } = bench.request(pushPull([])).reply as PushPullMessage;
    const states = members.map(({ node, state }) => `${node} ${state}`).sort();
    expect(states).toEqual(["m2 suspect", "m3 dead", "m4 left", "me alive"]);
    expect(members.every(({ versions }) => versions.length === 6)).toBe(true);
  });

  test("sends the delegate's state and passes the peer's state to the delegate", () => {
    const bench = SwimHarness.started();
    bench.delegate.state = text("local");
    const { reply } = bench.request(pushPull([], { join: true, userState: text("remote") }));
    expect(reply).toMatchObject({ userState: text("local") });
    expect(bench.delegate.merges).toEqual([{ state: "remote", join: true, isLocalJoin: false }]);
    bench.request(pushPull([]));
    expect(bench.delegate.merges).toHaveLength(1);
  });

  test("merges nothing if any member has an incompatible protocol version", () => {
    const bench = SwimHarness.started();
    const old = memberState("m3", { state: "left", versions: noBytes });
    const { reply } = bench.request(
      pushPull([memberState("m2"), old], { userState: text("state") }),
    );
    expect(memberNames(reply)).toEqual(["me"]);
    expect(bench.view()).toEqual({ me: "alive 1" });
    expect(bench.delegate.merges).toEqual([]);
    expect(bench.host.lines).toContain(
      "warn Failed push/pull merge: Node 'm3' protocol version (0) is incompatible: [1, 5]",
    );
  });

  test("merges the members even if the delegate cannot decode the user state", () => {
    const bench = SwimHarness.started();
    bench.delegate.errorToThrow = new DecodeError("malformed", "not a state");
    bench.request(pushPull([memberState("m2")], { userState: text("junk") }));
    expect(bench.view()).toMatchObject({ m2: "alive 1" });
    expect(bench.swim.counters.decodeErrors.malformed).toBe(1);
  });
});

describe("merging remote state", () => {
  test.for<{ state: PushNodeState["state"]; becomes: string }>([
    { state: "alive", becomes: "alive 2" },
    { state: "suspect", becomes: "suspect 2" },
    { state: "dead", becomes: "suspect 2" },
    { state: "left", becomes: "left 2" },
  ])("merges the remote member state $state as $becomes", ({ state, becomes }) => {
    const bench = SwimHarness.started();
    bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
    bench.request(pushPull([memberState("m2", { state, incarnation: 2 })]));
    expect(bench.view()).toMatchObject({ m2: becomes });
  });

  test("adds an unknown member only if the peer lists it as alive", () => {
    const bench = SwimHarness.started();
    const states = (["alive", "suspect", "dead", "left"] as const).map((state, index) =>
      memberState(`m${index + 2}`, { state }),
    );
    bench.request(pushPull(states));
    expect(bench.view()).toEqual({ m2: "alive 1", me: "alive 1" });
  });

  test("refutes a suspect, dead or left entry for the local node", () => {
    for (const state of ["suspect", "dead", "left"] as const) {
      const bench = SwimHarness.started();
      const ip = Uint8Array.of(10, 0, 0, 1);
      bench.request(pushPull([memberState("me", { state, incarnation: 7, ip })]));
      expect(bench.view()).toEqual({ me: "alive 8" });
    }
  });
});

describe("join", () => {
  function startJoin(targets: string[]): { bench: SwimHarness; results: JoinResult[] } {
    const bench = SwimHarness.started();
    const results: JoinResult[] = [];
    bench.swim.join(
      0,
      targets.map((target) => address(target)),
      (result) => results.push(result),
    );
    return { bench, results };
  }

  test("sends the local state with the Join flag and merges the response", () => {
    const { bench, results } = startJoin(["10.0.0.2:7946"]);
    const dial = bench.takeDial();
    expect(dial).toMatchObject({ to: "10.0.0.2:7946", message: { kind: "push-pull", join: true } });
    expect(memberNames(dial?.message)).toEqual(["me"]);
    expect(bench.host.lines).toContain("debug Initiating push/pull sync with: 10.0.0.2:7946");
    bench.reply(
      dial?.stream ?? 0,
      pushPull([memberState("m2"), memberState("m3")], { join: true, userState: text("state") }),
    );
    expect(results).toEqual([{ contacted: 1, failures: [] }]);
    expect(bench.view()).toMatchObject({ m2: "alive 1", m3: "alive 1" });
    expect(bench.delegate.merges).toEqual([{ state: "state", join: true, isLocalJoin: true }]);
    expect(bench.takeOutputs()).toEqual([{ kind: "close", stream: dial?.stream }]);
  });

  test("contacts all targets in sequence and reports each failure with its reason", () => {
    const { bench, results } = startJoin(["10.0.0.2:1", "10.0.0.3:1", "10.0.0.4:1", "10.0.0.5:1"]);
    const first = bench.takeDial();
    expect(bench.takeDial()).toBeUndefined();
    bench.swim.streams.handleClose(0, first?.stream ?? 0, "connection refused");
    const second = bench.takeDial();
    bench.reply(second?.stream ?? 0, pushPull([memberState("m3")]));
    const third = bench.takeDial();
    bench.reply(third?.stream ?? 0, { kind: "error", error: "go away" });
    const fourth = bench.takeDial();
    expect(results).toEqual([]);
    bench.swim.streams.handleClose(0, fourth?.stream ?? 0, undefined);
    const failures = [
      { address: address("10.0.0.2:1"), reason: "connection refused" },
      { address: address("10.0.0.4:1"), reason: "remote error: go away" },
      { address: address("10.0.0.5:1"), reason: "EOF" },
    ];
    expect(results).toEqual([{ contacted: 1, failures }]);
  });

  test("fails a join after the TCP timeout and ignores a late response", () => {
    const { bench, results } = startJoin(["10.0.0.2:7946"]);
    const dial = bench.takeDial();
    bench.run(9_999);
    expect(results).toEqual([]);
    bench.run(1);
    const failures = [{ address: address("10.0.0.2:7946"), reason: "i/o timeout" }];
    expect(results).toEqual([{ contacted: 0, failures }]);
    expect(bench.takeOutputs()).toContainEqual({ kind: "close", stream: dial?.stream });
    bench.reply(dial?.stream ?? 0, pushPull([memberState("m2")]));
    expect(bench.view()).toEqual({ me: "alive 1" });
  });

  test("fails a join on incompatible protocol versions or an invalid response", () => {
    const { bench, results } = startJoin(["10.0.0.2:7946", "10.0.0.3:7946", "10.0.0.4:7946"]);
    const versions = Uint8Array.of(1, 5, 9, 2, 5, 5);
    bench.reply(bench.takeDial()?.stream ?? 0, pushPull([memberState("m2", { versions })]));
    bench.reply(bench.takeDial()?.stream ?? 0, { kind: "ack", seq: 1, payload: undefined });
    bench.swim.receiveStream(0, bench.takeDial()?.stream ?? 0, Uint8Array.of(99));
    expect(results[0]?.contacted).toBe(0);
    expect(results[0]?.failures.map(({ reason }) => reason)).toEqual([
      "Node 'm2' protocol version (9) is incompatible: [1, 5]",
      "unexpected message type ack (expected push-pull)",
      "received invalid msgType (99)",
    ]);
  });

  test("completes a join even if the delegate cannot decode the user state", () => {
    const { bench, results } = startJoin(["10.0.0.2:7946"]);
    bench.delegate.errorToThrow = new DecodeError("malformed", "not a state");
    bench.reply(bench.takeDial()?.stream ?? 0, pushPull([], { userState: text("junk") }));
    expect(results).toEqual([{ contacted: 1, failures: [] }]);
  });

  test("completes a join immediately if there are no targets", () => {
    expect(startJoin([]).results).toEqual([{ contacted: 0, failures: [] }]);
  });
});

describe("periodic push/pull", () => {
  const timing = { ...timingProfiles.lan, probeInterval: 1e9, gossipInterval: 1e9 };
  /** Disables join storm sync, so that joins trigger no extra push/pull. */
  const gossipExtensions = { ...allGossipExtensions, joinStormSync: false };

  test("runs a push/pull with an alive member each interval, without the Join flag", () => {
    const bench = SwimHarness.started({ timing, gossipExtensions });
    bench.receive("10.0.0.2:7946", ...["m2", "m3", "m4"].map((name) => makeAliveMessage(name)));
    bench.receive("10.0.0.2:7946", { kind: "dead", node: "m3", incarnation: 1, from: "m3" });
    bench.receive("10.0.0.2:7946", { kind: "suspect", node: "m4", incarnation: 1, from: "m2" });
    bench.receive("10.0.0.2:7946", { kind: "dead", node: "m4", incarnation: 1, from: "m2" });
    for (let round = 0; round < 4; round += 1) {
      bench.takeOutputs();
      bench.run(30_000);
      const dial = bench.takeDial();
      expect(dial).toMatchObject({ to: "10.0.0.2:7946", message: { join: false } });
      bench.swim.streams.handleClose(bench.now, dial?.stream ?? 0, "connection refused");
    }
    expect(
      bench.host.lines.filter((line) => /^warn Push\/Pull with m2 failed: /.test(line)),
    ).toHaveLength(4);
    expect(bench.swim.counters).toMatchObject({ pushPulls: 4, pushPullsFailed: 4 });
  });

  test.for([
    { members: 32, wait: 30_000 },
    { members: 33, wait: 60_000 },
    { members: 65, wait: 90_000 },
  ])("runs a push/pull every $wait ms in a cluster of $members", ({ members, wait }) => {
    const bench = SwimHarness.started({ timing, gossipExtensions });
    for (let number = 2; number <= members; number += 1) {
      bench.receive("10.0.0.2:7946", makeAliveMessage(`m${number}`));
    }
    bench.run(30_000);
    expect(bench.swim.counters.pushPulls).toBe(1);
    bench.run(3 * wait);
    expect(bench.swim.counters.pushPulls).toBe(4);
  });

  test("runs no push/pull when there are no peers", () => {
    const bench = SwimHarness.started({ timing, gossipExtensions });
    bench.run(100_000);
    expect(bench.takeOutputs()).toEqual([]);
  });
});

test("advertises the protocol versions of a default Serf agent", () => {
  const { members } = SwimHarness.started().request(pushPull([])).reply as PushPullMessage;
  expect(members.map(({ versions }) => versions)).toEqual([stockVersions]);
});

describe("the state in a push/pull", () => {
  test("omits the local node, and none is started, while the node is hidden", () => {
    const node = startQuietNode(1, { timing: { ...quietTiming, pushPullInterval: 1_000 } });
    node.swim.self.hiddenUntil = 5_000;
    node.run(4_999);
    expect(node.swim.counters.pushPulls).toBe(0);
    expect(memberNames(node.request(pushPull([])).reply)).toEqual(["m2"]);
    node.run(1);
    expect(memberNames(node.takeDial()?.message)).toEqual(["m2", "me"]);
  });

  test.for([
    { title: "another member", suspect: "m2", sent: ["m3", "m4"], names: ["me"] },
    {
      title: "the member's IP",
      suspect: "m2",
      sent: ["m3", "m4"],
      ip: Uint8Array.of(10, 9, 9, 9),
      names: ["m2", "me"],
    },
    { title: "a node that knows only itself", suspect: "m2", sent: ["m3"], names: ["m2", "me"] },
  ])(
    "lists $names to $title if m2 was declared dead during an isolation",
    ({ ip, names, sent }) => {
      const node = startQuietNode(0, {
        isolation: true,
        timing: { ...quietTiming, probeInterval: 1_000 },
      });
      deliver(node, makeAliveMessage("m2", ip && { ip }));
      node.run(9_000);
      expect(
        memberNames(node.request(pushPull(sent.map((name) => memberState(name)))).reply),
      ).toEqual(names);
    },
  );

  test.for([
    {
      state: "alive",
      isLeaving: false,
      events: ["rival 10.0.0.99:7946 alive 5 by exchange"],
      incarnation: 1,
    },
    {
      state: "dead",
      isLeaving: false,
      events: ["rival 10.0.0.99:7946 dead 5 by exchange"],
      incarnation: 1,
    },
    {
      state: "left",
      isLeaving: false,
      events: ["rival 10.0.0.99:7946 left 5 by exchange"],
      incarnation: 7,
    },
    { state: "alive", isLeaving: true, events: [], incarnation: 1 },
  ] as const)(
    "reports $events for its own name as $state at another address (leaving: $isLeaving)",
    ({ events, incarnation, isLeaving, state }) => {
      const node = startQuietNode(0);
      node.swim.self.leaving = isLeaving;
      node.request(pushPull([memberState("me", { state, incarnation: 5 })]));
      expect(node.delegate.events).toEqual(events);
      expect(node.swim.local.incarnation).toBe(incarnation);
    },
  );

  test("adopts the IP encoding from an old record of itself only when it joins", () => {
    const node = startQuietNode(0);
    const ip = toIpv4MappedIp(node.swim.local.address.ip);
    const state = pushPull([memberState("me", { ip, incarnation: 0, state: "dead" })]);
    node.request(state);
    expect(node.swim.local.address.ip).toHaveLength(4);
    node.swim.join(0, [address("10.0.0.2:7946")], () => {});
    node.reply(node.takeDial()?.stream as StreamId, state);
    expect(node.swim.local.address.ip).toEqual(ip);
    expect(node.host.meter.take("memberlist.pushPullNode")).toEqual([]);
  });
});

describe("push/pull accounting", () => {
  test.for([
    { versions: stockVersions, failed: 0 },
    { versions: Uint8Array.of(6, 7, 6, 2, 5, 5), failed: 1 },
  ])("counts and logs $failed failures for an inbound push/pull", ({ failed, versions }) => {
    const node = startQuietNode(0);
    node.request(pushPull([memberState("m2", { versions })]));
    expect(node.swim.counters).toMatchObject({ pushPulls: 1, pushPullsFailed: failed });
    expect(readLog(node)).toHaveLength(failed);
  });

  test("records the duration of a periodic push/pull, which starts in the second interval by default", () => {
    const node = startQuietNode(1, { timing: { ...quietTiming, pushPullInterval: 1_000 } });
    node.run(1_000);
    expect(node.swim.counters.pushPulls).toBe(0);
    while (node.swim.counters.pushPulls === 0) node.run(1);
    node.run(30);
    node.reply(node.takeDial()?.stream as StreamId, pushPull([memberState("m2")]));
    expect(node.host.meter.take("memberlist.pushPullNode").map(Math.floor)).toEqual([30]);
    expect(node.swim.counters.pushPullsFailed).toBe(0);
    expect(readLog(node)).toEqual([]);
  });
});
