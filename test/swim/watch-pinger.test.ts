import { expect, test } from "vitest";
import { type Millis, seconds } from "../../src/base/units.js";
import { createWatchPing, isWatchPing } from "../../src/swim/watch-messages.js";
import { makeAliveMessage, SwimHarness, text } from "../support/swim-host.js";

function watchMembers(count: number): SwimHarness {
  const node = SwimHarness.started({ watchPings: true });
  const names = Array.from({ length: count }, (_, index) => `m${index + 2}`);
  for (const name of names) node.receive("10.0.0.2:7946", makeAliveMessage(name));
  node.swim.watcher.watch(node.now, names, () => {});
  return node;
}

/** Acks every ping except those for `silent`, and returns the targets of the watch pings. */
function runAndAck(node: SwimHarness, duration: Millis, silent = ""): string[] {
  const pinged: string[] = [];
  for (const end = node.now + duration; node.now < end; node.run(10)) {
    for (const {
      messages: [ping],
      to,
    } of node.takePackets()) {
      if (ping?.kind !== "ping") continue;
      if (isWatchPing(ping)) pinged.push(ping.node);
      if (ping.node !== silent)
        node.receive(to, { kind: "ack", seq: ping.seq, payload: undefined });
    }
  }
  return pinged;
}

test("pings each member ten times per second if few members are watched", () => {
  expect(runAndAck(watchMembers(3), seconds(1))).toHaveLength(30);
});

test("pings 600 members in turn at 300 pings per second", () => {
  const pinged = runAndAck(watchMembers(600), seconds(2));
  expect(pinged).toHaveLength(600);
  expect(new Set(pinged).size).toBe(600);
});

test("repeats a missed ping without waiting for the member's next turn", () => {
  const node = watchMembers(600);
  runAndAck(node, seconds(2));
  expect(runAndAck(node, 200, "m2")).toHaveLength(60);
  expect(node.swim.watcher.isSuspected("m2")).toBe(true);
  runAndAck(node, 100);
  expect(node.swim.watcher.isSuspected("m2")).toBe(false);
});

test("waits for a bounded number of acks from an unresponsive member", () => {
  const node = watchMembers(1);
  node.run(seconds(4));
  expect(node.swim.resourceCounts().pendingAcks).toBeLessThanOrEqual(13);
});

test("acks a watch ping without a payload or piggybacked broadcasts", () => {
  const node = SwimHarness.started();
  node.receive("10.0.0.2:7946", makeAliveMessage("m2"));
  node.delegate.queued.push(text("event"));
  node.receive("10.9.9.9:1234", createWatchPing(7, "me", "m2"));
  expect(node.takePackets()).toMatchObject([
    { to: "10.9.9.9:1234", messages: [{ kind: "ack", seq: 7, payload: undefined }] },
  ]);
});
