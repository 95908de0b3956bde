import { describe, expect, test } from "vitest";
import { change } from "../../../../support/handlers/handler-events.js";
import { createPool, poolServer, VirtualHub } from "../../../../support/handlers/virtual-hub.js";

function createWithSlowHandler(...handlers) {
  const site = new VirtualHub(handlers);
  site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
  return site;
}

test.for([
  { filter: "member-failed", kind: "failed", count: 1 },
  { filter: "member-update", kind: "update", count: 1 },
  { filter: "member-join,member-failed", kind: "failed", count: 2 },
  { filter: "*", kind: "update", count: 2 },
])(
  "a script for $filter that overtakes with $kind runs $count times",
  async ({ count, filter, kind }) => {
    const site = createWithSlowHandler("slow", `${filter}=next`);
    await site.send(change(kind, "x"));
    expect(await site.advance(60_000)).toEqual(Array(count).fill(`next member-${kind} x`));
  },
);

test("a leave script is not repeated in place of the join that it has taken along", async () => {
  const site = createWithSlowHandler("slow", "member-join=add", "member-leave=remove");
  site.members = change("join", "a").members;
  await site.send(change("join", "a"), change("leave", "x"));
  expect(await site.advance(60_000)).toEqual([
    "add member-join a",
    "remove member-leave x",
    "slow member-leave x",
  ]);
});

test("an update is not repeated after the member's departure", async () => {
  const site = createWithSlowHandler("member-update=slow", "keep");
  await site.send(change("update", "x", "y"));
  expect(await site.advance(12_000)).toEqual(["keep member-update x y"]);
  expect(await site.send(change("leave", "x"))).toEqual(["keep member-leave x"]);
  expect(await site.advance(60_000)).toEqual(["keep member-update y"]);
});

describe("a pool's repeat that fails", () => {
  const [a, b] = [poolServer("a"), poolServer("b")];
  const repeat = "reload member-leave a";

  /** Removes `a`, and returns when the repeat has failed for the first time. */
  async function failRepeat() {
    const site = await createPool(["write", "reload"], [a, b]);
    site.script = (_line, script) => ({ takes: script === "write" ? 3_000 : 0 });
    await site.deliver([b], 2_999);
    site.fail(/reload member-leave/);
    await site.advance(1);
    return site;
  }

  test("holds up the drain until its retry succeeds", async () => {
    const site = await failRepeat();
    expect(site.pool.readProgress()).toMatchObject({ servers: [{ node: "a" }, { node: "b" }] });
    site.fail();
    expect(await site.advance(60_000)).toEqual([repeat]);
    expect(site.pool.readProgress()).toMatchObject({ isApplied: true, failedRepeats: [] });
  });

  test.for([
    { until: "server returns", target: [a, b], alive: ["a", "b"] },
    { until: "member is gone", target: [b], alive: ["b"] },
  ])("is tried twice more, and then reported until the $until", async ({ alive, target }) => {
    const site = await failRepeat();
    expect(await site.advance(2_000)).toEqual([repeat, repeat]);
    expect(await site.deliver([b], 60_000)).toEqual([]);
    expect(site.pool.readProgress()).toMatchObject({ isApplied: true, failedRepeats: ["a"] });
    site.members = change("join", ...alive).members;
    await site.deliver(target);
    expect(site.pool.readProgress().failedRepeats).toEqual([]);
  });

  test("is not retried once the server is back", async () => {
    const site = await failRepeat();
    expect(await site.deliver([a, b], 60_000)).toEqual([
      "write member-join a",
      "reload member-join a",
    ]);
  });
});
