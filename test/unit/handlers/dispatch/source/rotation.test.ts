import { describe, expect, test } from "vitest";
import { change, query, userEvent } from "../../../../support/handlers/handler-events.ts";
import {
  atVersion,
  createManualPool,
  createPool,
  poolServer,
  VirtualHub,
} from "../../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../../support/members.ts";

const [a, b, c] = [poolServer("a"), poolServer("b"), poolServer("c")];

const waiting = (server) => ({ ...server, rotation: "waiting" });

describe("a server that disappears from the target", () => {
  test.for([
    { status: "left", kind: "leave" },
    { status: "failed", kind: "failed" },
    { status: "alive", kind: "leave" },
    { status: undefined, kind: "failed" },
  ])("is a member-$kind if its member is $status", async ({ kind, status }) => {
    const site = await createPool(["all"], [a]);
    site.members = status && [createMember("a", { status })];
    expect(await site.deliver([])).toEqual([`all member-${kind} a`]);
  });

  test.for([
    { node: "b", gossipPort: 7946, kind: "failed" },
    { node: "b", gossipPort: 7947, kind: "leave" },
    { node: "a", gossipPort: 7946, kind: "leave" },
  ])(
    "is a member-$kind if $node appears at its IP address and gossip port $gossipPort",
    async ({ gossipPort, kind, node }) => {
      const site = await createPool(["all"], [a]);
      site.members = [createMember("a"), createMember("b", { port: gossipPort })];
      expect(await site.deliver([{ ...a, node, port: 81 }], 0)).toEqual([`all member-${kind} a`]);
    },
  );
});

test("lists the servers by name, each with its last known gossip port", async () => {
  const site = await createPool(["all"], [b, a]);
  site.members = [createMember("b", { port: 8000 })];
  await site.deliver([poolServer("x"), b, a]);
  expect(site.pool.readRotation().map(({ address, name }) => `${name}:${address.port}`)).toEqual([
    "a:7946",
    "b:8000",
    "x:0",
  ]);
});

test("has no rotation before the first target, even with saved servers", () => {
  expect(new VirtualHub(["all"], { restored: [a] }).pool.readRotation()).toBeUndefined();
});

test.for([
  { state: "an empty target", targets: [[]], list: "" },
  { state: "a server that is being checked", targets: [[waiting(a)]], list: "unset" },
  { state: "that server has gone", targets: [[waiting(a)], []], list: "" },
  { state: "one of two servers is ready", targets: [[waiting(a), b]], list: "b" },
  { state: "the only server stops being ready", targets: [[a], [waiting(a)]], list: "" },
])("gives a query the list $list after $state", async ({ list, targets }) => {
  const site = new VirtualHub(["all"], { restored: [] });
  for (const target of targets) await site.deliver(target);
  const runs = site.recordLists();
  await site.send(query("q"));
  expect(runs).toEqual([`all query q: ${list}`]);
});

test("gives a departure the empty list while the pool is starting", async () => {
  const site = new VirtualHub(["all"], { restored: [a] });
  const runs = site.recordLists();
  await site.deliver([waiting(b)]);
  expect(runs).toEqual(["all member-leave a: "]);
});

test("gives no list to a script that takes only user events and queries", async () => {
  const site = await createPool(["user,query=other"], [a]);
  const runs = site.recordLists();
  await site.send(query("q"));
  expect(runs).toEqual(["other query q: unset"]);
});

test("gives the list to a user event of a script that also takes joins", async () => {
  const site = await createPool(["member-join,user=add"], [a]);
  const runs = site.recordLists();
  await site.send(userEvent("1"));
  expect(runs).toEqual(["add user 1: a"]);
});

test("does not rerun a member event before the first target", async () => {
  const site = new VirtualHub(["all"], { restored: [] });
  expect(await site.hub.rerun("all", 0, change("join", "a"))).toBeUndefined();
});

test("ignores the saved servers when a reload replaces the balancer", async () => {
  const site = await createPool(["all"], [a]);
  site.attach([b]);
  expect(await site.deliver([a])).toEqual([]);
});

test("delivers nothing once the pool has been stopped", async () => {
  const site = await createPool(["all"], [a]);
  site.pool.stop();
  expect(await site.deliver([b])).toEqual([]);
});

test("passes no member event from gossip to the pool's scripts", async () => {
  const site = await createPool(["member-join,user=add"], [a]);
  expect(await site.send(change("join", "x"))).toEqual([]);
  expect(site.log.lines).toEqual([]);
});

describe("a script that a reload adds", () => {
  const listNewRuns = async (site, ...handlers) => {
    site.fail();
    site.setHandlers([...handlers, "new"]);
    return (await site.advance(10_000)).filter((run) => run.startsWith("new"));
  };

  test("gets no join for a saved server whose member has not been seen", async () => {
    const site = new VirtualHub(["old"], { restored: [a] });
    await site.deliver([{ ...a, rotation: "held" }, b]);
    expect(await listNewRuns(site, "old")).toEqual(["new member-join b"]);
  });

  test("gets the joins although it was configured for user events before", async () => {
    expect(await listNewRuns(await createPool(["user=new"], [a]))).toEqual(["new member-join a"]);
  });

  test("does not get another script's undo", async () => {
    const site = await createManualPool(["old"], [a]);
    await site.deliver([a, b]);
    await site.finish("old", "failed");
    expect(await site.advance(1_000)).toEqual(["old member-leave b"]);
    expect(await listNewRuns(site, "old")).toEqual(["new member-join a b"]);
  });

  test("does not get the departure of a server whose address has been reused", async () => {
    const site = await createPool(["old"], [a]);
    site.pool.setTarget([{ ...c, ip: a.ip }]);
    expect(await listNewRuns(site, "old")).toEqual(["new member-join c"]);
  });
});

describe("a state handler with a filter", () => {
  test("does not run for a server that never matched", async () => {
    const site = await createPool(["state:version=1=render"], [atVersion(1, a), b]);
    expect(await site.deliver([atVersion(1, a)])).toEqual([]);
  });

  test("reports a server that stops matching as a departure, and one that starts as a join", async () => {
    const site = await createManualPool(["state:version=1=render"], [atVersion(1, a), b]);
    await site.deliver([a, atVersion(1, b)]);
    expect(site.reports.at(-1)).toBe("start [a]");
    expect(site.pool.readProgress().servers).toMatchObject([
      { node: "a", isJoinPending: false },
      { node: "b", isJoinPending: true },
    ]);
  });

  test.for([
    { situation: "it has no members", tags: [] },
    {
      situation: "the pool selects one of its members",
      tags: [{ version: "1" }, { version: "1", other: "" }],
    },
  ])("causes no warning if $situation", async ({ tags }) => {
    const site = await createPool(["state:version=1=render"]);
    site.members = tags.map((own, index) => createMember(`web${index}`, { tags: own }));
    await site.send(change("join", "x"));
    expect(site.log.lines).toEqual([]);
  });

  test("does not report a change of another tag as a departure", async () => {
    const site = await createManualPool(["state:version=1=render"], [atVersion(1, a)]);
    await site.deliver([{ ...a, tags: new Map(Object.entries({ version: "1", load: "2" })) }]);
    expect(site.reports.at(-1)).toBe("start []");
  });

  test("does not run if a server stops matching and matches again at once", async () => {
    const site = await createPool(["state:version=1=render"], [atVersion(1, a)]);
    site.pool.setTarget([atVersion(2, a)]);
    expect(await site.deliver([atVersion(1, a)])).toEqual([]);
  });

  test("causes no warning while the member list is unknown", async () => {
    const site = await createPool(["state:version=1=render"]);
    site.members = undefined;
    await site.send(change("join", "x"));
    expect(site.log.lines).toEqual([]);
  });
});
