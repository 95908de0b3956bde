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

const countRuns = (runs, pattern) => runs.filter((run) => pattern.test(run)).length;

describe("without a pool", () => {
  test("logs and records each attempt, and restarts the group's other event after the last", async () => {
    const site = new VirtualHub(["retry:*=all"]);
    const origins = { x: [], y: [] };
    site.script = (_line, _script, { members }, origin) => {
      origins[members[0].name].push(origin);
      return { result: "failed" };
    };
    await site.send(change("join", "x"), change("update", "y"));
    await site.advance(243_000);
    expect(origins.x.map(({ again }) => again)).toEqual([...Array(9).fill(true), false]);
    expect(origins.y.at(-1)).toEqual({ attempt: 1, cause: "retry", again: true });
    expect(site.log.lines[0]).toBe('WARN handler failed; retrying {"script":"all","retryIn":"1s"}');
    expect(site.log.lines).toContain(
      'ERR handler failed after all retries; dropping event {"script":"all","event":"member-join"}',
    );
  });

  test("does not report giving up for a handler without retries", async () => {
    const site = new VirtualHub(["all"]);
    site.fail(/./);
    await site.send(userEvent("1"));
    expect(site.log.lines).toEqual([]);
  });

  test("retries neither a rerun nor a query that would start at its deadline", async () => {
    const site = new VirtualHub(["retry:*=all"]);
    site.fail(/./);
    void site.hub.rerun("all", 0, userEvent("1"));
    await site.send(query("q", { deadline: 1_000 }));
    expect(await site.advance(60_000)).toEqual([]);
  });

  test.for([
    { kind: "leave", attempts: 1 },
    { kind: "update", attempts: 10 },
  ])("gives a repeated $kind $attempts attempts", async ({ attempts, kind }) => {
    const site = createManualHub("retry:*=slow", "retry:*=reload");
    await site.send(change(kind, "x"));
    await site.finish("slow", "failed");
    await site.advance(10_000);
    await site.finish("reload");
    site.fail(/./);
    expect([...(await site.finish("slow")), ...(await site.advance(600_000))]).toHaveLength(
      attempts,
    );
  });

  test("does not terminate the retry of a run that timed out for a new change", async () => {
    const site = createManualHub("retry:*=all");
    await site.send(change("join", "x"));
    await site.finish("all", "timed out");
    await site.advance(1_000);
    expect(await site.send(change("leave", "y"))).toEqual([]);
  });
});

describe("in a pool", () => {
  const listStdin = (runs) => runs.map((run) => run.split(" ").slice(2).join(""));

  test("bisects until seven retries have failed, and then tries one change and all in turn", async () => {
    const site = await createPool(["member-join=add"]);
    site.fail(/./);
    const servers = [..."abcdefgh"].map((name) => poolServer(name));
    const search = listStdin(await site.deliver(servers, 0));
    expect(search.slice(0, 2)).toEqual(["abcdefgh", "abcd"]);
    expect(search).toHaveLength(8);

    site.log.lines.length = 0;
    const outage = listStdin(await site.advance(7_000));
    expect(outage.map(({ length }) => length)).toEqual([1, 8, 1, 8, 1, 8]);
    expect(new Set(outage).size).toBe(4);
    expect(site.log.lines).toHaveLength(3);
  });

  test("tries the newest change first during an outage", async () => {
    const site = await createPool(["member-join=add"]);
    site.fail(/./);
    await site.deliver(poolServers(16), 0);
    await site.deliver([...poolServers(16), a], 0);
    await site.deliver([...poolServers(16), a, b], 0);
    expect(listStdin(await site.advance(3_000)).filter(({ length }) => length === 1)).toEqual([
      "b",
      "a",
    ]);
  });

  test("tolerates only seven failed retries again after it has caught up", async () => {
    const site = await createPool(["member-join=add"]);
    site.fail(/./);
    await site.deliver([a], 0);
    site.fail(/web/);
    await site.advance(5_000);
    expect(await site.deliver([a, ...poolServers(64)], 0)).toHaveLength(8);
  });

  test("searches for up to 64 more failures after a successful retry", async () => {
    const site = await createPool(["member-join=add"]);
    site.fail(/web/);
    const runs = await site.deliver([a, ...poolServers(1)], 300);
    runs.push(...(await site.deliver([a, ...poolServers(64)], 0)));
    expect(runs.slice(runs.indexOf("add member-join a") + 1)).toHaveLength(65);
  });

  test("keeps the backoffs of a group's scripts apart, and logs each", async () => {
    const site = await createPool(["member-join=add", "member-update=retag"], [a]);
    site.fail(/./);
    await site.deliver([a, b], 500);
    await site.deliver([atVersion(2, a), b], 0);
    expect(site.log.lines).toHaveLength(2);
    expect(await site.advance(500)).toEqual(["add member-join b"]);
  });

  test("retries the halves of a batch before an older change that was backed off", async () => {
    const site = await createManualPool(["member-join=add"], []);
    await site.deliver([a]);
    await site.finish("add", "failed");
    await site.deliver([a, b, c], 5_000);
    site.fail();
    const runs = [...(await site.finish("add", "failed")), ...(await site.advance(1_000))];
    expect(listStdin(runs)).toEqual(["b", "c", "a"]);
  });

  test("announces no retry for a failed departure that a join supersedes", async () => {
    const site = await createPool(["all"], [a]);
    site.fail(/member-failed/);
    await site.deliver([{ ...b, ip: a.ip }]);
    expect(site.log.lines).toEqual([expect.stringContaining("a join supersedes")]);
  });

  test.for([
    { ending: "was terminated", runs: ["add member-join d"] },
    { ending: "has failed", runs: [] },
  ])(
    "after a timeout and a retry that $ending, a change during the next retry starts $runs",
    async ({ ending, runs }) => {
      const site = await createManualPool(["member-join=add"], [a]);
      await site.deliver([a, b]);
      await site.finish("add", "timed out");
      await site.advance(1_000);
      if (ending === "has failed") await site.finish("add", "failed");
      await site.deliver([a, b, c], 0);
      await site.finish("add");
      expect(await site.advance(2_000)).toEqual(["add member-join b"]);
      expect(await site.deliver([a, b, c, d])).toEqual(runs);
    },
  );

  test("does not terminate one half of a batch that timed out for the other", async () => {
    const site = await createManualPool(["member-join=add"], []);
    await site.deliver([a, b]);
    expect(await site.finish("add", "timed out")).toEqual(["add member-join a"]);
  });

  test("retries a change after a successful rerun, which may have had another list", async () => {
    const site = await createPool(["member-join=add"]);
    site.fail(/./);
    await site.deliver([a], 0);
    site.fail();
    void site.hub.rerun("add", 1, change("join", "a"));
    expect(await site.advance(300)).toEqual(["add member-join a", "add member-join a"]);
  });

  test("keeps the backoff of a change when the script gives up on a user event", async () => {
    const countJoins = async (...events) => {
      const site = await createPool(["retry:member-join,user=add"]);
      site.fail(/./);
      await site.send(...events);
      return countRuns(await site.deliver([a], 300_000), /join/);
    };
    expect(await countJoins(userEvent("1"))).toBe(await countJoins());
  });
});

test("does not record a queued event as a retry when the one before it is given up", async () => {
  const site = new VirtualHub(["retry:user=hook"]);
  const causes = [];
  site.script = (_line, _script, { name }, { cause }) => {
    if (name === "1") return { result: "failed" };
    causes.push(cause);
    return {};
  };
  await site.send(userEvent("1"), userEvent("2"));
  await site.advance(243_000);
  expect(causes).toEqual(["event"]);
});

test("retries a user event of a pool's script on the ordinary schedule", async () => {
  const site = await createPool(["retry:*=all"], [a]);
  site.fail(/./);
  await site.send(userEvent("1"));
  expect(await site.advance(242_999)).toHaveLength(8);
  expect(await site.advance(600_000)).toEqual(["all user 1"]);
});

test("a drain does not shorten the backoff of the member's join", async () => {
  const site = await createPool(["member-join=add"]);
  site.draining.add("a");
  site.fail(/./);
  await site.deliver([a], 7_000);
  expect(site.pool.readProgress().retryAt).toBe(site.now + 8_000);
});

test("does not terminate a retry for the join that its own undo has queued", async () => {
  const site = await createPool(
    ["member-join=add", "member-join=reload", "member-leave=remove"],
    [a],
  );
  site.script = (_line, script) => (script === "add" ? { result: "timed out", takes: 60_000 } : {});
  await site.deliver([a, b], 60_000);
  expect(await site.advance(30_000)).toEqual(["remove member-leave b", "add member-join b"]);
});
