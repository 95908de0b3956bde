import { describe, expect, test } from "vitest";
import { change, memberEvent } from "../../../../support/handlers/handler-events.js";
import { createPool, poolServer, VirtualHub } from "../../../../support/handlers/virtual-hub.js";
import { createMember } from "../../../../support/members.js";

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

test.for([
  { handlers: ["slow", "member-join=up", "member-leave,member-failed=down"], count: 2 },
  { handlers: ["slow", "member-leave,member-failed=down", "member-join=up"], count: 2 },
  { handlers: ["member-join=up", "slow", "member-leave,member-failed=down"], count: 2 },
  { handlers: ["slow", "log", "member-leave,member-failed=down"], count: 1 },
  { handlers: ["slow", "member-join,member-leave=up", "member-failed=down"], count: 1 },
])("down gets a failure $count times with $handlers", async ({ count, handlers }) => {
  const site = createWithSlowHandler(...handlers);
  await site.send(change("failed", "x"));
  const runs = await site.advance(60_000);
  expect(runs.filter((run) => run === "down member-failed x")).toHaveLength(count);
});

test.for([
  { others: ["member-join=lb up", "member-leave=lb down"], count: 2 },
  { others: ["member-join=add", "member-leave=remove"], count: 1 },
  { others: ["member-join=lb up"], count: 1 },
  { others: ["member-join,member-leave=lb update"], count: 1 },
  { others: ["member-join=lb up", "member-leave,member-failed=lb down"], count: 1 },
])("a command for failures alone runs $count times beside $others", async ({ count, others }) => {
  const site = createWithSlowHandler("slow", ...others, "member-failed=lb failed");
  await site.send(change("failed", "x"));
  const runs = await site.advance(60_000);
  expect(runs.filter((run) => run === "lb failed member-failed x")).toHaveLength(count);
});

test("a script for failures is not repeated in place of the join that it has taken along", async () => {
  const site = createWithSlowHandler("slow", "member-join=add", "member-failed=remove");
  site.members = change("join", "a").members;
  await site.send(change("join", "a"), change("failed", "x"));
  expect(await site.advance(60_000)).toEqual([
    "add member-join a",
    "remove member-failed x",
    "slow member-failed x",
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

  test("is neither retried nor reported if the server returns during the run", async () => {
    const site = await failRepeat();
    site.script = (line) => (line === repeat ? { result: "failed", takes: 500 } : {});
    expect(await site.advance(1_000)).toEqual([repeat]);
    expect(await site.deliver([a, b], 500)).toEqual([
      "write member-join a",
      "reload member-join a",
    ]);
    expect(site.pool.readProgress()).toMatchObject({ isApplied: true, failedRepeats: [] });
  });

  test("is not postponed by the failure of another departure", async () => {
    const site = await failRepeat();
    expect(await site.deliver([], 999)).toContain("reload member-leave b");
    expect(await site.advance(1)).toEqual([repeat]);
  });
});

test("a merged departure is not repeated if another member has taken its address", async () => {
  const site = createWithSlowHandler("member-leave=slow", "reload");
  const moved = createMember("x1", { ip: "10.0.1.1" });
  await site.send(
    change("leave", "x1"),
    change("join", "x2"),
    memberEvent("member-join", moved),
    memberEvent("member-leave", moved),
  );
  expect(await site.advance(60_000)).toEqual(["reload member-leave x1", "reload member-join x2"]);
});

test("a departure is not repeated in place of a join whose server has left too", async () => {
  const site = await createPool(["member-join=add", "reload"], [poolServer("a")]);
  site.script = (_line, script) => ({ takes: script === "add" ? 5_000 : 0 });
  await site.deliver([poolServer("b")]);
  expect(await site.deliver([], 60_000)).toEqual(["reload member-leave b"]);
});

describe.for(["slow member-leave a", "slow member-join a"])(
  "if a departure has taken a join along during %s, and its server returns",
  (slowRun) => {
    /** Restarts `a` and then `b`, and returns the runs that end after the return of `b`, in that order. */
    async function restartBoth() {
      const [a, b] = [poolServer("a"), poolServer("b")];
      const site = await createPool(["slow", "next"], [a, b]);
      const ended = [];
      site.script = (line) => ({
        takes: line === slowRun ? 9_000 : 0,
        onExit: () => ended.push(line),
      });
      await site.deliver([b], 2_500);
      await site.deliver([a, b], 2_000);
      expect(await site.deliver([a], 2_500)).toEqual(["next member-join a", "next member-leave b"]);
      ended.length = 0;
      await site.deliver([a, b], 60_000);
      return ended;
    }

    test("the departure is not repeated", async () => {
      expect(await restartBoth()).not.toContain("next member-leave b");
    });

    test("the next handler still runs after the slow one's last run", async () => {
      expect((await restartBoth()).slice(-2)).toEqual(["slow member-join a", "next member-join b"]);
    });
  },
);

describe("after a pool's replacement has passed the writer", () => {
  const [a, b, c] = [poolServer("a"), poolServer("b"), poolServer("c")];

  /**
   * Returns when `reload` has had the join of `a` and the departure of `b`. The writer has started
   * neither, because it is still removing `a`.
   */
  async function passWriter() {
    const site = await createPool(["write", "reload"], [a, b]);
    site.script = (_line, script) => ({ takes: script === "write" ? Number.POSITIVE_INFINITY : 0 });
    await site.deliver([b], 2_500);
    await site.deliver([a, b], 0);
    expect(await site.deliver([a])).toEqual(["reload member-join a", "reload member-leave b"]);
    return site;
  }

  test.for(["ok", "failed"])(
    "another join waits until the writer's attempt has ended as %s",
    async (result) => {
      const site = await passWriter();
      expect(await site.deliver([a, b])).toEqual([]);
      await site.finish("write");
      expect(await site.advance(5_000)).toEqual(["write member-join a"]);
      expect(await site.finish("write", result)).toEqual(["reload member-join b"]);
    },
  );

  test("another join waits up to 10 s for a run of the writer", async () => {
    const site = await passWriter();
    expect(await site.deliver([a, b], 9_999)).toEqual([]);
    expect(await site.advance(1)).toEqual(["reload member-join b"]);
    expect(site.log.lines.at(-1)).toMatch(/handler is slow.*10s/);
  });

  test("another join does not wait in a script that is listed before the passed one", async () => {
    const handlers = ["member-join=add", "member-leave=remove", "slow", "member-join=notify"];
    const site = await createPool(handlers, [a]);
    site.script = (_line, script) => ({ takes: script === "slow" ? 8_000 : 0 });
    expect(await site.deliver([b])).toContain("notify member-join b");
    expect(await site.deliver([b, c])).toEqual(["add member-join c"]);
  });

  test("another join does not wait once the replacement has left", async () => {
    const site = await createPool(["slow", "next"], [a]);
    site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
    await site.deliver([a, b], 0);
    expect(await site.deliver([b], 3_000)).toEqual(["next member-join b", "next member-leave a"]);
    expect(await site.deliver([])).toEqual(["next member-leave b"]);
    expect(await site.deliver([a], 0)).toEqual(["next member-join a"]);
  });

  test("a later departure is repeated after the writer's join", async () => {
    const site = await createPool(["member-join=add", "reload"], [a]);
    site.script = (_line, script) => ({ takes: script === "add" ? 8_000 : 0 });
    await site.deliver([b]);
    // The return cancels the repeat of the first departure, and the writer gets neither change.
    expect(await site.deliver([a, b])).toEqual([]);
    expect(await site.deliver([b])).toEqual(["reload member-leave a"]);
    expect(await site.advance(60_000)).toEqual(["reload member-leave a"]);
  });

  test("a later departure is not repeated for a handler that has passed nothing", async () => {
    const site = await createPool(["first", "member-join=add", "reload"], [a]);
    site.script = (_line, script) => ({ takes: script === "add" ? 8_000 : 0 });
    expect(await site.deliver([b])).toContain("reload member-join b");
    await site.deliver([a, b]);
    await site.deliver([b]);
    expect(await site.advance(60_000)).toEqual(["reload member-leave a"]);
  });

  test("the undo of a failed join is not repeated, because its server is in rotation", async () => {
    const site = await createPool(["member-join=slow", "next"], [a]);
    const failures = new Set(["next member-join c"]);
    site.script = (line) => ({
      takes: line === "slow member-join b" ? 30_000 : 0,
      result: failures.delete(line) ? "failed" : "ok",
    });
    await site.deliver([b]);
    expect(await site.deliver([b, c], 20_000)).toContain("next member-leave c");
    expect(await site.advance(60_000)).toEqual(["next member-leave a", "slow member-join c"]);
  });

  test("a script that only takes failures still runs once", async () => {
    const handlers = ["slow", "member-join=add", "member-failed=replace"];
    const site = await createPool(handlers, [a]);
    site.script = (line) => ({ takes: line === "slow member-join b" ? 8_000 : 0 });
    await site.deliver([a, b], 0);
    site.members = [createMember("a", { status: "failed" }), createMember("b")];
    const runs = await site.deliver([b], 60_000);
    expect(runs.filter((run) => !run.startsWith("slow"))).toEqual([
      "add member-join b",
      "replace member-failed a",
    ]);
  });

  test("a departure is not repeated for a join that has only waited too long", async () => {
    const site = await createPool(["member-join=slow", "next"], [a, b]);
    site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
    expect(await site.deliver([a, b, c], 11_000)).toContain("next member-join c");
    expect(await site.deliver([b, c], 60_000)).toEqual(["next member-leave a"]);
  });
});

test("without a pool, only the departure that has taken a join along is repeated", async () => {
  const site = createWithSlowHandler("member-join=slow", "next");
  site.members = change("join", "a").members;
  expect(await site.send(change("join", "a"), change("leave", "x"))).toEqual([
    "slow member-join a",
    "next member-join a",
    "next member-leave x",
  ]);
  expect(await site.send(change("leave", "y"))).toEqual(["next member-leave y"]);
  expect(await site.advance(60_000)).toEqual(["next member-leave x"]);
});

/**
 * Lets `keep` overtake `slow` with an update to version 1, reloads the handlers, and sends events with
 * version 2. Returns the versions that `keep` gets after the run of `slow`.
 */
async function listRepeatedVersions(handlers, reloaded, ...kinds) {
  const event = (kind, version) =>
    memberEvent(`member-${kind}`, createMember("x", { tags: { version } }));
  const site = new VirtualHub(handlers);
  const versions = [];
  site.script = (_line, script, { members }) => {
    if (script === "keep") versions.push(members[0].tags.get("version"));
    return { takes: script === "slow" ? 40_000 : 0 };
  };
  await site.send(event("update", "1"));
  await site.advance(12_000);
  site.setHandlers(reloaded);
  await site.send(...kinds.map((kind) => event(kind, "2")));
  await site.advance(20_000);
  expect(versions.splice(0)).toEqual(["1", "2"]);
  await site.advance(60_000);
  return [...new Set(versions)];
}

describe.for([
  { reload: "removes", handlers: ["keep"] },
  { reload: "edits", handlers: ["edited", "keep"] },
])("if a reload $reload a slow handler that was overtaken", ({ handlers }) => {
  /** Returns the runs of `keep` after the reload. */
  async function reloadBetween(first, ...later) {
    const site = createWithSlowHandler("slow", "keep");
    await site.send(first);
    expect(await site.advance(12_000)).toEqual([`keep ${first.kind} x1`]);
    site.setHandlers(handlers);
    const runs = [...(await site.send(...later)), ...(await site.advance(60_000))];
    return runs.filter((run) => run.startsWith("keep"));
  }

  test.for(["leave", "update"])("the %s is still repeated after its run", async (kind) => {
    expect(await reloadBetween(change(kind, "x1"))).toEqual([`keep member-${kind} x1`]);
  });

  test.for([
    { first: "leave", kind: "join", name: "x1" },
    { first: "leave", kind: "join", name: "x2" },
    { first: "update", kind: "leave", name: "x1" },
  ])("the $first is not repeated after the $kind of $name", async ({ first, kind, name }) => {
    const runs = await reloadBetween(change(first, "x1"), change(kind, name));
    // The newer change can overtake the edited handler too, and is then repeated itself.
    expect([...new Set(runs)]).toEqual([`keep member-${kind} ${name}`]);
  });

  test("an update is repeated with the newest tags", async () => {
    expect(await listRepeatedVersions(["slow", "keep"], handlers, "update")).toEqual(["2"]);
  });
});

describe("the last run of a removed handler that was overtaken", () => {
  test("does not delay a join for the remaining handlers", async () => {
    const site = createWithSlowHandler("slow", "first", "second");
    await site.send(change("leave", "x"));
    await site.advance(3_000);
    site.setHandlers(["first", "second"]);
    expect(await site.send(change("join", "x"))).toEqual([
      "first member-join x",
      "second member-join x",
    ]);
  });

  test("has its update repeated with the tags of a later join", async () => {
    const keep = "member-join,member-update=keep";
    expect(await listRepeatedVersions(["slow", keep], [keep], "leave", "join")).toEqual(["2"]);
  });

  test("does not keep a pool's departure pending", async () => {
    const [a, b] = [poolServer("a"), poolServer("b")];
    const site = await createPool(["slow", "keep"], [a, b]);
    site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
    expect(await site.deliver([b], 5_000)).toContain("keep member-leave a");
    expect(site.pool.readProgress().isApplied).toBe(false);
    site.setHandlers(["keep"]);
    await site.advance(1_000);
    expect(site.pool.readProgress().isApplied).toBe(true);
  });
});
