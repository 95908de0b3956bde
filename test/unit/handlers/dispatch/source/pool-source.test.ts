import { describe, expect, test } from "vitest";
import {
  createPool,
  poolServers,
  poolServer as server,
  VirtualHub,
} from "../../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../../support/members.ts";

const addAndRemove = ["member-join=add", "member-leave=remove"];

const [a, b, c] = [server("a"), server("b"), server("c")];

const as = (rotation, ...servers) => servers.map((it) => ({ ...it, rotation }));

describe("member handlers", () => {
  test("receive a join when a server enters rotation, and a leave when it is drained", async () => {
    const site = await createPool(addAndRemove);
    expect(await site.deliver([a, ...as("waiting", b)])).toEqual(["add member-join a"]);
    expect(await site.deliver([a, b, c])).toEqual(["add member-join b c"]);
    expect(await site.deliver([a, b, c])).toEqual([]);
    expect(await site.deliver([...as("drained", a), b])).toEqual(["remove member-leave a c"]);
    expect(site.pool.readProgress()).toMatchObject({ isApplied: true, servers: [{ node: "b" }] });
  });

  test.for([
    { extra: [], runs: ["remove member-leave a"] },
    { extra: ["member-failed=alert"], runs: ["alert member-failed a"] },
    { extra: ["log"], runs: ["log member-failed a", "remove member-leave a"] },
  ])("receive a failure as $runs", async ({ extra, runs }) => {
    const site = await createPool([...addAndRemove, ...extra], [a]);
    expect((await site.deliver(as("failed", a))).sort()).toEqual(runs);
  });

  test("receive a tag change as an update, and a move as a leave with the old data and a join", async () => {
    const site = await createPool(["all"], [a]);
    const inputs = [];
    site.script = (_line, _script, { kind, members: [{ address, tags }] }) =>
      void inputs.push(`${kind} ${address.ip[3]} ${tags.size}`);
    await site.deliver([{ ...a, tags: new Map([["v", "2"]]) }]);
    await site.deliver([{ ...a, ip: "10.0.0.2" }]);
    expect(inputs).toEqual(["member-update 97 1", "member-leave 97 1", "member-join 2 0"]);
  });

  test("start 300 ms after a successful run, with the newest target", async () => {
    const site = await createPool(addAndRemove);
    await site.deliver([a], 0);
    expect(await site.deliver([a, b], 299)).toEqual([]);
    expect(await site.deliver([a, c], 1)).toEqual(["add member-join c"]);
  });

  test("retry a failed leave as a leave, although the member has failed since", async () => {
    const site = await createPool([...addAndRemove, "member-failed=alert"], [a]);
    site.fail(/remove/);
    await site.deliver([]);
    site.fail();
    expect(await site.deliver(as("failed", a))).toEqual(["remove member-leave a"]);
  });

  test("report a failure until its retry succeeds, and back off up to 5 s during a drain", async () => {
    const site = await createPool(addAndRemove, [a]);
    site.draining.add("a");
    site.fail(/remove/);
    await site.deliver([], 0);
    for (const delay of [1_000, 2_000, 4_000, 5_000, 5_000]) {
      expect(site.pool.readProgress()).toMatchObject({
        isApplied: false,
        error: expect.stringMatching(/^handler remove failed for a: failed; see /),
        retryAt: site.now + delay,
      });
      expect(await site.advance(delay)).toEqual(["remove member-leave a"]);
    }
    site.fail();
    site.pool.retryNow();
    await site.advance(0);
    expect(site.pool.readProgress()).toMatchObject({ isApplied: true, error: undefined });
  });

  test("retry a departure at once if a drain starts late in its backoff", async () => {
    const site = await createPool(addAndRemove, [a]);
    site.fail(/remove/);
    await site.deliver([], 40_000);
    site.draining.add("a");
    site.pool.onDrainRequest();
    expect(await site.advance(0)).toEqual(["remove member-leave a"]);
  });

  test("receive the missed departures and all joins after a restart, but no join for a held server", async () => {
    const site = new VirtualHub(addAndRemove, { restored: [a, b, server("d")] });
    const target = [a, ...as("drained", c), ...as("held", server("d"))];
    expect(await site.deliver(target)).toEqual(["remove member-leave b c", "add member-join a"]);
    expect(await site.deliver([a])).toEqual(["remove member-leave d"]);
  });

  test("receive one leave for a drained server that a previous agent may have added", async () => {
    const site = await createPool(addAndRemove, as("waiting", a));
    await site.deliver(as("waiting", a, c));
    expect(await site.deliver(as("drained", a, b, c))).toEqual(["remove member-leave a b"]);
    expect(await site.deliver(as("drained", a, b, c))).toEqual([]);
  });

  test("find a server whose join has failed in their pool, except in a retry", async () => {
    const site = await createPool(addAndRemove, [a, b]);
    const pools = [];
    site.script = (line, _script, { pool }) => {
      pools.push(`${line}: ${pool.map(({ name }) => name)}`);
      return pool.some(({ name }) => name === "c") ? { result: "failed" } : undefined;
    };
    await site.deliver([a, b, c], 0);
    await site.deliver([a, c], 1_000);
    expect(pools.slice(1, 3)).toEqual(["remove member-leave b: a,c", "remove member-leave b: a"]);
  });

  test("add 1,000 servers without a timeout at 0.1 s each, and remove one in between", async () => {
    const site = await createPool(addAndRemove, [a, b]);
    const servers = poolServers(1_000);
    site.script = (_line, _script, { members: { length } }) =>
      length > 600 ? { takes: 60_000, result: "timed out" } : { takes: length * 100 };
    await site.deliver([a, b, ...servers], 20_000);
    expect(await site.deliver([a, ...servers], 7_000)).toContain("remove member-leave b");
    expect((await site.advance(90_000)).filter((run) => !run.startsWith("add"))).toEqual([]);
    expect(site.pool.readProgress().isApplied).toBe(true);
  });

  test("receive the rest of a large pool in one run if they are fast", async () => {
    const site = await createPool(["render"]);
    const servers = Array.from({ length: 1_000 }, (_, port) => server(`web${port}`, { port }));
    site.script = () => ({ takes: 200 });
    expect(await site.deliver(servers, 60_000)).toHaveLength(2);
  });

  test.for([
    { takes: 5_000, handlerTimeout: 60_000, sizes: [64, 128, 208] },
    { takes: 9_999, handlerTimeout: 0, sizes: [64, 128, 208] },
    { takes: 10_000, handlerTimeout: 60_000, sizes: [64, 64, 64] },
    { takes: 5_000, handlerTimeout: 20_000, sizes: [64, 64, 64] },
  ])(
    "get batches of $sizes joins if a run takes $takes of $handlerTimeout ms",
    async ({ handlerTimeout, sizes, takes }) => {
      const site = new VirtualHub(["add"], { restored: [], handlerTimeout });
      site.script = () => ({ takes });
      const runs = await site.deliver(poolServers(400), 30_000);
      expect(runs.slice(0, 3).map((run) => run.match(/web/g).length)).toEqual(sizes);
    },
  );

  test("get the remaining joins although tags keep changing", async () => {
    const site = await createPool(["all"], [a]);
    site.script = () => ({ takes: 10_000 });
    const runs = [];
    for (let load = 0; load < 12; load += 1) {
      const busy = { ...a, tags: new Map([["load", `${load}`]]) };
      runs.push(...(await site.deliver([busy, ...poolServers(200)], 5_000)));
    }
    expect(runs.join().match(/web/g)).toHaveLength(200);
  });

  test("are terminated for a new change while they retry a run that timed out", async () => {
    const site = await createPool(addAndRemove, [a]);
    site.script = (line) => (/^add/.test(line) ? { result: "timed out", takes: 60_000 } : {});
    expect(await site.deliver([a, b], 70_000)).toHaveLength(3);
    expect(await site.deliver([b], 0)).toEqual(["remove member-leave a"]);
  });

  test("pass a pending departure on to the script that replaces a broken one", async () => {
    const site = await createPool(addAndRemove, [a, b]);
    site.fail(/remove/);
    await site.deliver([b]);
    site.setHandlers(addAndRemove.with(1, "member-leave=new"));
    expect(await site.advance(0)).toEqual(["new member-leave a"]);
  });

  test("finish a retry after a timeout although an update is waiting behind it", async () => {
    const site = await createPool(["all"], [a]);
    site.script = (_line, _script, _event, { attempt }) =>
      attempt === 1 ? { result: "timed out", takes: 60_000 } : { takes: 3_000 };
    await site.deliver([a, b], 1_000);
    await site.deliver([a, { ...b, tags: new Map([["v", "2"]]) }], 58_000);
    site.script = () => ({ takes: 3_000 });
    for (let count = 0; count < 20; count += 1)
      await site.deliver([a, { ...b, tags: new Map([["v", "2"]]) }], 2_000);
    expect(site.pool.readProgress().isApplied).toBe(true);
  });

  test("add a new server before they remove the only one from before a restart", async () => {
    const site = new VirtualHub(addAndRemove, { restored: [a] });
    site.hasRestarted = true;
    const runs = await site.deliver([...as("drained", a), b]);
    expect(runs).toEqual(["add member-join b", "remove member-leave a"]);
  });

  test.for([
    { hasRestarted: true, at: 0, runs: ["all member-leave b"] },
    { hasRestarted: true, at: 1_000, runs: [] },
    { hasRestarted: false, at: 0, runs: [] },
  ])(
    "get $runs if a server comes and goes $at ms into a first run of 1 s (restart: $hasRestarted)",
    async ({ at, hasRestarted, runs }) => {
      const site = new VirtualHub(["all"], { restored: [] });
      site.hasRestarted = hasRestarted;
      site.script = () => ({ takes: 1_000 });
      await site.deliver([a], at);
      await site.deliver([a, b], 0);
      expect(await site.deliver([a, ...as("drained", b)], 9_000)).toEqual(runs);
    },
  );

  test("get nothing if a server that was not saved comes and goes during the first run", async () => {
    const site = new VirtualHub(["all"], { restored: [a] });
    site.hasRestarted = true;
    site.script = () => ({ takes: 1_000 });
    await site.deliver([a], 0);
    await site.deliver([a, b], 0);
    expect(await site.deliver([a, ...as("drained", b)], 9_000)).toEqual([]);
  });

  test("that a reload adds get the join of a server whose departure was pending", async () => {
    const site = await createPool(addAndRemove, [a, b]);
    site.isPaused = true;
    await site.deliver([b]);
    site.setHandlers([...addAndRemove, "member-join=new"]);
    site.isPaused = false;
    await site.deliver([a, b], 0);
    expect((await site.advance(5_000)).filter((run) => /^new.* a\b/.test(run))).toHaveLength(1);
  });

  test("neither run nor retry while the balancer is paused", async () => {
    const site = await createPool(addAndRemove, [a]);
    site.fail(/remove/);
    await site.deliver([]);
    site.isPaused = true;
    expect(await site.advance(60_000)).toEqual([]);
    site.isPaused = false;
    site.pool.retryNow();
    expect(await site.advance(0)).toEqual(["remove member-leave a"]);
  });

  test("repeat a departure once the member is gone, if the script may have seen it as alive", async () => {
    const site = await createPool(["render", "log"], [a, b]);
    const read = Promise.withResolvers<void>();
    site.script = (_line, script) => (script === "render" ? { rawMembersRead: read.promise } : {});
    await site.deliver([...as("drained", a), b]);
    expect(site.pool.readProgress().possiblyKept).toEqual([]);
    read.resolve();
    site.pool.onMemberEvent([]);
    expect(await site.advance(5_000)).toEqual([]);
    expect(site.pool.readProgress().possiblyKept).toEqual(["a"]);
    site.members[0] = createMember("a", { status: "left" });
    site.pool.onMemberEvent([]);
    expect(await site.advance(5_000)).toEqual(["render member-leave a"]);
    expect(site.pool.readProgress().possiblyKept).toEqual([]);
  });

  test.for([
    { reads: ["operatorRead"], reported: [] },
    { reads: ["operatorRead", "rawMembersRead"], reported: ["a"] },
    { reads: ["rawMembersRead", "operatorRead"], reported: ["a"] },
  ])(
    "repeat a departure after $reads, and report $reported as possibly kept",
    async ({ reads, reported }) => {
      const site = await createPool(["render"], [a, b]);
      const signals = {
        operatorRead: Promise.withResolvers<void>(),
        rawMembersRead: Promise.withResolvers<void>(),
      };
      site.script = () => ({
        operatorRead: signals.operatorRead.promise,
        rawMembersRead: signals.rawMembersRead.promise,
      });
      await site.deliver([...as("drained", a), b]);
      for (const name of reads) signals[name].resolve();
      expect(await site.advance(5_000)).toEqual([]);
      expect(site.pool.readProgress().possiblyKept).toEqual(reported);
      site.members[0] = createMember("a", { status: "left" });
      site.pool.onMemberEvent([]);
      expect(await site.advance(5_000)).toEqual(["render member-leave a"]);
    },
  );

  test.for([
    [["render", "member-failed=replace"], "render"],
    [["member-join=add", "member-leave,member-failed=remove", "member-failed=replace"], "remove"],
  ])("of %j repeat a failure only for the script that may reload", async ([specs, reloader]) => {
    const site = await createPool(specs, [a, b]);
    site.script = () => ({ rawMembersRead: Promise.resolve() });
    expect(await site.deliver([...as("failed", a), b])).toContain("replace member-failed a");
    site.members[0] = createMember("a", { status: "failed" });
    site.pool.onMemberEvent([]);
    expect(await site.advance(5_000)).toEqual([`${reloader} member-failed a`]);
  });

  test("see the whole rotation in the member list, even if every run fails", async () => {
    const site = await createPool(["render"]);
    const lists = new Set();
    site.script = (_line, _script, { rotation }) => {
      lists.add(`${rotation.map(({ name }) => name)}`);
      return { result: "failed" };
    };
    await site.deliver([a, b, c], 60_000);
    expect([...lists]).toEqual(["a,b,c"]);
  });

  test("are said once to miss the other members that the pool does not select", async () => {
    const site = await createPool(addAndRemove);
    for (const name of ["self", "db1", "db2"])
      site.pool.onMemberEvent([createMember(name, { tags: { role: "db" } })]);
    expect(site.log.lines).toEqual([
      expect.stringMatching(/^WARN event handlers .* get no.*"db1"/),
    ]);
    // An example with real values may be the selector that the agent already has.
    expect(site.log.lines[0]).toContain("add its tag value to the selector, as in 'TAG in (A|B)'");
  });

  test("repeat a departure if the member has gone during the run that saw it as alive", async () => {
    const site = await createPool(["render"], [a, b]);
    site.script = () => ({ takes: 1_000, rawMembersRead: Promise.resolve() });
    await site.deliver([...as("drained", a), b], 0);
    site.members = [createMember("a", { status: "left" }), createMember("b")];
    site.pool.onMemberEvent([]);
    expect(await site.advance(5_000)).toEqual(["render member-leave a"]);
  });

  test("hold up no drain with a running join if none of them takes departures", async () => {
    const site = await createPool(["member-join=add"]);
    site.script = () => ({ takes: 5_000 });
    await site.deliver([a]);
    await site.deliver(as("drained", a));
    expect(site.pool.readProgress().servers).toEqual([]);
  });
});

describe("a join after a failed departure", () => {
  test.for([
    { what: "name", next: { ...a, ip: b.ip } },
    { what: "address", next: { ...b, ip: a.ip } },
    { what: "name and address", next: a },
  ])("supersedes the one with the same $what, with a warning", async ({ next }) => {
    const site = await createPool(addAndRemove, [a]);
    site.fail(/remove/);
    expect(await site.deliver([], 0)).toEqual(["remove member-leave a"]);
    expect(await site.deliver([next], 60_000)).toEqual([`add member-join ${next.node}`]);
    expect(site.pool.readProgress()).toMatchObject({ isApplied: true, error: undefined });
    expect(site.log.lines.filter((line) => /^WARN a join supersedes/.test(line))).toHaveLength(1);
  });

  test("supersedes one that arrives in the same target", async () => {
    const site = await createPool(addAndRemove, [a]);
    site.fail(/remove/);
    const runs = await site.deliver([{ ...a, ip: b.ip }], 60_000);
    expect(runs).toEqual(["remove member-leave a", "add member-join a"]);
  });

  test("waits until the departure has been tried by itself", async () => {
    const site = await createPool(addAndRemove, [a, b]);
    site.fail(/remove.* a/);
    expect(await site.deliver([{ ...b, ip: c.ip }])).toEqual([
      "remove member-leave a b",
      "remove member-leave a",
      "remove member-leave b",
      "add member-join b",
    ]);
  });

  test("leaves the departure of another port at the same IP address to be retried", async () => {
    const site = await createPool(addAndRemove, [a]);
    site.fail(/remove/);
    expect(await site.deliver([{ ...b, ip: a.ip, port: 81 }], 1_000)).toEqual([
      "remove member-leave a",
      "add member-join b",
      "remove member-leave a",
    ]);
  });
});

describe("a failed join", () => {
  test("is undone before it is repeated, only for the member that causes the failure", async () => {
    const site = await createPool(addAndRemove, [a]);
    site.fail(/add.* c/);
    await site.deliver([a, b, c], 1_000);
    expect(site.pool.readProgress().servers.filter((it) => it.isJoinPending)).toMatchObject([
      { node: "c" },
    ]);
    site.fail();
    expect(await site.advance(60_000)).toEqual(["remove member-leave c", "add member-join c"]);
  });

  test("is repeated for every join script of the group once it has been undone", async () => {
    const site = await createPool([...addAndRemove, "member-join=reload"], [a]);
    site.fail(/add/);
    await site.deliver([a, b]);
    site.fail();
    expect(await site.advance(60_000)).toEqual([
      "remove member-leave b",
      "add member-join b",
      "reload member-join b",
    ]);
  });

  test("is not undone by a script that takes only failures", async () => {
    const site = await createPool(["member-join=notify", "member-failed=replace"], [a]);
    site.fail(/notify/);
    expect(await site.deliver([a, b], 1_000)).toEqual(Array(2).fill("notify member-join b"));
  });

  test("is never undone for a server from before a restart", async () => {
    const site = new VirtualHub(addAndRemove, { restored: [a, b] });
    site.fail(/add.* [ab]/);
    const runs = await site.deliver([a, b], 5_000);
    runs.push(...(await site.deliver([a, b, c], 600_000)));
    expect(runs.filter((run) => run.startsWith("remove"))).toEqual([]);
  });

  test.for([
    { when: "in the first target", earlier: [] },
    { when: "after an empty target", earlier: [[]] },
    { when: "after their health checks", earlier: [as("waiting", a, b)] },
  ])(
    "is not undone after a restart without saved state, for servers that are ready $when",
    async ({ earlier }) => {
      const site = new VirtualHub(addAndRemove, { restored: [] });
      site.hasRestarted = true;
      site.fail(/add/);
      for (const servers of earlier) await site.deliver(servers);
      const runs = await site.deliver([a, b], 5_000);
      runs.push(...(await site.deliver([a, b, c], 60_000)));
      expect(new Set(runs.filter((run) => run.startsWith("remove")))).toEqual(
        new Set(["remove member-leave c"]),
      );
    },
  );

  test("of a script that a reload has broken does not remove the servers of its predecessor", async () => {
    const site = await createPool(addAndRemove, [a, b]);
    site.fail(/typo/);
    site.setHandlers(addAndRemove.with(0, "member-join=typo"));
    const runs = await site.advance(600_000);
    expect(new Set(runs.map((run) => run.split(" ")[0]))).toEqual(new Set(["typo"]));
  });

  test("is undone for one server at a time while the script fails for all", async () => {
    const site = await createPool(addAndRemove);
    site.fail(/add/);
    const runs = await site.deliver([a, b, c], 60_000);
    expect(new Set(runs.filter((run) => run.startsWith("remove")))).toEqual(
      new Set(["a", "b", "c"].map((name) => `remove member-leave ${name}`)),
    );
  });
});

describe("a failed departure", () => {
  test("is retried although new changes never stop", async () => {
    const site = await createPool(["all"], [a, b]);
    let failures = 1;
    site.script = (line) => ({
      takes: 800,
      result: /leave/.test(line) && failures-- > 0 ? "failed" : "ok",
    });
    for (let load = 0; load < 10; load += 1)
      await site.deliver([{ ...b, tags: new Map([["load", `${load}`]]) }], 500);
    expect(site.pool.readProgress().servers.map(({ node }) => node)).toEqual(["b"]);
  });
});

describe("state handlers", () => {
  test("run again once a member that they may have seen as alive has failed", async () => {
    const site = await createPool(["state=render"], [a, b]);
    site.script = () => ({ rawMembersRead: Promise.resolve() });
    await site.deliver([...as("failed", a), b]);
    site.members[0] = createMember("a", { status: "failed" });
    site.pool.onMemberEvent([]);
    expect(await site.advance(5_000)).toEqual(["render state b"]);
  });

  test("do not start with an empty list, and run once for each new list that matches their filter", async () => {
    const site = new VirtualHub(["state:zone=x=render"], { restored: [] });
    const tags = new Map([["zone", "x"]]);
    expect(await site.deliver([])).toEqual([]);
    expect(await site.deliver([c])).toEqual([]);
    expect(await site.deliver([{ ...a, tags }, c])).toEqual(["render state a"]);
    expect(await site.deliver([a, { ...b, tags }])).toEqual(["render state b"]);
    expect(await site.deliver([])).toEqual(["render state"]);
  });

  test("apply the other changes if one member makes them fail", async () => {
    const site = await createPool(["state=render"], [a]);
    site.fail(/ b/);
    const runs = await site.deliver([b, c], 1_000);
    expect(runs).toContain("render state c");
    expect(site.pool.readProgress().servers).toMatchObject([
      { isJoinPending: true },
      { isJoinPending: false },
    ]);
    site.fail();
    expect(await site.advance(60_000)).toEqual(["render state b c"]);
  });

  test("never get an empty list at start-up because a member makes them fail", async () => {
    const site = new VirtualHub(["state=render"], { restored: [a] });
    site.fail(/ b/);
    expect(await site.deliver([b], 60_000)).not.toContain("render state");
  });

  test("follow the member list if the selector excludes their filter", async () => {
    const site = new VirtualHub(["state:role=db=databases", "state=all"], { restored: [] });
    site.members.push(createMember("d", { tags: { role: "db" } }));
    expect(await site.deliver([a])).toEqual(["all state a", "databases state d"]);
  });

  test("are reported once if the pool selects none of their members", async () => {
    const site = await createPool(["state:zone=x=render"]);
    site.members.push(createMember("d", { tags: { zone: "x", other: "1" } }));
    for (let count = 0; count < 2; count += 1) site.pool.onMemberEvent([]);
    expect(site.log.lines).toEqual([
      expect.stringMatching(/^WARN state handler gets none of its members.*"member":"d"/),
    ]);
  });

  test("are not reported if they have no filter or follow the member list", async () => {
    const site = await createPool(["state=all", "state:role=db=databases"]);
    site.members = [createMember("d", { tags: { role: "db" } })];
    site.pool.onMemberEvent([]);
    expect(site.log.lines).toEqual([]);
  });
});
