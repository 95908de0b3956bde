import { expect, test } from "vitest";
import { encodePacketMessage } from "../../../src/wire/packet.ts";
import {
  makeAliveMessage,
  memberState,
  noBytes,
  SwimHarness,
  text,
} from "../../support/cluster/swim-host.ts";

test("records the size of sent and received packets", () => {
  const bench = SwimHarness.started();
  const { meter } = bench.host;
  const alive = makeAliveMessage("m2");
  bench.receive("10.0.0.2:7946", alive, { kind: "user", payload: text("hello") });
  const { counters } = bench.swim;
  expect(meter.take("memberlist.udp.received")).toEqual([counters.packetBytesReceived]);
  expect(counters.packetBytesReceived).toBeGreaterThan(encodePacketMessage(alive).length);
  const { bytes } = bench.runUntilSent("ping");
  expect(meter.take("memberlist.udp.sent").at(-1)).toBe(bytes);
});

test("records a probe's duration from its start until its ack or deadline", () => {
  const bench = SwimHarness.started();
  const { meter } = bench.host;
  bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
  bench.runUntilSent("ping");
  bench.run(30);
  bench.receive("10.0.0.2:7946", { kind: "ack", seq: 1, payload: undefined });
  expect(meter.take("memberlist.probeNode")).toEqual([30]);
  bench.runUntilSent("ping");
  bench.run(1_000);
  expect(meter.take("memberlist.probeNode")).toEqual([1_000]);
});

test("records the state sizes of a join but omits the join from the push/pull duration metric", () => {
  const bench = SwimHarness.started();
  const { meter } = bench.host;
  bench.receive("10.0.0.2:7946", makeAliveMessage("m2"));
  const reply = {
    kind: "push-pull",
    join: false,
    members: [memberState("m2")],
    userState: noBytes,
  };
  const respond = (): void => {
    const dial = bench.takeDial();
    bench.run(40);
    if (dial !== undefined) bench.reply(dial.stream, { ...reply, kind: "push-pull" });
  };
  bench.swim.join(bench.now, [{ ip: Uint8Array.of(10, 0, 0, 2), port: 7_946 }], () => {});
  respond();
  expect(meter.take("memberlist.pushPullNode")).toEqual([]);
  expect(meter.take("memberlist.size.local")).toEqual([bench.swim.counters.streamBytesSent]);
  expect(meter.take("memberlist.tcp.sent")).toEqual([bench.swim.counters.streamBytesSent]);
  expect(meter.take("memberlist.size.remote")).toEqual([bench.swim.counters.streamBytesReceived]);
});

test("counts each applied membership update once", () => {
  const bench = SwimHarness.started();
  const suspect = { kind: "suspect", node: "m2", incarnation: 1, from: "m3" } as const;
  const dead = { kind: "dead", node: "m2", incarnation: 1, from: "m3" } as const;
  const before = bench.swim.counters.aliveClaims;
  for (const update of [makeAliveMessage("m2"), suspect, dead]) {
    bench.receive("10.0.0.2:7946", update);
    bench.receive("10.0.0.2:7946", update);
  }
  const { aliveClaims, deadClaims, suspectClaims } = bench.swim.counters;
  expect([aliveClaims - before, suspectClaims, deadClaims]).toEqual([1, 1, 1]);
});

test("counts members by state", () => {
  const bench = SwimHarness.started();
  bench.receive("10.0.0.2:7946", ...["m2", "m3", "m4", "m5"].map((name) => makeAliveMessage(name)));
  bench.receive("10.0.0.2:7946", { kind: "suspect", node: "m2", incarnation: 1, from: "m5" });
  bench.receive("10.0.0.2:7946", { kind: "dead", node: "m3", incarnation: 1, from: "m5" });
  bench.receive("10.0.0.2:7946", { kind: "dead", node: "m4", incarnation: 1, from: "m4" });
  expect(bench.swim.countByState()).toEqual({ alive: 2, suspect: 1, dead: 1, left: 1 });
});
