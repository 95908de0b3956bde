import { describe, expect, test } from "vitest";
import { change, query, userEvent } from "../../../../support/handlers/handler-events.ts";
import {
  atVersion,
  createManualHub,
  createManualPool,
  createPool,
  poolServer,
  poolServers,
  VirtualHub,
} from "../../../../support/handlers/virtual-hub.ts";

const [a, b, c, d] = ["a", "b", "c", "d"].map((name) => poolServer(name));

describe("without a pool", () => {
  test("a script gets changes and user events in the order of their arrival", async () => {
    const site = new VirtualHub(["all"]);
    expect(
      await site.send(
        change("update", "x"),
        change("join", "y"),
        userEvent("1"),
        change("failed", "z"),
      ),
    ).toEqual(["all member-update x", "all member-join y", "all user 1", "all member-failed z"]);
  });

  test("a change waits behind at most one user event", async () => {
    const site = new VirtualHub(["all"]);
    expect(await site.send(userEvent("1"), userEvent("2"), change("join", "x"))).toEqual([
      "all user 1",
      "all member-join x",
      "all user 2",
    ]);
  });

  test("retries alternate with first attempts, departures first and then the oldest", async () => {
    const site = createManualHub("retry:*=all");
    for (const event of [change("join", "x"), change("join", "y"), change("leave", "z")]) {
      await site.send(event);
      await site.finish("all", "failed");
      await site.advance(1);
    }
    await site.send(userEvent("1"), userEvent("2"), userEvent("3"));
    await site.send(change("update", "w"));
    await site.advance(5_000);
    site.fail();
    expect(await site.finish("all")).toEqual([
      "all member-leave z",
      "all user 2",
      "all member-join x",
      "all member-update w",
      "all member-join y",
      "all user 3",
    ]);
  });

  test("a handler that gives up does not restart the retries of another group", async () => {
    const site = new VirtualHub(["retry:user=hook", "retry:member-join=add"]);
    site.fail(/./);
    await site.send(userEvent("1"));
    await site.advance(10_000);
    const runs = [...(await site.send(change("join", "x"))), ...(await site.advance(3_600_000))];
    expect(runs.filter((run) => run.startsWith("add"))).toHaveLength(10);
  });
});

describe("in a pool", () => {
  test("the changes of one target run as failure, leave, join and update", async () => {
    const site = await createPool(["all"], [a, b, c]);
    expect(await site.deliver([atVersion(2, a), { ...c, rotation: "failed" }, d])).toEqual([
      "all member-failed c",
      "all member-leave b",
      "all member-join d",
      "all member-update a",
    ]);
  });

  test("a join is passed by one departure, but not by the next", async () => {
    const site = await createPool(["all"], [a, b, c]);
    expect(await site.deliver([a, b, d], 0)).toEqual(["all member-leave c"]);
    expect(await site.deliver([a, d])).toEqual(["all member-join d", "all member-leave b"]);
  });

  test.for([
    { target: [a], runs: ["all member-leave b", "all user 1"] },
    { target: [a, b, c], runs: ["all user 1", "all member-join c"] },
  ])("only a departure passes an older user event: $runs", async ({ runs, target }) => {
    const site = await createPool(["all"], [a, b]);
    site.hub.dispatch(userEvent("1"));
    expect(await site.deliver(target)).toEqual(runs);
  });

  test.for([
    { run: "a leave", start: (site) => site.deliver([a], 0), rotation: [a] },
    {
      run: "an update",
      start: (site) => site.deliver([a, atVersion(2, b)], 0),
      rotation: [a, atVersion(2, b)],
    },
    { run: "a user event", start: (site) => site.send(userEvent("1")), rotation: [a, b] },
  ])("a change waits 300 ms after $run", async ({ rotation, start }) => {
    const site = await createPool(["all"], [a, b]);
    await start(site);
    expect(await site.deliver([...rotation, c], 299)).toEqual([]);
    expect(await site.advance(1)).toEqual(["all member-join c"]);
  });

  test("a query runs during that pause, but does not end it for an older change", async () => {
    const site = await createPool(["all"], [a]);
    await site.deliver([a, b], 0);
    expect(await site.send(query("1"))).toEqual(["all query 1"]);
    await site.deliver([a], 0);
    expect(await site.send(query("2"))).toEqual([]);
  });
});

test("the retry that has waited longest goes first, even if its event is newer", async () => {
  const site = new VirtualHub(["retry:*=all"]);
  site.script = (line) => (line.includes("user") ? { takes: 5_000 } : { result: "failed" });
  await site.send(change("join", "x"));
  await site.advance(500);
  await site.send(change("join", "y"));
  await site.advance(500);
  await site.send(userEvent("1"));
  expect(await site.advance(5_000)).toEqual(["all member-join y", "all member-join x"]);
});

test("nothing starts if the agent stops right after a pool's change", async () => {
  const site = await createPool(["all"]);
  site.pool.setTarget([a]);
  await site.hub.stop();
  expect(await site.advance(0)).toEqual([]);
});

test("a command does not overlap itself as a state and an event handler, whatever its spacing", async () => {
  const site = createManualHub("state= both", "member-join=both ", "member-leave=remove");
  await site.advance(1_000);
  expect(await site.send(change("join", "x"))).toEqual([]);
});

test("scripts that each take joins, leaves and failures do not form a group", async () => {
  const site = await createManualPool(
    ["first", "second"].map((script) => `member-join,member-leave,member-failed=${script}`),
    [],
  );
  expect(await site.deliver([poolServer("x")], 10_000)).toEqual([
    "first member-join x",
    "second member-join x",
  ]);
});

test("a group's scripts get changes in the order of arrival, not of configuration", async () => {
  const site = new VirtualHub(["member-update=retag", "member-join=add"]);
  expect(await site.send(change("join", "x"), change("update", "y"))).toEqual([
    "add member-join x",
    "retag member-update y",
  ]);
});

test("a pool's update waits for only one batch of the joins that arrived with it", async () => {
  const site = await createPool(["member-join=add", "member-update=retag"], [a]);
  const runs = await site.deliver([...poolServers(100), atVersion(2, a)]);
  expect(runs.map((run) => run.split(" ")[0])).toEqual(["add", "retag", "add"]);
});

describe("the wait for reloads", () => {
  function startWait(site) {
    const wait = { isOver: false };
    site.pool?.stop();
    void site.hub.waitForReloads().then(() => {
      wait.isOver = true;
    });
    return wait;
  }

  test("ends 300 ms after a pool's running script, and no queued change starts", async () => {
    const site = await createManualPool(["all"], [a, b]);
    expect(await site.deliver([a, c])).toEqual(["all member-leave b"]);
    const wait = startWait(site);
    await site.finish("all");
    await site.advance(299);
    expect(wait.isOver).toBe(false);
    expect(await site.advance(1)).toEqual([]);
    expect(wait.isOver).toBe(true);
  });

  test("ends when the reloads are aborted, and the aborted script is not retried", async () => {
    const site = await createManualPool(["all"], [a, b]);
    expect(await site.deliver([a])).toEqual(["all member-leave b"]);
    const wait = startWait(site);
    site.hub.abortReloads();
    expect(await site.advance(60_000)).toEqual([]);
    expect(wait.isOver).toBe(true);
  });

  test("covers the rest of the pause after a script that has just ended", async () => {
    const site = await createPool(["all"], [a]);
    await site.deliver([a, b], 100);
    const wait = startWait(site);
    await site.advance(199);
    expect(wait.isOver).toBe(false);
    await site.advance(1);
    expect(wait.isOver).toBe(true);
  });

  test.for([
    ["a user event in a pool", () => createManualPool(["all"], [a]), userEvent("1")],
    ["a join without a pool", () => createManualHub("all"), change("join", "a")],
  ])("ignores %s", async ([, create, event]) => {
    const site = await create();
    expect(await site.send(event)).toHaveLength(1);
    const wait = startWait(site);
    await site.advance(0);
    expect(wait.isOver).toBe(true);
  });
});
