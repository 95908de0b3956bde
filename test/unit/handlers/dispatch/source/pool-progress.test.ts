import { describe, expect, test } from "vitest";
import { userEvent } from "../../../../support/handlers/handler-events.ts";
import {
  atVersion,
  createManualPool,
  createPool,
  poolServer,
  poolServers,
  VirtualHub,
} from "../../../../support/handlers/virtual-hub.ts";

const [a, b] = [poolServer("a"), poolServer("b")];

describe("the balancer", () => {
  test("hears of each run, and of its departures unless it is an undo", async () => {
    const site = await createPool(["all"], [a]);
    site.reports.length = 0;
    site.fail(/./);
    await site.deliver([a, b], 1_000);
    await site.deliver([a], 0);
    await site.send(userEvent("1"));
    expect(site.reports).toEqual([
      ...["start []", "ran all for member-join"],
      ...["start []", "ran all for member-leave"],
      ...["start []", "ran all for member-join"],
      ...["start [b]", "ran all for member-leave"],
      ...["start []", "end"],
    ]);
  });

  test("hears of a reload, which does not repeat the joins of unchanged scripts", async () => {
    const site = await createPool(["first", "second"], [a]);
    site.reports.length = 0;
    site.setHandlers(["first", "second"]);
    await site.advance(5_000);
    expect(site.reports).toEqual(["change"]);
  });

  test("hears that a script may have kept a server, until that returns to rotation", async () => {
    const site = await createPool(["all"], [a, b]);
    site.script = () => ({ rawMembersRead: Promise.resolve() });
    await site.deliver([a]);
    expect([site.reports.at(-1), site.pool.readProgress().possiblyKept]).toEqual(["change", ["b"]]);
    await site.deliver([a, b]);
    expect(site.pool.readProgress().possiblyKept).toEqual([]);
  });
});

describe("the progress", () => {
  test.for(["all", "state=render"])(
    "of %s tells a join from an update and a departure",
    async (handler) => {
      const site = await createManualPool([handler], [a, b]);
      await site.deliver([atVersion(2, a), poolServer("c")]);
      expect(site.pool.readProgress()).toMatchObject({
        servers: [
          { node: "b" },
          { node: "a", isJoinPending: false },
          { node: "c", isJoinPending: true },
        ],
        error: undefined,
        retryAt: undefined,
      });
    },
  );

  test("names at most five members in an error", async () => {
    const site = await createPool(["member-join=add"]);
    site.fail(/./);
    await site.deliver(poolServers(6));
    expect(site.pool.readProgress().error).toContain("for web0, web1, web2, web3, web4: failed");
  });

  test("lists the failed joins only while no other change has failed", async () => {
    const site = await createPool(["member-join=add", "member-leave=remove"], [a]);
    site.fail(/./);
    await site.deliver([a, b]);
    expect(site.pool.readProgress().failedJoins).toEqual(["b"]);
    await site.deliver([b]);
    expect(site.pool.readProgress().failedJoins).toEqual([]);
  });

  test("has the earliest retry", async () => {
    const site = await createPool(["member-join=add", "member-leave=remove"], [a]);
    const failedAt = site.now;
    site.fail(/./);
    await site.deliver([a, b], 500);
    await site.deliver([b], 0);
    expect(site.pool.readProgress().retryAt).toBe(failedAt + 1_000);
  });

  test("ignores a state handler that follows the member list", async () => {
    const site = new VirtualHub(["state:role=db=render"], { restored: [] });
    site.fail(/./);
    expect(await site.deliver([a])).toEqual(["render state"]);
    expect(site.pool.readProgress().isApplied).toBe(true);
  });

  test("does not report a failed undo as a failed repeat", async () => {
    const site = await createPool(["all"], [a]);
    site.fail(/./);
    await site.deliver([a, b], 1_000);
    expect(site.pool.readProgress().failedRepeats).toEqual([]);
  });
});
