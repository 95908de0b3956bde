import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { WriteSlots } from "../../../../src/system/files/write-slots.ts";

/** Requests a stalled write for each device, and returns the writes that have started. */
function startWrites(threads, devices) {
  const slots = new WriteSlots(threads);
  const started = [];
  for (const [index, device] of devices.entries()) {
    const write = () => new Promise((resolve, reject) => started.push({ index, resolve, reject }));
    slots.run(device, write).catch(() => {});
  }
  return started;
}

test.for([
  {
    title: "leaves a thread for another disk",
    threads: 4,
    devices: [1, 1, 1, 2],
    admitted: [0, 1, 3],
  },
  { title: "leaves a thread for reads", threads: 4, devices: [1, 2, 3, 4], admitted: [0, 1, 2] },
  { title: "writes with a pool of one thread", threads: 1, devices: [1, 2], admitted: [0] },
])("$title", ({ admitted, devices, threads }) => {
  expect(startWrites(threads, devices).map(({ index }) => index)).toEqual(admitted);
});

test("passes the slot of a finished or failed write to the oldest write that can use it", async () => {
  const started = startWrites(4, [1, 1, 2, 1, 2, 1]);
  started[2].reject(new Error("EIO"));
  await setImmediate();
  started[0].resolve();
  await setImmediate();
  expect(started.map(({ index }) => index)).toEqual([0, 1, 2, 4, 3]);
});
