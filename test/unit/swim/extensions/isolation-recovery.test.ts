import { expect, test } from "vitest";
import { handleAlive } from "../../../../src/swim/alive.ts";
import { noGossipExtensions, timingProfiles } from "../../../../src/swim/config.ts";
import { createSwimContext } from "../../../../src/swim/context.ts";
import { IsolationRecovery } from "../../../../src/swim/extensions/isolation-recovery.ts";
import { handleDeadMessage, handleSuspectMessage } from "../../../../src/swim/suspect-dead.ts";
import {
  addressOf,
  deliver,
  listPeers,
  makeDeadMessage,
  makeSuspectMessage,
  startQuietNode,
  takeMessages,
} from "../../../support/cluster/swim-fixtures.ts";
import {
  address,
  makeAliveMessage,
  noBytes,
  SwimHarness,
} from "../../../support/cluster/swim-host.ts";

/**
 * Creates a node that last heard from a peer at time 0 and has since declared `deadCount` members
 * dead. It neither probes nor gossips. The member m2 stays alive.
 */
function setup(deadCount: number, { isolation = true, hadContact = true } = {}) {
  const node = new SwimHarness({ isolation, gossipExtensions: noGossipExtensions });
  const ctx = createSwimContext(node.config, node.host, node.delegate, () => {});
  ctx.self.setAlive(0, noBytes);
  const names = listPeers(deadCount + 1);
  for (const name of names) handleAlive(ctx, 0, makeAliveMessage(name));
  if (hadContact) ctx.isolation.recordContact(0);
  node.run(10_000);
  for (const name of names.slice(1))
    handleDeadMessage(ctx, node.now, makeDeadMessage(name), "timeout");
  const recovery = new IsolationRecovery(ctx);
  const contact = (): void => {
    recovery.handleContact(node.now);
    ctx.isolation.recordContact(node.now);
  };
  /** Stays in contact for `duration`, and returns the time since the start of each ping and dial. */
  const runInContact = (duration: number) => {
    const sent = { pings: [] as number[], dials: [] as number[] };
    for (let time = 0; time < duration; time += 500) {
      contact();
      node.run(0);
      for (const { kind } of node.takeOutputs()) {
        if (kind === "packet") sent.pings.push(time);
        if (kind === "dial") sent.dials.push(time);
      }
      node.run(500);
    }
    return sent;
  };
  return { contact, ctx, node, runInContact };
}

test("pings a member that it declared dead three times, then makes the verdict public", () => {
  const { ctx, runInContact } = setup(1);
  expect(runInContact(3_000)).toEqual({ pings: [0, 1_000, 2_000], dials: [500, 1_500, 2_500] });
  expect(runInContact(3_000)).toEqual({ pings: [], dials: [] });
  expect(ctx.isolation.hasPrivateState).toBe(false);
  expect(ctx.acks.size).toBe(0);
});

test("pings at most 64 members per round, and runs no more than three push/pulls", () => {
  const { pings, dials } = setup(65).runInContact(9_000);
  expect(pings.filter((time) => time === 0)).toHaveLength(64);
  expect(pings.filter((time) => time >= 3_000)).toEqual([3_000, 4_000, 5_000]);
  expect(dials).toEqual([500, 1_500, 2_500]);
});

test.for([
  { deadCount: 0, isolation: true, hadContact: true, dials: [500] },
  { deadCount: 0, isolation: false, hadContact: true, dials: [] },
  { deadCount: 0, isolation: true, hadContact: false, dials: [] },
  { deadCount: 1, isolation: true, hadContact: false, dials: [500, 1_500, 2_500] },
])(
  "runs push/pulls at $dials ms with $deadCount private verdicts (isolation check: $isolation, earlier contact: $hadContact)",
  ({ deadCount, dials, ...options }) => {
    expect(setup(deadCount, options).runInContact(4_000).dials).toEqual(dials);
  },
);

test.for([
  { hasReturned: false, sent: [["dead", "ping"]] },
  { hasReturned: true, sent: [] },
])("answers an ack with $sent (member has refuted: $hasReturned)", ({ hasReturned, sent }) => {
  const { contact, ctx, node } = setup(1);
  contact();
  node.run(0);
  const [ping] = takeMessages(node, "ping");
  expect(ping).toMatchObject({ to: addressOf("m3"), node: "m3" });
  node.run(999);
  node.takeOutputs();
  if (hasReturned) handleAlive(ctx, node.now, makeAliveMessage("m3", { incarnation: 2 }));
  ctx.acks.handleAck(node.now, ping?.seq ?? 0, undefined, address(addressOf("m3")));
  expect(node.takePackets().map(({ messages }) => messages.map(({ kind }) => kind))).toEqual(sent);
});

test("stops when the node is isolated again, and starts over at the next contact", () => {
  const { contact, ctx, node, runInContact } = setup(1);
  contact();
  node.run(10_000);
  node.takeOutputs();
  expect(ctx.isolation.hasPrivateState).toBe(true);
  expect(runInContact(4_000).pings).toEqual([0, 1_000, 2_000]);
});

test("abandons the rounds of an earlier recovery", () => {
  const { contact, node, runInContact } = setup(1);
  contact();
  node.run(2_500);
  node.takeOutputs();
  expect(runInContact(4_000).pings).toEqual([0, 1_000, 2_000]);
});

test("does nothing while the node is leaving", () => {
  const { ctx, runInContact } = setup(1);
  ctx.self.leaving = true;
  expect(runInContact(2_000)).toEqual({ pings: [], dials: [] });
});

test("gives a suspect two more probe intervals after contact resumes", () => {
  const { contact, ctx, node } = setup(0);
  handleSuspectMessage(ctx, node.now, makeSuspectMessage("m2"));
  node.run(3_500);
  contact();
  node.run(1_999);
  expect(ctx.members.get("m2")?.state).toBe("suspect");
  node.run(1);
  expect(ctx.members.get("m2")?.state).toBe("dead");
});

test("starts when an isolated node receives a packet", () => {
  const node = startQuietNode(1, { isolation: true, timing: timingProfiles.lan });
  node.run(9_000);
  expect(node.view().m2).toBe("dead 1");
  node.takeOutputs();
  deliver(node, makeAliveMessage("m3"));
  node.run(0);
  expect(takeMessages(node, "ping")).toContainEqual(expect.objectContaining({ node: "m2" }));
});
