import { expect, test } from "vitest";
import { handleAlive } from "../../../src/swim/alive.ts";
import { noGossipExtensions, type SwimConfig, timingProfiles } from "../../../src/swim/config.ts";
import { createSwimContext } from "../../../src/swim/context.ts";
import {
  createCrashMessage,
  handleDeadMessage,
  handlePeerContact,
  handleSuspectMessage,
} from "../../../src/swim/suspect-dead.ts";
import {
  deliver,
  listPeers,
  makeDeadMessage,
  makeSuspectMessage,
  startQuietNode,
  takeMessages,
} from "../../support/cluster/swim-fixtures.ts";
import { makeAliveMessage, noBytes, SwimHarness } from "../../support/cluster/swim-host.ts";
import { createSwimPeer } from "../../support/members.ts";

const timing = { ...timingProfiles.lan, pushPullInterval: 1e9 };

/** Creates a node that neither probes nor gossips, so that only the test's messages matter. */
function setup(peerCount: number, overrides: Partial<SwimConfig> = {}) {
  const node = new SwimHarness({ timing, gossipExtensions: noGossipExtensions, ...overrides });
  const ctx = createSwimContext(node.config, node.host, node.delegate, () => {});
  ctx.self.setAlive(0, noBytes);
  for (const name of listPeers(peerCount)) handleAlive(ctx, 0, makeAliveMessage(name));
  ctx.queue.prune(0);
  ctx.isolation.recordContact(0);
  return { ctx, node };
}

test.for([
  { reason: "timeout", silence: 2_000, isPrivate: false },
  { reason: "timeout", silence: 2_001, isPrivate: true },
  { reason: "closed", silence: 1_000, isPrivate: false },
  { reason: "closed", silence: 1_001, isPrivate: true },
  { reason: "refused", silence: 9_000, isPrivate: false },
] as const)(
  "keeps a $reason verdict private: $isPrivate, after $silence ms without a packet",
  ({ isPrivate, reason, silence }) => {
    const { ctx } = setup(1, { isolation: true });
    handleDeadMessage(ctx, silence, makeDeadMessage("m2"), reason);
    expect([ctx.isolation.hasPrivateState, ctx.queue.length]).toEqual([
      isPrivate,
      isPrivate ? 0 : 1,
    ]);
  },
);

test.for([
  { eagerGossip: true, isolation: false, refutedAfter: 9_000, count: 5 },
  { eagerGossip: true, isolation: false, refutedAfter: 4_500, count: 2 },
  { eagerGossip: true, isolation: true, refutedAfter: 9_000, count: 0 },
  { eagerGossip: false, isolation: false, refutedAfter: 9_000, count: 0 },
])(
  "sends a member its verdict $count times if it refutes at $refutedAfter ms (eager gossip: $eagerGossip, isolated: $isolation)",
  ({ count, eagerGossip, isolation, refutedAfter }) => {
    const { ctx, node } = setup(1, {
      isolation,
      gossipExtensions: { ...noGossipExtensions, eagerGossip },
    });
    handleSuspectMessage(ctx, 0, makeSuspectMessage("m2"));
    node.run(refutedAfter);
    handleAlive(ctx, node.now, makeAliveMessage("m2", { incarnation: 2 }));
    node.run(2_000);
    expect(takeMessages(node, "dead")).toHaveLength(count);
  },
);

test("reports a withdrawn suspicion with its duration, and never as a suspicion change", () => {
  const { ctx, node } = setup(1);
  handleSuspectMessage(ctx, 100, makeSuspectMessage("m2", "me"), "isolation");
  handlePeerContact(ctx, 400);
  node.run(9_000);
  expect(node.host.observations.at(-1)).toMatchObject({ kind: "cleared", after: 300 });
  expect(node.host.suspicionChanges).toBe(0);
});

test.for([
  { name: "m2", from: "me (crash)" },
  { name: "me (crash)", from: "me" },
])("signs a crash message about $name as $from", ({ from, name }) => {
  expect(createCrashMessage(setup(0).ctx, createSwimPeer(name)).from).toBe(from);
});

test("lists the active suspicions and counts the members by state", () => {
  const node = startQuietNode(4);
  node.run(100);
  deliver(
    node,
    makeSuspectMessage("m2", "m3"),
    makeSuspectMessage("m2", "m4"),
    makeDeadMessage("m3"),
    makeDeadMessage("m4", "m4"),
  );
  expect([...node.swim.suspicions()]).toEqual([{ node: "m2", accusers: ["m3", "m4"], since: 100 }]);
  expect(node.swim.countByState()).toEqual({ alive: 2, suspect: 1, dead: 1, left: 1 });
});
