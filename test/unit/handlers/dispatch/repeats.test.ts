import { describe, expect, test } from "vitest";
import { change, memberEvent } from "../../../support/handlers/handler-events.ts";
import {
  createManualHub,
  createPool,
  poolServer,
  VirtualHub,
} from "../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../support/members.ts";

const [a, b, c] = [poolServer("a"), poolServer("b"), poolServer("c")];

const write = "retry:*=write";

/** Creates a hub in which each first attempt of `write` fails, and its retry takes 20 s. */
function createWithFailingWriter(...handlers) {
  const site = new VirtualHub(handlers);
  site.script = (_line, script, _event, { attempt }) => {
    if (script !== "write") return {};
    return attempt === 1 ? { result: "failed" } : { takes: 20_000 };
  };
  return site;
}

/** Sends events, and returns the runs of one script during the next two minutes. */
async function listRuns(site, script, ...events): Promise<string[]> {
  const runs = [...(await site.send(...events)), ...(await site.advance(120_000))];
  return runs.filter((run) => run.startsWith(`${script} member-`));
}

test.for([
  { filter: "member-failed", kind: "failed", count: 1 },
  { filter: "member-update", kind: "update", count: 1 },
  { filter: "member-join,member-failed", kind: "failed", count: 2 },
  { filter: "*", kind: "update", count: 2 },
])("a script for $filter that passes with $kind runs $count times", async (example) => {
  const { count, filter, kind } = example;
  const site = createWithFailingWriter(write, `${filter}=next`);
  const runs = await listRuns(site, "next", change(kind, "x"));
  expect(runs).toEqual(Array(count).fill(`next member-${kind} x`));
});

test.for([
  { handlers: [write, "member-join=up", "member-leave,member-failed=down"], count: 2 },
  { handlers: [write, "member-leave,member-failed=down", "member-join=up"], count: 2 },
  { handlers: ["member-join=up", write, "member-leave,member-failed=down"], count: 2 },
  { handlers: [write, "log", "member-leave,member-failed=down"], count: 1 },
  { handlers: [write, "member-join,member-leave=up", "member-failed=down"], count: 1 },
])("down gets a failure $count times with $handlers", async ({ count, handlers }) => {
  const site = createWithFailingWriter(...handlers);
  expect(await listRuns(site, "down", change("failed", "x"))).toHaveLength(count);
});

test.for([
  { others: ["member-join=lb up", "member-leave=lb down"], command: "lb failed" },
  { others: ["member-join=$HOOKS/add", "member-leave=$HOOKS/remove"], command: "$HOOKS/replace" },
  { others: ["member-join=bash add", "member-leave=bash remove"], command: "bash replace" },
  { others: ["member-join=add", "member-leave=remove"], command: "lb failed" },
  { others: ["member-join=lb up"], command: "lb failed" },
  { others: ["member-join,member-leave=lb update"], command: "lb failed" },
  { others: ["member-join=lb up", "member-leave,member-failed=lb down"], command: "lb failed" },
])("member-failed=$command runs once beside $others", async ({ command, others }) => {
  const site = createWithFailingWriter(write, ...others, `member-failed=${command}`);
  expect(await listRuns(site, command, change("failed", "x"))).toHaveLength(1);
});

test("nothing is repeated after a handler that is only slow, or whose failure is not retried", async () => {
  const site = new VirtualHub(["write", "reload"]);
  site.script = (_line, script) => (script === "write" ? { takes: 50_000, result: "failed" } : {});
  expect(await listRuns(site, "reload", change("leave", "x"))).toEqual(["reload member-leave x"]);
});

test("a departure is not repeated after the writer's newer departure of the member", async () => {
  const site = new VirtualHub(["write", "member-join,member-leave=reload"]);
  const runs = await listRuns(site, "reload", change("leave", "x"), change("reap", "x"));
  expect(runs).toEqual(["reload member-leave x"]);
});

test("a repeated departure has the tags with which the script has got it", async () => {
  const site = createWithFailingWriter(write, "reload");
  const event = (kind, version) => memberEvent(kind, createMember("x", { tags: { version } }));
  await site.send(event("member-leave", "1"));
  await site.send(event("member-join", "2"), event("member-leave", "2"));
  await site.advance(5_000);
  const versions = [];
  site.script = (_line, _script, { members }) => void versions.push(members[0].tags.get("version"));
  expect(await listRuns(site, "reload")).toEqual(["reload member-leave x"]);
  expect(versions).toEqual(["2"]);
});

test.for(["update", "join"])("the %s of a member that has left is not repeated", async (kind) => {
  const site = createWithFailingWriter(`retry:member-${kind}=write`, "keep");
  const { script } = site;
  site.script = (...args) => ({ ...script(...args), ignoresInput: true });
  expect(await site.send(change(kind, "x", "y"))).toContain(`keep member-${kind} x y`);
  expect(await listRuns(site, "keep", change("leave", "x"))).toEqual([
    "keep member-leave x",
    `keep member-${kind} y`,
  ]);
});

describe("a pool's join that has passed the writer", () => {
  const join = "later member-join b";

  /** Lets `b` join while `write` fails once, and returns the runs of the later script. */
  async function listLaterRuns(outcomes, later = "later"): Promise<string[]> {
    const site = await createPool(["write", later], [a]);
    const failures = new Set(["write member-join b"]);
    site.script = (line, script) =>
      script === "write" ? { result: failures.delete(line) ? "failed" : "ok" } : outcomes.shift();
    return (await site.deliver([a, b], 60_000)).filter((line) => line.startsWith("later"));
  }

  test.for([0, 8_000])("is repeated if a run of %i ms ignores its input", async (takes) => {
    expect(await listLaterRuns([{ takes, ignoresInput: true }])).toEqual([join, join]);
  });

  test.for([0, 8_000])("is not repeated if a run of %i ms reads its input", async (takes) => {
    expect(await listLaterRuns([{ takes }])).toEqual([join]);
  });

  test("is not repeated for a script that only takes joins", async () => {
    expect(await listLaterRuns([{ ignoresInput: true }], "member-join=later")).toEqual([join]);
  });

  test("is only retried if the script fails before it reads its input", async () => {
    const runs = await listLaterRuns([{ takes: 8_000, ignoresInput: true, result: "failed" }]);
    expect(runs).toEqual([join, "later member-leave b", join]);
  });

  test("is retried without an undo if its repeat fails", async () => {
    const runs = await listLaterRuns([{ ignoresInput: true }, { result: "failed" }]);
    expect(runs).toEqual([join, join, join]);
  });

  test("is repeated when a slow writer has finished, and is pending until then", async () => {
    const site = await createPool(["write", "later"], [a]);
    site.script = (_line, script) =>
      script === "write" ? { takes: 12_000 } : { takes: 500, ignoresInput: true };
    expect(await site.deliver([a, b], 11_999)).toEqual(["write member-join b", join]);
    expect(await site.advance(1)).toEqual([join]);
    expect(site.pool.readProgress().isApplied).toBe(false);
    expect(await site.advance(60_000)).toEqual([]);
    expect(site.pool.readProgress().isApplied).toBe(true);
  });

  test("does not cause the repeat of another server's departure", async () => {
    const site = await createPool(["member-join=slow", "next"], [a, b]);
    site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
    expect(await site.deliver([a, b, c], 11_000)).toContain("next member-join c");
    expect(await site.deliver([b, c], 60_000)).toEqual(["next member-leave a"]);
  });
});

test("a pool's script that only takes failures runs once behind a slow handler", async () => {
  const site = await createPool(["slow", "member-join=add", "member-failed=replace"], [a]);
  site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
  site.members = [createMember("a", { status: "failed" }), createMember("b")];
  const runs = await site.deliver([b], 120_000);
  expect(runs.filter((run) => !run.startsWith("slow"))).toEqual([
    "add member-join b",
    "replace member-failed a",
  ]);
});

test("a pool's leave script gets the repeat of a failure as a leave", async () => {
  const site = await createPool(["slow", "member-join,member-leave=reload"], [a, b]);
  site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
  site.members = [createMember("a", { status: "failed" }), createMember("b")];
  expect(await site.deliver([b], 60_000)).toEqual([
    "slow member-failed a",
    "reload member-leave a",
    "reload member-leave a",
  ]);
});

describe("a pool's repeat that fails", () => {
  const repeat = "reload member-leave a";

  /** Removes `a`, and returns when the repeat has failed for the first time. */
  async function failRepeat() {
    const site = await createPool(["write", "reload"], [a, b]);
    site.script = (_line, script) => ({ takes: script === "write" ? 12_000 : 0 });
    await site.deliver([b], 11_999);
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

describe("a merged departure whose address another member has taken", () => {
  /** Returns the runs of `reload` after the writer has started its retry. */
  async function listRepeats(...later) {
    const site = createWithFailingWriter("retry:member-leave=write", "reload");
    const moved = createMember("x1", { ip: "10.0.1.1" });
    await site.send(change("leave", "x1"));
    await site.send(change("join", "x2"), memberEvent("member-join", moved));
    await site.send(memberEvent("member-leave", moved));
    expect(await site.advance(5_000)).toContain("write member-leave x1");
    await site.send(...later);
    return await listRuns(site, "reload");
  }

  test("is not repeated", async () => {
    expect(await listRepeats()).toEqual([]);
  });

  test("is repeated once that member is gone too", async () => {
    expect(await listRepeats(change("failed", "x2"))).toEqual([
      "reload member-leave x1",
      "reload member-failed x2",
    ]);
  });
});

/**
 * Lets `keep` pass `write` with an update to version 1, reloads the handlers, and sends events with
 * version 2. Returns the versions that `keep` gets after the reload.
 */
async function listLaterVersions(handlers, reloaded, ...kinds) {
  const event = (kind, version) =>
    memberEvent(`member-${kind}`, createMember("x", { tags: { version } }));
  const site = createWithFailingWriter(...handlers);
  await site.send(event("update", "1"));
  await site.advance(12_000);
  site.setHandlers(reloaded);
  const versions = [];
  site.script = (_line, script, { members }) => {
    if (script === "keep") versions.push(members[0].tags.get("version"));
  };
  await listRuns(site, "keep", ...kinds.map((kind) => event(kind, "2")));
  return [...new Set(versions)];
}

describe.for([
  { reload: "removes", handlers: ["keep"] },
  { reload: "edits", handlers: ["retry:*=edited", "keep"] },
])("if a reload $reload a running writer", ({ handlers }) => {
  /** Returns the runs of `keep`, which has passed the writer, after the reload. */
  async function reloadBetween(first, ...later) {
    const site = createWithFailingWriter(write, "keep");
    expect(await site.send(first)).toContain(`keep ${first.kind} x1`);
    await site.advance(12_000);
    site.setHandlers(handlers);
    return await listRuns(site, "keep", ...later);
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
    expect(runs).toEqual([`keep member-${kind} ${name}`]);
  });

  test("an update is repeated with the newest tags", async () => {
    expect(await listLaterVersions([write, "keep"], handlers, "update")).toEqual(["2"]);
  });

  test("a later handler still waits for its first attempt", async () => {
    const site = createManualHub(write, "keep");
    await site.send(change("leave", "x"));
    site.setHandlers(handlers);
    expect(await site.advance(60_000)).toEqual([]);
    expect(await site.finish("write")).toEqual(["keep member-leave x"]);
  });
});

test("a script gets its repeat although a reload has changed its filters", async () => {
  const site = createWithFailingWriter(write, "keep");
  await site.send(change("leave", "x"));
  site.setHandlers([write, "member-join,member-leave=keep"]);
  expect(await listRuns(site, "keep")).toEqual(["keep member-leave x"]);
});

describe("the last run of a removed handler that was passed", () => {
  test("holds up a join, and then causes no repeat that would remove the member", async () => {
    const site = createWithFailingWriter(write, "first", "second");
    await site.send(change("leave", "x"));
    await site.advance(3_000);
    site.setHandlers(["first", "second"]);
    expect(await site.send(change("join", "x"))).toEqual([]);
    expect(await site.advance(120_000)).toEqual(["first member-join x", "second member-join x"]);
  });

  test("does not bring back its update's tags after a later join", async () => {
    const keep = "member-join,member-update=keep";
    expect(await listLaterVersions([write, keep], [keep], "leave", "join")).toEqual(["2"]);
  });

  test("keeps a pool's departure pending until its repeat has run", async () => {
    const site = await createPool(["slow", "keep"], [a, b]);
    site.script = (_line, script) => ({ takes: script === "slow" ? 20_000 : 0 });
    expect(await site.deliver([b], 11_000)).toContain("keep member-leave a");
    site.setHandlers(["keep"]);
    await site.advance(8_999);
    expect(site.pool.readProgress().isApplied).toBe(false);
    expect(await site.advance(1)).toEqual(["keep member-leave a"]);
    expect(site.pool.readProgress().isApplied).toBe(true);
  });
});
