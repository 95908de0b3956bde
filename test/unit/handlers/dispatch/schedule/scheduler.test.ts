import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  change,
  memberEvent,
  query,
  userEvent,
} from "../../../../support/handlers/handler-events.ts";
import { createManualHub, VirtualHub } from "../../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../../support/members.ts";
import { sampleSize } from "../../../../support/seeds.ts";

/* The order, the waits and their limits are checked in ../contract.test.ts. */

test("runs a script twice for a duplicate filter, in the order of the handlers", async () => {
  const site = new VirtualHub(["user=a", "user=b", "*,user=a"]);
  expect(await site.send(userEvent("x"))).toEqual([..."abaa"].map((it) => `${it} user x`));
});

test("runs at most 16 scripts at once", async () => {
  const site = createManualHub(...Array.from({ length: 18 }, (_, index) => `state=${index}`));
  expect(await site.advance(50)).toHaveLength(16);
  expect(await site.finish("3")).toEqual(["16 state a b c"]);
});

test("waits for every run of a backlog, so that a later handler reloads after the join", async () => {
  const site = new VirtualHub(["write", "member-join=reload"]);
  site.script = (_line, script) => ({ takes: script === "write" ? 9_000 : 0 });
  await site.send(change("update", "a"), change("leave", "b"), change("join", "x"));
  expect(await site.advance(26_999)).toEqual(["write member-leave b", "write member-join x"]);
  expect(await site.advance(1)).toEqual(["reload member-join x"]);
});

test.for([
  { roles: { new: "web", other: "db" }, runs: ["all member-join new", "all member-leave old"] },
  { roles: { new: "web", other: "web" }, runs: ["all member-leave old", "all member-join new"] },
  { roles: { new: "db", other: "lb" }, runs: ["all member-leave old", "all member-join new"] },
])(
  "runs $runs when a web server leaves while a join waits for a busy script, with $roles",
  async (example) => {
    const site = new VirtualHub([
      "member-join,user=notify",
      "member-join,member-leave,member-failed=all",
    ]);
    site.script = (line) => ({ takes: line === "notify user deploy" ? 5_000 : 0 });
    site.members = Object.entries(example.roles).map(([name, role], index) =>
      createMember(name, { ip: `10.0.0.${index + 1}`, tags: { role } }),
    );
    const old = createMember("old", { tags: { role: "web" } });
    await site.send(userEvent("deploy"));
    await site.send(memberEvent("member-join", site.members[0]));
    const runs = await site.send(memberEvent("member-leave", old));
    runs.push(...(await site.advance(5_000)));
    expect(runs.filter((run) => run.startsWith("all"))).toEqual(example.runs);
  },
);

test("warns when a user event stops waiting for background work, and not when that has ended", async () => {
  const site = new VirtualHub(["user=deploy"]);
  site.script = (line) => ({ background: /forever/.test(line) ? 600_000 : 5_000 });
  await site.send(...["short", "forever", "next"].map((name) => userEvent(name)));
  expect([await site.advance(14_999), site.log.lines]).toEqual([["deploy user forever"], []]);
  expect(await site.advance(1)).toEqual(["deploy user next"]);
  expect(site.log.lines).toEqual([expect.stringMatching(/^WARN handler has left a process/)]);
});

test("does not starve a handler while a member keeps changing, and runs it last", async () => {
  const site = new VirtualHub(["write", "reload"]);
  site.script = (_line, script) => ({ takes: script === "write" ? 1_000 : 0 });
  const runs = [];
  for (let load = 0; load < 10; load += 1) {
    const member = createMember("x", { tags: { load: `${load}` } });
    runs.push(
      ...(await site.send(memberEvent("member-update", member))),
      ...(await site.advance(400)),
    );
  }
  expect(runs.filter((run) => run.startsWith("reload"))).toHaveLength(2);
  expect((await site.advance(60_000)).at(-1)).toBe("reload member-update x");
});

test("never deadlocks, so fast scripts finish all events without any timeout", async () => {
  const filters = ["*", "member-join", "member-leave", "member-failed", "member-update"];
  const handler = fc.tuple(
    fc.constantFrom(...filters, "user", "user:one", "query"),
    fc.constantFrom(..."abcd"),
  );
  const event = fc.oneof(
    fc
      .tuple(fc.constantFrom("join", "leave", "failed", "update"), fc.constantFrom("x", "xx", "y"))
      .map((it) => change(...it)),
    fc.constantFrom("one", "two").map((name) => userEvent(name)),
    fc.constant("load").map((name) => query(name)),
  );
  const handlers = fc
    .array(handler, { minLength: 2, maxLength: 6 })
    .map((list) => list.map((it) => it.join("=")));
  const steps = fc.array(fc.oneof(event, event, fc.constantFrom(..."abcd"), handlers), {
    size: "medium",
  });
  const property = fc.property(handlers, steps, async (initial, actions) => {
    const site = new VirtualHub(initial);
    const running = new Set();
    site.script = (_line, script) => running.add(script) && { takes: Number.POSITIVE_INFINITY };
    const finish = (script) => running.delete(script) && site.finish(script);
    for (const action of actions) {
      if (Array.isArray(action)) site.setHandlers(action);
      await (action.kind ? site.send(action) : finish(action));
    }
    await site.advance(0);
    while (running.size > 0) await finish([...running][0]);
    const waiting = site.hub.scripts().filter((it) => site.hub.getQueueStatus(it).waiting > 0);
    expect(waiting).toEqual([]);
  });
  await fc.assert(property, { numRuns: sampleSize(500) });
});

describe("a join without a pool", () => {
  test.for([
    { events: "leave x, join a", runs: "leave x, join a" },
    { events: "join a, leave x, join b", runs: "join a, leave x, join b" },
    { events: "leave x, join a, leave y", runs: "leave x, join a, leave y" },
    { events: "leave x, join a, join x, leave x", runs: "leave x, join a" },
  ])("passes no departure when a busy script is sent $events", async ({ events, runs }) => {
    const site = new VirtualHub(["all"]);
    site.members = change("join", "a").members;
    site.script = () => ({ takes: 1_000 });
    await site.send(userEvent("deploy"));
    await site.send(...events.split(", ").map((event) => change(...event.split(" "))));
    expect(await site.advance(9_000)).toEqual(runs.split(", ").map((run) => `all member-${run}`));
  });

  test("stays behind a departure that is waiting for another group", async () => {
    const site = createManualHub("member-leave=notify", "all");
    expect(await site.send(change("leave", "x"), change("join", "a"))).toEqual([
      "notify member-leave x",
    ]);
    expect(await site.finish("notify")).toEqual(["all member-leave x"]);
    expect(await site.finish("all")).toEqual(["all member-join a"]);
  });

  test("does not wait for the backoff of another member's departure", async () => {
    const site = new VirtualHub(["retry:*=all"]);
    site.fail(/failed/);
    const runs = await site.send(change("failed", "x"), change("reap", "x"), change("join", "a"));
    expect(runs).toEqual(["all member-failed x", "all member-join a"]);
  });
});

describe("a retry: handler", () => {
  const countGivenUp = ({ hub }) => hub.journal.getStats(hub.scripts()[0]).counts.givenUp;

  test("backs off exponentially and gives up after ten attempts", async () => {
    const site = new VirtualHub(["retry:member-join=a"]);
    site.fail(/./);
    await site.send(change("join", "x"));
    for (const seconds of [1, 2, 4, 8, 16, 32, 60, 60, 60]) {
      expect([await site.advance(seconds * 1_000 - 1), countGivenUp(site)]).toEqual([[], 0]);
      expect(await site.advance(1)).toEqual(["a member-join x"]);
    }
    expect([await site.advance(600_000), countGivenUp(site)]).toEqual([[], 1]);
  });

  test("loses only the oldest of its events to an outage that outlasts ten attempts", async () => {
    const site = new VirtualHub(["retry:member-failed,user=a"]);
    site.fail(/./);
    for (const event of [..."xyz"].map((it) => change("failed", it)).concat(userEvent("deploy"))) {
      await site.send(event);
      await site.advance(10_000);
    }
    await site.advance(320_000);
    site.fail();
    expect([await site.advance(600_000), countGivenUp(site)]).toEqual([
      ["a member-failed y z", "a user deploy"],
      1,
    ]);
  });

  test("gives up on every event if it never succeeds, whatever queries fail meanwhile", async () => {
    const site = new VirtualHub(["retry:member-failed,query=a"]);
    site.fail(/./);
    for (const name of "xyz") {
      await site.send(change("failed", name));
      await site.advance(10_000);
    }
    for (let minute = 0; minute < 8; minute += 1) {
      await site.send(query("load", { deadline: 0 }));
      await site.advance(60_000);
    }
    expect([await site.advance(600_000), countGivenUp(site)]).toEqual([[], 2 + 8]);
  });

  test("gets a departure during the backoff of a join, which it replaces", async () => {
    const site = new VirtualHub(["retry:*=a"]);
    site.fail(/join/);
    await site.send(change("join", "x", "y"));
    expect(await site.send(change("failed", "x"))).toEqual(["a member-failed x"]);
    expect(await site.advance(1_000)).toEqual(["a member-join y"]);
  });

  test("reports a failed event as its backoff, and only the later ones as waiting", async () => {
    const site = new VirtualHub(["retry:user=a"]);
    site.fail(/./);
    await site.send(...[..."xyz"].map((name) => userEvent(name)));
    expect(site.hub.getQueueStatus(site.hub.scripts()[0])).toMatchObject({
      waiting: 2,
      backoff: { attempt: 2 },
    });
  });

  test("retries a query only until its deadline", async () => {
    const site = new VirtualHub(["retry:query=a"]);
    site.fail(/./);
    await site.send(query("load", { deadline: 2_500 }));
    expect([await site.advance(60_000), countGivenUp(site)]).toEqual([["a query load"], 1]);
  });

  test("is not retried after the agent has stopped", async () => {
    const site = new VirtualHub(["retry:*=a"]);
    site.fail(/./);
    await site.send(change("join", "x"));
    await site.hub.stop();
    expect(await site.advance(60_000)).toEqual([]);
  });

  test.for([
    { rerun: 1, runs: ["a member-join x"] },
    { rerun: 7, runs: ["a member-join x", "a member-join x"] },
  ])(
    "ends the backoff of run 1 after a successful rerun of run $rerun",
    async ({ rerun, runs }) => {
      const site = new VirtualHub(["retry:member-join=a"]);
      site.fail(/./);
      await site.send(change("join", "x"));
      site.fail();
      const id = site.hub.rerun("a", rerun, change("join", "x"));
      expect([await site.advance(0), await id, await site.advance(60_000)]).toEqual([runs, 2, []]);
    },
  );
});

test("cancels a queued rerun when a reload removes its handler", async () => {
  const site = createManualHub("member-join=a", "member-join=b");
  await site.send(change("join", "x"));
  const id = site.hub.rerun("b", 9, change("join", "y"));
  site.setHandlers(["member-join=a"]);
  expect([await id, await site.finish("a")]).toEqual([undefined, []]);
});

test("has one timer during a backoff, and none when it is idle or stopped", async () => {
  const site = createManualHub("retry:*=all");
  const timers = new Set();
  site.schedule = (_delay, run) => {
    timers.add(run);
    return () => timers.delete(run);
  };
  await site.advance(0);
  expect(timers.size).toBe(0);
  await site.send(userEvent("1"));
  await site.finish("all", "failed");
  await site.send(userEvent("2"));
  expect(timers.size).toBe(1);
  await site.hub.stop();
  expect(timers.size).toBe(0);
});
