import { describe, expect, test } from "vitest";
import {
  createPool,
  poolServer,
  poolServers,
  VirtualHub,
} from "../../../../support/handlers/virtual-hub.ts";

const [a, b] = [poolServer("a"), poolServer("b")];

const listUnadded = (site) =>
  site.pool
    .readProgress()
    .servers.filter(({ isJoinPending }) => isJoinPending)
    .map(({ node }) => node);

describe.for([
  "member-join,member-leave,member-failed=update",
  "member-join=update",
  "state=update",
])("while %s fails for everything", (handler) => {
  test("1,000 servers cost at most 40 runs in 30 s, and are added within 35 s of the repair", async () => {
    const site = await createPool([handler]);
    site.fail(/./);
    expect((await site.deliver(poolServers(1_000), 30_000)).length).toBeLessThanOrEqual(40);
    site.fail();
    await site.advance(35_000);
    expect(site.pool.readProgress().isApplied).toBe(true);
  });

  test("the last run before each backoff has the whole list", async () => {
    const site = await createPool([handler]);
    const lastSizes = new Map();
    site.script = (_line, _script, { pool }) =>
      lastSizes.set(site.now, pool.length) && { result: "failed" };
    await site.deliver(poolServers(200), 0);
    lastSizes.clear();
    await site.advance(61_000);
    expect([...lastSizes.values()]).toEqual(Array(6).fill(200));
  });
});

test("isolates a rejected server with an undo and a shorter list for each half", async () => {
  const site = await createPool(["update"], [poolServer("a")]);
  const runs = [];
  site.script = (line, _script, { pool }) => {
    const list = pool.map(({ name }) => name).join("");
    runs.push(`${line.replace("update member-", "")}: ${list}`);
    return { result: list.includes("x") ? "failed" : "ok" };
  };
  await site.deliver(
    [..."axy"].map((name) => poolServer(name)),
    0,
  );
  expect(runs).toEqual([
    "join x y: axy",
    "leave x: axy",
    "join x: ax",
    "leave y: axy",
    "join y: ay",
  ]);
});

test("adds the other servers even if every third one makes the script fail", async () => {
  const site = await createPool(["member-join=add"]);
  const servers = poolServers(64);
  const rejected = servers.filter((_, index) => index % 3 === 0).map(({ node }) => node);
  site.fail(new RegExp(` (${rejected.join("|")})\\b`));
  await site.deliver(servers, 20_000);
  expect(listUnadded(site)).toEqual(rejected);
});

test("stops trying the whole list once a trial has shown that one server is the cause", async () => {
  const site = await createPool(["update"]);
  site.fail(/./);
  await site.deliver(poolServers(60), 10_000);
  let failedJoins = 0;
  site.script = (line, _script, { pool }) => {
    if (!pool.some(({ name }) => name === "web30")) return {};
    if (line.includes("member-join") && !line.includes("web30")) failedJoins += 1;
    return { result: "failed" };
  };
  await site.advance(120_000);
  expect(listUnadded(site)).toEqual(["web30"]);
  expect(failedJoins).toBeLessThan(10);
});

test("does not give a repaired script more joins than it has handled in time", async () => {
  const servers = poolServers(1_000);
  const site = new VirtualHub(["add"], { restored: servers });
  site.fail(/./);
  await site.deliver(servers, 30_000);
  site.script = (_line, _script, { members }) => ({ takes: members.length * 100 });
  const runs = await site.advance(120_000);
  expect(Math.max(...runs.map((run) => run.match(/web/g).length))).toBe(64);
  expect(listUnadded(site)).toEqual([]);
});

test("retries during an outage although new changes keep failing", async () => {
  const site = await createPool(["member-join=add"]);
  site.fail(/./);
  await site.deliver(poolServers(10), 60_000);
  site.script = (_line, _script, _event, { attempt }) => ({
    result: attempt > 1 ? "ok" : "failed",
  });
  for (let count = 11; count < 20; count += 1) await site.deliver(poolServers(count), 500);
  expect(listUnadded(site)).not.toContain("web0");
});

test("tries a departure alone during an outage before a join supersedes it", async () => {
  const [kept, servers] = [poolServer("a"), poolServers(32)];
  const site = await createPool(["member-join=add", "member-leave=remove"], [kept, ...servers]);
  site.fail(/remove/);
  await site.deliver([kept], 500);
  expect(await site.deliver([kept, servers[20]], 0)).toEqual([
    "remove member-leave web20",
    "add member-join web20",
  ]);
});

test("bisects at once again after an outage has ended", async () => {
  const site = await createPool(["member-join=add"]);
  site.fail(/./);
  await site.deliver(poolServers(1), 600_000);
  site.fail(/web1/);
  await site.advance(60_000);
  await site.deliver(poolServers(3), 0);
  expect(listUnadded(site)).toEqual(["web1"]);
});

test("retries a departure that failed briefly while a state handler rejects many servers", async () => {
  const servers = poolServers(30);
  const site = await createPool(["state=update"], servers.slice(0, 20));
  const rejected = /web2\d/;
  site.fail(rejected);
  await site.deliver(servers, 20_000);
  site.fail(/./);
  await site.deliver(servers.slice(1), 2_000);
  site.fail(rejected);
  await site.advance(10_000);
  expect(site.pool.readProgress().servers.map(({ node }) => node)).not.toContain("web0");
});

test("does not search for longer because a first attempt has succeeded", async () => {
  const site = await createPool(["member-join=add"]);
  site.fail(/web/);
  await site.deliver(poolServers(1), 0);
  expect(await site.deliver([a, ...poolServers(1)], 300)).toEqual(["add member-join a"]);
  // The first run has used up one of the eight failures that start an outage.
  expect(await site.deliver([a, ...poolServers(64)], 0)).toHaveLength(7);
});

test("does not count a batch as an attempt alone for its first departure", async () => {
  const servers = poolServers(32);
  const site = await createPool(["member-join=add", "member-leave=remove"], [a, ...servers]);
  site.fail(/remove/);
  expect((await site.deliver([a], 500)).at(-1)).toBe("remove member-leave web2 web3");
  expect(await site.deliver([a, servers[2]], 0)).toEqual([
    "remove member-leave web2",
    "add member-join web2",
  ]);
});

test("retries all departures of a batch although a join is waiting for the first", async () => {
  const site = await createPool(["all"], [a, b]);
  site.fail(/a b/);
  expect(await site.deliver([{ ...a, ip: "10.0.1.1" }])).toEqual([
    "all member-leave a b",
    "all member-leave a",
    "all member-join a",
    "all member-leave b",
  ]);
});

test("retries a departure before the server's join if an operator has ended its backoff", async () => {
  const site = await createPool(["all"], [a]);
  site.fail(/./);
  await site.deliver([], 0);
  site.fail();
  site.pool.retryNow();
  expect(await site.deliver([a])).toEqual(["all member-leave a", "all member-join a"]);
});

test("alternates the trials of an outage between a departure and the joins", async () => {
  const site = await createPool(["state=render"], [a]);
  site.fail(/./);
  await site.deliver(poolServers(16), 0);
  const trials = [];
  for (const backoff of [1_000, 2_000, 4_000, 8_000]) {
    site.reports.length = 0;
    await site.advance(backoff);
    trials.push(site.reports[0]);
  }
  expect(trials).toEqual(["start []", "start [a]", "start []", "start [a]"]);
});

test("backs off a change that has failed alone instead of retrying it at once", async () => {
  const site = await createPool(["member-join=add"]);
  site.fail(/./);
  expect(await site.deliver([a])).toEqual(["add member-join a"]);
});

test("a waiting drain brings whole rounds forward, each of which starts with its trial", async () => {
  const site = await createPool(["member-join,member-leave=update"], [a]);
  site.fail(/./);
  site.draining.add("a");
  await site.deliver(poolServers(4), 120_000);
  for (let round = 0; round < 4; round += 1) {
    const runs = site.recordLists(/./);
    await site.advance(5_000);
    const sizes = runs.map((run) => run.split(": ")[1].split(" ").length);
    expect(sizes.slice(-2)).toEqual([2, 4]);
  }
  site.fail();
  await site.advance(8_000);
  expect(site.pool.readProgress().isApplied).toBe(true);
});

test("advises a drain in the status, and once in the log, when every list has failed", async () => {
  const advice = /failed for every list that was tried; if its output names a server, drain/g;
  const site = await createPool(["update"]);
  site.fail(/./);
  await site.deliver([a]);
  expect(site.pool.readProgress().error).not.toMatch(advice);
  await site.advance(300_000);
  expect(site.pool.readProgress().error).toMatch(advice);
  expect(JSON.stringify(site.log).match(advice)).toHaveLength(1);
});
