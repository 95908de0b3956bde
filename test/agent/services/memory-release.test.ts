import { expect, test } from "vitest";
import { MemoryRelease, processMemory } from "../../../src/agent/services/memory-release.js";
import { minutes, seconds } from "../../../src/base/units.js";

const megabyte = 2 ** 20;

/** Simulates a process with `held` bytes of heap, of which `needed` survive a collection. */
function process() {
  let at = 0;
  let due: { readonly at: number; readonly run: () => void } | undefined;
  const memory = { held: 20 * megabyte, needed: 10 * megabyte };
  const collections: number[] = [];
  const release = new MemoryRelease({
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

test("memory is given back when the start is over, right after a probe was answered", () => {
  const { collections, pass, release } = process();
  release.begin();
  release.noteAck();
  pass(seconds(3.5));
  expect(collections).toEqual([]);
  release.noteAck();
  pass(0);
  expect(collections).toEqual([seconds(3.5)]);
});

test("an agent that is alone waits for no answer", () => {
  const { collections, pass, release } = process();
  release.begin();
  pass(seconds(10));
  expect(collections).toEqual([seconds(6)]);
});

test("a join while it waits for an answer puts the collection off", () => {
  const { collections, pass, release } = process();
  release.begin();
  pass(seconds(4));
  release.changed();
  release.noteAck();
  pass(seconds(10));
  expect(collections).toEqual([seconds(10)]);
});

test("it waits until nobody joins any more", () => {
  const { collections, memory, pass, release } = process();
  release.begin();
  pass(minutes(1));
  memory.held += 30 * megabyte;
  for (let member = 0; member < 20; member += 1) {
    release.changed();
    pass(seconds(1));
  }
  expect(collections).toHaveLength(1);
  pass(seconds(6));
  expect(collections).toHaveLength(2);
});

test("little garbage is left alone, and what has gathered slowly is found", () => {
  const { collections, memory, pass, release } = process();
  release.begin();
  pass(minutes(1));
  memory.held += megabyte / 2;
  release.changed();
  pass(minutes(8));
  expect(collections).toHaveLength(1);
  memory.held += megabyte / 2;
  pass(minutes(6));
  expect(collections).toHaveLength(2);
});

test("nothing is collected in an agent that has ended", () => {
  const { collections, pass, release } = process();
  release.begin();
  pass(seconds(4));
  release.stop();
  release.noteAck();
  pass(minutes(10));
  expect(collections).toEqual([]);
});

test("this Node.js gives back what nobody needs", () => {
  // Keep the objects reachable until they are measured, so that V8 does not collect them first.
  const needed = new Set<object>();
  const fill = (): void => void needed.add(Array.from({ length: 1e6 }, (_, index) => ({ index })));
  fill();
  const before = processMemory.heldBytes();
  needed.clear();
  processMemory.collect();
  expect(processMemory.heldBytes()).toBeLessThan(before - 2 * megabyte);
});
