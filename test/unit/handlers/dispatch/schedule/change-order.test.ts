import { describe, expect, test } from "vitest";
import { change, userEvent } from "../../../../support/handlers/handler-events.js";
import {
  createManualHub,
  createManualPool,
  createPool,
  poolServer,
  poolServers,
  VirtualHub,
} from "../../../../support/handlers/virtual-hub.js";

const [a, b, c] = [poolServer("a"), poolServer("b"), poolServer("c")];

describe("behind a slow handler", () => {
  test.for([
    { kind: "leave", delay: 1_000 },
    { kind: "join", delay: 10_000 },
    { kind: "update", delay: 10_000 },
  ])("a $kind waits $delay ms for a run that is a second old", async ({ delay, kind }) => {
    const site = createManualHub("slow", `member-${kind}=next`);
    await site.send(userEvent("deploy"));
    await site.advance(1_000);
    expect(await site.send(change(kind, "x"))).toEqual([]);
    expect(await site.advance(delay - 1)).toEqual([]);
    expect(await site.advance(1)).toEqual([`next member-${kind} x`]);
  });

  /** Returns when `next` has handled a change with which `slow` is still busy. */
  async function overtake(kind) {
    const site = createManualHub("retry:*=slow", "member-join=add", "member-leave=remove");
    await site.send(change(kind, "x"));
    await site.advance(10_000);
    await site.finish(kind === "join" ? "add" : "remove");
    return site;
  }

  test("departures wait again only once it has caught up", async () => {
    const site = await overtake("leave");
    await site.send(change("update", "a"));
    // Each departure that has overtaken is also repeated.
    for (const script of ["slow", "remove"]) await site.finish(script);
    expect(await site.send(change("leave", "y"))).toEqual(["remove member-leave y"]);
    for (const script of ["remove", "slow", "slow", "remove"]) await site.finish(script);
    expect(await site.send(change("leave", "z"))).toEqual(["slow member-leave z"]);
  });

  test("a join still waits after a departure has overtaken it", async () => {
    const site = await overtake("leave");
    expect(await site.send(change("join", "y"))).toEqual([]);
  });

  test("nothing waits after a join has overtaken it", async () => {
    const site = await overtake("join");
    expect(await site.send(change("leave", "y"))).toEqual(["remove member-leave y"]);
    await site.finish("remove");
    expect(await site.send(change("join", "z"))).toEqual(["add member-join z"]);
  });

  test.for([
    { result: "failed", runs: ["slow member-leave y"] },
    { result: "timed out", runs: ["slow member-leave y", "remove member-leave y"] },
  ])("a departure starts $runs after the slow run has $result", async ({ result, runs }) => {
    const site = await overtake("leave");
    // This join waits for the backoff, so it does not count as being behind.
    await site.send(change("join", "x"));
    expect(await site.finish("slow", result)).toEqual(["add member-join x"]);
    await site.finish("add");
    expect(await site.send(change("leave", "y"))).toEqual(runs);
  });

  test("a change waits without a limit within its group", async () => {
    const site = createManualHub("slow", "member-join=add", "member-update=retag");
    await site.send(change("join", "x"), change("update", "x"));
    expect(await site.advance(60_000)).toEqual(["add member-join x"]);
  });

  test("a departure does not wait for the member's join", async () => {
    const site = createManualHub("member-join=slow", "next");
    await site.send(change("join", "x"));
    expect(await site.send(change("leave", "x"))).toEqual(["next member-leave x"]);
  });

  test("a departure does not wait for a retry, and does not warn", async () => {
    const site = createManualHub("retry:*=slow", "member-leave=next");
    await site.send(change("join", "x"));
    await site.finish("slow", "failed");
    await site.advance(1_000);
    expect(await site.send(change("leave", "y"))).toEqual(["next member-leave y"]);
    expect(site.log.lines.join()).not.toContain("handler is slow");
  });

  test.for([
    ["state=first", "second"],
    ["first", "state=second"],
  ])("%s and %s neither wait nor repeat for each other", async (handlers) => {
    const site = await createManualPool(handlers, [a, b]);
    expect(await site.deliver([a], 0)).toHaveLength(2);
    await site.finish("second");
    expect([...(await site.finish("first")), ...(await site.advance(60_000))]).toEqual([]);
  });
});

test("a backoff holds up a join at the same address only in its own group", async () => {
  const site = new VirtualHub(["retry:*=first", "second"]);
  site.fail(/first member-leave/);
  await site.send(change("leave", "x1"));
  expect(await site.send(change("join", "x2"))).toEqual(["second member-join x2"]);
  site.fail();
  expect(await site.advance(1_000)).toEqual(["first member-leave x1", "first member-join x2"]);
});

test("a pool's failed join waits up to 2 s with its undo while a later handler reloads", async () => {
  const site = await createManualPool(["write", "reload"], [a]);
  await site.deliver([a, b]);
  expect(await site.finish("write", "failed")).toEqual(["reload member-join b"]);
  expect(await site.advance(1_999)).toEqual([]);
  expect(await site.advance(1)).toEqual(["write member-leave b"]);
  await site.finish("write");
  expect(await site.advance(300)).toEqual(["write member-join b"]);
});

describe("the join that replaces a pool's only server", () => {
  test("passes a slow handler with the departure, which is repeated once that has added it", async () => {
    const site = await createPool(["member-join=add", "reload"], [a]);
    site.script = (_line, script) => ({ takes: script === "add" ? 5_000 : 0 });
    expect(await site.deliver([b], 4_999)).toEqual([
      "add member-join b",
      "reload member-join b",
      "reload member-leave a",
    ]);
    expect(await site.advance(60_000)).toEqual(["reload member-leave a"]);
  });

  test("does not go first if another server remains", async () => {
    const site = await createPool(["all"], [a, b]);
    expect(await site.deliver([b, c])).toEqual(["all member-leave a", "all member-join c"]);
  });

  test("does not go first if it has the same IP address", async () => {
    const site = await createPool(["all"], [a]);
    expect(
      await site.deliver([
        { ...a, rotation: "drained" },
        { ...b, ip: a.ip, port: 81 },
      ]),
    ).toEqual(["all member-leave a", "all member-join b"]);
  });

  test("does not go first again if it fails", async () => {
    const site = await createPool(["all"], [a]);
    site.fail(/join/);
    expect(await site.deliver([b])).toEqual(["all member-join b", "all member-leave a"]);
  });
});

test("a join waits for the oldest of several departures, unless it is a pool's", async () => {
  const site = createManualHub("member-leave=slow", "next");
  expect(await site.send(change("leave", "x"), change("join", "y"), change("leave", "z"))).toEqual([
    "slow member-leave x z",
  ]);

  const pool = await createManualPool(["member-leave=slow", "next"], [a, b]);
  await pool.deliver([a], 0);
  expect(await pool.deliver([a, c], 0)).toEqual(["next member-join c"]);
});

test("a change does not wait for a later handler's older change of the member", async () => {
  const site = createManualHub("first", "second");
  await site.send(change("join", "x"), userEvent("1"));
  await site.finish("first");
  await site.finish("first");
  expect(await site.send(change("update", "x"))).toEqual(["first member-update x"]);
});

test("within a group, an update waits for the join of a later handler", async () => {
  const site = createManualHub(
    "member-update=retag",
    "member-join,member-leave,member-failed=slow",
    "member-join=add",
  );
  expect(await site.send(change("join", "x"), change("update", "x"))).toEqual([
    "slow member-join x",
  ]);
});

test("without a pool, the retry of a join does not wait for a later handler", async () => {
  const site = createManualHub("retry:*=first", "second");
  await site.send(change("join", "x"));
  await site.finish("first", "failed");
  expect(await site.advance(1_000)).toEqual(["first member-join x"]);
});

test.for([
  { retry: "a departure", later: "second", target: [a], server: "b" },
  { retry: "a join", later: "state=second", target: [a, b, c], server: "c" },
])("a pool's retry of $retry does not wait for $later", async ({ later, server, target }) => {
  const site = await createManualPool(["first", later], [a, b]);
  await site.deliver(target);
  await site.finish("first", "failed");
  expect(await site.advance(1_000)).toEqual([`first member-leave ${server}`]);
});

test("a slow handler has caught up although a later one is still running", async () => {
  const site = createManualHub(
    "member-leave,user=slow",
    "member-join,member-leave,member-failed=next",
  );
  await site.send(change("leave", "x"));
  await site.advance(2_000);
  await site.finish("slow");
  await site.finish("next");
  await site.send(change("leave", "y"));
  expect(await site.finish("next")).toEqual([]);
});

describe("the departure of the last server", () => {
  const d = poolServer("d");

  test.for([
    { reuse: "no address", reused: [], joins: "b c" },
    { reuse: "its address", reused: [{ ...d, ip: a.ip }], joins: "b" },
  ])(
    "takes the joins of $joins past a slow handler if another reuses $reuse",
    async ({ joins, reused }) => {
      const site = await createManualPool(["member-join=slow", "next"], [a]);
      await site.deliver([a, b], 0);
      await site.deliver([a, b, c], 0);
      expect(await site.deliver([b, c, ...reused], 0)).toEqual([`next member-join ${joins}`]);
    },
  );

  test("does not wait for a second join script once the first has added a server", async () => {
    const site = await createManualPool(
      ["member-join=add", "member-leave=remove", "slow", "member-join=notify"],
      [a],
    );
    await site.deliver([a, b]);
    await site.finish("add");
    expect(await site.deliver([b])).toEqual(["remove member-leave a"]);
  });
});

test("a group's second script waits for the first, even if that is busy as a state handler", async () => {
  const site = createManualHub("state=first", "member-leave=first", "member-leave=second");
  await site.advance(1_000);
  expect([...(await site.send(change("leave", "x"))), ...(await site.advance(60_000))]).toEqual([]);
});

test("a slow handler has not caught up while it is still busy with a user event", async () => {
  const site = createManualHub("slow", "member-leave=next");
  await site.send(change("leave", "x"));
  await site.advance(2_000);
  await site.finish("next");
  await site.send(userEvent("1"), change("leave", "y"));
  await site.finish("next");
  expect(await site.finish("slow")).toEqual(["slow user 1"]);
  expect(await site.send(change("leave", "z"))).toEqual(["next member-leave z"]);
});

test("a retry does not wait for a handler that its first attempt has passed", async () => {
  const site = await createManualPool(["member-join=slow", "next"], [a]);
  await site.deliver([b], 0);
  site.fail();
  await site.finish("next", "failed");
  expect(await site.advance(2_000)).toContain("next member-join b");
});

test("a state handler gets a departure and a join at the same address in one run", async () => {
  const site = await createPool(["state=render"], [a]);
  expect(await site.deliver([{ ...b, ip: a.ip }])).toEqual(["render state b"]);
});

test("the last server's departure waits for only one batch of its replacements", async () => {
  const site = await createPool(["member-join=add", "member-leave=remove"], [a]);
  const runs = await site.deliver(poolServers(100));
  expect(runs.map((run) => run.split(" ")[0])).toEqual(["add", "remove", "add"]);
});

test("the last server's departure does not wait while its replacements are bisected", async () => {
  const site = await createPool(["all"], [a]);
  site.fail(/join/);
  expect(await site.deliver([b, c], 0)).toEqual(["all member-join b c", "all member-leave a"]);
});

test("the last server's departure does not wait for a join script that is busy as a state handler", async () => {
  const site = await createManualPool(["state=add", "member-join=add", "member-leave=remove"], [a]);
  expect(await site.deliver([b])).toEqual(["add state b", "remove member-leave a"]);
});

test("the last server's replacement still goes first after a reload has added a join script", async () => {
  const handlers = ["member-join=add", "member-leave=remove"];
  const site = await createPool(handlers, [a]);
  site.pool.setTarget([b]);
  site.setHandlers([...handlers, "member-join=notify"]);
  expect(await site.advance(0)).toEqual(["add member-join b"]);
});

test("the last server's replacement passes a handler that is pausing after a run", async () => {
  const site = await createPool(
    ["member-join,user=add", "member-join,member-leave,member-failed=next"],
    [a],
  );
  await site.send(userEvent("1"));
  expect(await site.deliver([b], 0)).toEqual(["next member-join b"]);
});

test("a pool's failed join does not wait for a new join of its own handler", async () => {
  const site = await createPool(["member-join=add"]);
  site.fail(/./);
  await site.deliver([a], 0);
  site.fail();
  site.pool.retryNow();
  expect(await site.deliver([a, b])).toEqual(["add member-join a", "add member-join b"]);
});

test("an update does not wait for a handler whose join is stuck behind a backoff", async () => {
  const site = new VirtualHub(["member-update=first", "retry:*=stuck", "last"]);
  site.fail(/stuck/);
  await site.send(change("leave", "x1"));
  await site.send(change("join", "x2"));
  expect(await site.send(change("update", "x2"))).toEqual([
    "first member-update x2",
    "last member-update x2",
  ]);
});
