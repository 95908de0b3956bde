import { expect, test } from "vitest";
import { encodeSerfMessage } from "../../../src/wire/serf-codec.ts";
import { SerfHarness } from "../../support/cluster/serf-harness.ts";
import { RecordedMeter } from "../../support/metrics/recorded-meter.ts";

const payload = new Uint8Array(3);

test("counts a user event once by name and records the size of each message", () => {
  const meter = new RecordedMeter();
  const local = new SerfHarness({ meter });
  local.receiveAlive("peer", 2);
  const message = {
    kind: "user-event",
    ltime: 5,
    name: "deploy",
    payload,
    coalesce: false,
  } as const;
  meter.take("serf.msgs.received");
  local.receiveSerf(message);
  local.receiveSerf(message);
  const { length } = encodeSerfMessage(message);
  expect(meter.take("serf.events.deploy")).toEqual([1]);
  expect(meter.take("serf.msgs.received")).toEqual([length, length]);
  meter.take("serf.msgs.sent");
  local.run(200);
  expect(meter.take("serf.msgs.sent")).toContain(length);
});

test("samples the queue depths every 30 s", () => {
  const meter = new RecordedMeter();
  const local = new SerfHarness({ meter });
  local.run(29_000);
  expect(meter.take("serf.queue.Event")).toEqual([]);
  local.run(2_000);
  for (const queue of ["Intent", "Event", "Query"]) {
    expect(meter.take(`serf.queue.${queue}`)).toEqual([0]);
  }
  expect(meter.take("memberlist.queue.broadcasts")).toHaveLength(1);
});
