import { expect, test } from "vitest";
import { IdleGc, processMemory } from "../../../src/agent/services/memory-release.js";
import { minutes, seconds } from "../../../src/base/units.js";

const megabyte = 2 ** 20;

/** Simulates a process with `held` bytes of heap, of which `needed` survive a collection. */
function process() {
  let at = 0;
  let due: { readonly at: number; readonly run: () => void } | undefined;
  const memory = { held: 20 * megabyte, needed: 10 * megabyte };
  const collections: number[] = [];
  const release = new IdleGc({
    now: () => at,
    schedule: (delay, run) => {
      const own = { at: at + delay, run };
      due = own;
      return () => {
        if (due === own) due = undefined;
      };
    },
    heldBytes: () => memory.held,
    collect: () => {
      collections.push(at);
      memory.held = memory.needed;
    },
  });
  const pass = (millis: number): void => {
    const end = at + millis;
    while (due !== undefined && due.at <= end) {
      const { run } = due;
      at = due.at;
      due = undefined;
      run();
    }
    at = end;
  };
  return { collections, memory, pass, release };
}

test("collects right after the first probe ack that follows the quiet period", () => {
  const { collections, pass, release } = process();
  release.start();
  release.onAck();
  pass(seconds(3.5));
  expect(collections).toEqual([]);
  release.onAck();
  pass(0);
  expect(collections).toEqual([seconds(3.5)]);
});

test("collects after the ack timeout when no ack arrives", () => {
  const { collections, pass, release } = process();
  release.start();
  pass(seconds(10));
  expect(collections).toEqual([seconds(6)]);
});

test("postpones the collection if membership changes while waiting for an ack", () => {
  const { collections, pass, release } = process();
  release.start();
  pass(seconds(4));
  release.onMembersChanged();
  release.onAck();
  pass(seconds(10));
  expect(collections).toEqual([seconds(10)]);
});

test("does not collect while members keep joining", () => {
  const { collections, memory, pass, release } = process();
  release.start();
  pass(minutes(1));
  memory.held += 30 * megabyte;
  for (let member = 0; member < 20; member += 1) {
    release.onMembersChanged();
    pass(seconds(1));
  }
  expect(collections).toHaveLength(1);
  pass(seconds(6));
  expect(collections).toHaveLength(2);
});

test("skips collection for small heap growth and collects once it exceeds the threshold", () => {
  const { collections, memory, pass, release } = process();
  release.start();
  pass(minutes(1));
  memory.held += megabyte / 2;
  release.onMembersChanged();
  pass(minutes(8));
  expect(collections).toHaveLength(1);
  memory.held += megabyte / 2;
  pass(minutes(6));
  expect(collections).toHaveLength(2);
});

test("does not collect after stop", () => {
  const { collections, pass, release } = process();
  release.start();
  pass(seconds(4));
  release.stop();
  release.onAck();
  pass(minutes(10));
  expect(collections).toEqual([]);
});

test("releases unreachable objects with the real garbage collector", () => {
  // Keep the objects reachable until they are measured, so that V8 does not collect them first.
  const needed = new Set<object>();
  const fill = (): void => void needed.add(Array.from({ length: 1e6 }, (_, index) => ({ index })));
  fill();
  const before = processMemory.heldBytes();
  needed.clear();
  processMemory.collect();
  expect(processMemory.heldBytes()).toBeLessThan(before - 2 * megabyte);
});
