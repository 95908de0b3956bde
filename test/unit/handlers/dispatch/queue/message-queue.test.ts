import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { MessageDelivery } from "../../../../../src/handlers/dispatch/delivery.ts";
import { MessageQueue } from "../../../../../src/handlers/dispatch/queue/message-queue.ts";
import { query, userEvent } from "../../../../support/handlers/handler-events.ts";
import { createManualHub, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";
import { sampleSize } from "../../../../support/seeds.ts";

/** Queues `count` messages at once, and returns how often a delivery is looked at until all have run. */
async function countReads(handlers: readonly string[], count: number): Promise<number> {
  const base = Object.getPrototypeOf(MessageDelivery.prototype);
  let reads = 0;
  // A spy would keep a record of each call.
  Object.defineProperty(MessageDelivery.prototype, "handler", {
    configurable: true,
    get() {
      reads += 1;
      return Reflect.get(base, "handler", this);
    },
  });
  try {
    const site = new VirtualHub(handlers);
    site.script = (_line, script, _event, { attempt }) => ({
      takes: script === "slow" ? 50 : 1,
      result: script === "flaky" && attempt === 1 ? "failed" : "ok",
    });
    const create = handlers[0].startsWith("query") ? query : userEvent;
    for (let index = 0; index < count; index += 1) site.hub.dispatch(create(`${index % 2}`));
    await site.advance(2_000 * count);
    return reads;
  } finally {
    Reflect.deleteProperty(MessageDelivery.prototype, "handler");
  }
}

test.for([
  ["user=quick", "user=slow"],
  ["user=quick", "background:user=slow"],
  ["user=quick", "user:0=slow", "user:1=other"],
  ["retry:user=flaky", "user=slow"],
  ["query=quick", "query=slow"],
  ["query=quick", "background:query=slow"],
])("four times the messages for %s and %s take four times the steps", async (handlers) => {
  const [short, long] = [await countReads(handlers, 50), await countReads(handlers, 200)];
  expect(short).toBeGreaterThan(0);
  expect(long).toBeLessThan(4.5 * short);
});

test("an event behind a retry holds up no other script, even if its own is busy with an older one", async () => {
  const site = createManualHub(
    "retry:user:0=gate",
    "user:1,user:4=other",
    "retry:user:2=hook",
    "user:0,user:1,user:2=slow",
    "user:1,user:3=last",
  );
  // While the event 0 waits for its retry, the event 2 passes two events 1, and fails too.
  await site.send(...["0", "1", "1", "2", "1", "3"].map((name) => userEvent(name)));
  await site.finish("gate", "failed");
  await site.finish("other");
  await site.finish("other");
  await site.advance(500);
  await site.finish("hook", "failed");
  await site.finish("other");
  await site.advance(500);
  await site.finish("gate");
  expect(await site.finish("slow")).toEqual(["slow user 1"]);
  // That retry stalls the third event 1 in `slow`, and therefore the event 3 in `last`.
  expect(await site.send(userEvent("4"))).toEqual(["other user 4"]);
});

const names = ["1", "2", "3", "4"];

const handlerLists = fc
  .array(
    fc.record({
      prefix: fc.constantFrom("", "", "retry:", "background:"),
      filters: fc.subarray([...names.map((name) => `user:${name}`), "query:1", "query"], {
        minLength: 1,
      }),
    }),
    { minLength: 2, maxLength: 5 },
  )
  .map((specs) => specs.map(({ filters, prefix }, index) => `${prefix}${filters}=script${index}`));

const steps = fc.array(
  fc.oneof(
    { weight: 20, arbitrary: fc.constantFrom(...names).map((name) => userEvent(name)) },
    { weight: 5, arbitrary: fc.constantFrom(...names).map((name) => query(name)) },
    { weight: 5, arbitrary: fc.integer({ min: 0, max: 1_500 }) },
    { weight: 1, arbitrary: handlerLists },
  ),
  { maxLength: 40, size: "max" },
);

const outcomes = fc.array(
  fc.record({ takes: fc.constantFrom(1, 30, 700), result: fc.constantFrom("ok", "ok", "failed") }),
  { minLength: 7, maxLength: 23 },
);

/** A step is a message, a pause or a reload. Returns each run with its start time. */
async function listRuns(handlers, actions, results): Promise<string[]> {
  const site = new VirtualHub(handlers);
  const runs: string[] = [];
  site.script = (line) => results[runs.push(`${site.now} ${line}`) % results.length];
  for (const action of actions) {
    if (typeof action === "number") await site.advance(action);
    else if (Array.isArray(action)) site.setHandlers(action);
    else await site.send(action);
  }
  await site.advance(30_000);
  return runs;
}

test("looking only at the front starts the same runs as a search of the whole queue", async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  function listAll(this: MessageQueue, afterEventId = 0) {
    return [...this.messages].flatMap(([id, message]) => (id > afterEventId ? message : []));
  }
  const property = fc.asyncProperty(handlerLists, steps, outcomes, async (...input) => {
    vi.restoreAllMocks();
    const runs = await listRuns(...input);
    vi.spyOn(MessageQueue.prototype, "listFront").mockImplementation(listAll);
    expect(runs).toEqual(await listRuns(...input));
  });
  await fc.assert(property, { numRuns: sampleSize(300) });
});
