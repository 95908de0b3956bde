import { describe, expect, test } from "vitest";
import {
  groupHandlersByWorker,
  HandlerWorker,
} from "../../../src/handlers/dispatch/handler-lane.js";
import { formatFilter, parseHandlerSpec } from "../../../src/handlers/dispatch/handler-spec.js";
import { Semaphore } from "../../../src/handlers/dispatch/lane-context.js";
import type { CompletedRun } from "../../../src/handlers/dispatch/script-runner.js";
import type { SerfEvent } from "../../../src/serf/events.js";
import { keptLog, member, memberEvent, query, userEvent } from "../handler-events.js";

const specs = (...texts: string[]) => texts.flatMap(parseHandlerSpec);

describe("groupHandlersByWorker", () => {
  test.for([
    {
      what: "scripts that hear all have their own",
      texts: ["a", "*=b", "member-join,member-leave,member-failed=c"],
      lanes: [["*=a"], ["*=b"], ["member-join=c", "member-leave=c", "member-failed=c"]],
    },
    {
      what: "scripts that hear a part of a member's life share one",
      texts: ["member-join=add", "all", "member-leave,member-failed=remove"],
      lanes: [["member-join=add", "member-leave=remove", "member-failed=remove"], ["*=all"]],
    },
    {
      what: "user events and queries have one per script",
      texts: ["user:x=a", "query=b", "user:y=a"],
      lanes: [["user:x=a", "user:y=a"], ["query=b"]],
    },
    {
      what: "one script is never in two",
      texts: ["member-join=x", "member-leave=x", "user=x", "member-failed=x"],
      lanes: [["member-join=x", "member-leave=x", "user=x", "member-failed=x"]],
    },
  ])("groups handlers: $what", ({ texts, lanes }) => {
    expect(
      groupHandlersByWorker(specs(...texts)).map((lane) =>
        lane.map(({ filter, script }) => `${formatFilter(filter)}=${script}`),
      ),
    ).toEqual(lanes);
  });
});

/**
 * Creates a worker context with a fake runner whose scripts finish when the test calls `finish`.
 */
function workshop({ slots = 16 } = {}) {
  const log = keptLog();
  const clock = { now: 0 };
  const started: string[] = [];
  const running = new Map<string, (isOk?: boolean) => void>();
  const rests = new Set<{ readonly until: number; readonly run: () => void }>();
  const givenUp: string[] = [];
  const runner = {
    run: (script: string, event: SerfEvent) => {
      expect(running.has(script), `${script} overlaps itself`).toBe(false);
      const about = "members" in event ? event.members.map(({ name }) => name).join() : event.name;
      started.push(`${script} ${event.kind} ${about}`);
      return new Promise<CompletedRun>((resolve) => {
        running.set(script, (isOk = true) => resolve({ id: started.length, isOk }));
      });
    },
    giveUp: (script: string) => givenUp.push(script),
  };
  const parts = {
    runner,
    log,
    now: () => clock.now,
    semaphore: new Semaphore(slots),
    schedule: (delay: number, run: () => void) => {
      const rest = { until: clock.now + delay, run };
      rests.add(rest);
      return () => rests.delete(rest);
    },
  };
  /** Finishes a running script and lets the next run start. */
  const end = async (script: string, isOk = true): Promise<void> => {
    const run = running.get(script);
    running.delete(script);
    run?.(isOk);
    await settled();
  };
  const pass = async (time: number): Promise<void> => {
    clock.now += time;
    for (const rest of [...rests]) {
      if (rest.until > clock.now) continue;
      rests.delete(rest);
      rest.run();
    }
    await settled();
  };
  return { log, clock, started, givenUp, parts, end, pass };
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

const joins = (...names: string[]) =>
  memberEvent("member-join", ...names.map((name) => member(name)));

test("runs a worker's handlers sequentially in configuration order", async () => {
  const { started, parts, end } = workshop();
  const lane = new HandlerWorker(specs("*=a", "user=b", "*,user=c"), parts);
  lane.enqueue(userEvent("one"));
  lane.enqueue(joins("x"));
  await settled();
  expect(started).toEqual(["a user one"]);
  await end("a");
  expect(started.slice(1)).toEqual(["b user one"]);
  await end("b");
  await end("c");
  expect(started.slice(2)).toEqual(["c user one", "c user one"]);
  await end("c");
  await end("a");
  await end("c");
  expect(started.slice(4)).toEqual(["a member-join x", "c member-join x"]);
  expect(lane.busy).toBe(false);
});

test("processes an event that arrives just as the worker becomes idle", async () => {
  const { started, parts, end } = workshop();
  const lane = new HandlerWorker(specs("a"), parts);
  for (let round = 0; round < 3; round += 1) {
    lane.enqueue(userEvent("now"));
    await Promise.resolve();
    await settled();
    await end("a");
  }
  expect(started).toHaveLength(3);
});

test("starts workers in FIFO order up to the concurrency limit", async () => {
  const { started, parts, end } = workshop({ slots: 2 });
  const lanes = ["a", "b", "c", "d"].map((script) => new HandlerWorker(specs(script), parts));
  for (const lane of lanes) lane.enqueue(userEvent("x"));
  await settled();
  expect(started).toEqual(["a user x", "b user x"]);
  await end("b");
  expect(started).toEqual(["a user x", "b user x", "c user x"]);
  await end("a");
  expect(started.at(-1)).toBe("d user x");
});

test("skips a query whose deadline passes while it is queued", async () => {
  const { clock, started, parts, end } = workshop();
  const lane = new HandlerWorker(specs("query=a", "query=b"), parts);
  lane.enqueue(query("load", { deadline: 100 }));
  await settled();
  clock.now = 100;
  await end("a");
  expect(started).toEqual(["a query load"]);
  expect(lane.counts.expired).toBe(1);
});

test("rate-limits warnings about dropped events", async () => {
  const { log, clock, parts, end } = workshop();
  const lane = new HandlerWorker(specs("slow"), parts);
  lane.enqueue(userEvent("first"));
  await settled();
  for (let count = 0; count < 4_096 + 10; count += 1) lane.enqueue(userEvent("x"));
  expect(log.lines).toHaveLength(1);
  expect(log.lines[0]).toMatch(/^WARN handler is behind.*"slow".*"dropped":1,/);
  clock.now = 10_000;
  lane.enqueue(userEvent("x"));
  expect(log.lines).toHaveLength(2);
  expect(log.lines[1]).toContain('"dropped":10,');
  lane.enqueue(userEvent("x"));
  for (let count = 0; count <= 4_096; count += 1) await end("slow");
  expect(lane.busy).toBe(false);
  expect(log.lines).toHaveLength(3);
  expect(log.lines[2]).toContain('"dropped":1,');
});

test("waits for a retired worker with the same script to drain its queue", async () => {
  const { started, parts, end } = workshop();
  const old = new HandlerWorker(specs("a", "b"), parts);
  old.enqueue(userEvent("one"));
  old.enqueue(userEvent("two"));
  await settled();
  old.retire(new Set(["a"]));
  const lane = new HandlerWorker(specs("a"), parts, [old]);
  lane.enqueue(userEvent("three"));
  await settled();
  expect(started).toEqual(["a user one"]);
  await end("a");
  await end("b");
  await end("a");
  await end("a");
  expect(started).toEqual(["a user one", "b user one", "a user two", "a user three"]);
  expect([old.busy, lane.busy]).toEqual([false, false]);
});

describe("handler retries", () => {
  test("retries with exponential backoff and gives up after ten attempts", async () => {
    const { started, givenUp, parts, end, pass } = workshop();
    const lane = new HandlerWorker(specs("retry:member-join=a", "user=b"), parts);
    lane.enqueue(joins("x"));
    lane.enqueue(userEvent("later"));
    await settled();
    for (const rest of [1, 2, 4, 8, 16, 32, 60, 60, 60]) {
      await end("a", false);
      const before = started.length;
      await pass(rest * 1_000 - 1);
      expect(started).toHaveLength(before);
      await pass(1);
      expect(started.slice(before)).toEqual(["a member-join x"]);
    }
    expect(givenUp).toEqual([]);
    await end("a", false);
    expect(givenUp).toEqual(["a"]);
    expect(started.slice(10)).toEqual(["b user later"]);
  });

  test("omits members with a newer queued event from a retry", async () => {
    const { started, parts, end, pass } = workshop();
    const lane = new HandlerWorker(specs("retry:member-join,member-leave,member-failed=a"), parts);
    lane.enqueue(joins("x", "y"));
    await settled();
    await end("a", false);
    lane.enqueue(memberEvent("member-failed", member("x", { status: "failed" })));
    await pass(1_000);
    expect(started.slice(1)).toEqual(["a member-join y"]);
    await end("a");
    expect(started.slice(2)).toEqual(["a member-failed x"]);
  });

  test("skips a retry when all its members have been superseded", async () => {
    const { started, givenUp, parts, end, pass } = workshop();
    const lane = new HandlerWorker(specs("retry:*=a"), parts);
    lane.enqueue(joins("x"));
    await settled();
    await end("a", false);
    lane.enqueue(memberEvent("member-leave", member("x", { status: "left" })));
    await pass(1_000);
    expect(started.slice(1)).toEqual(["a member-leave x"]);
    expect(givenUp).toEqual([]);
  });

  test("retries a query only until its deadline", async () => {
    const { started, givenUp, parts, end, pass } = workshop();
    const lane = new HandlerWorker(specs("retry:query=a"), parts);
    lane.enqueue(query("load", { deadline: 2_500 }));
    await settled();
    await end("a", false);
    await pass(1_000);
    expect(started).toHaveLength(2);
    await end("a", false);
    await pass(60_000);
    expect([started.length, givenUp]).toEqual([2, ["a"]]);
  });

  test("continues with the next event after a failure without the retry prefix", async () => {
    const { started, parts, end } = workshop();
    const lane = new HandlerWorker(specs("member-join=a"), parts);
    lane.enqueue(joins("x"));
    await settled();
    lane.enqueue(joins("y"));
    await end("a", false);
    expect(started.slice(1)).toEqual(["a member-join y"]);
  });

  test("cancels a pending retry on reload and on stop", async () => {
    for (const how of ["retire", "stop"] as const) {
      const { started, parts, end, pass } = workshop();
      const lane = new HandlerWorker(specs("retry:member-join=a"), parts);
      lane.enqueue(joins("x"));
      await settled();
      await end("a", false);
      if (how === "retire") lane.retire(new Set());
      else lane.stop();
      await pass(60_000);
      expect([started.length, lane.busy]).toEqual([1, false]);
    }
  });

  test("cancels a queued rerun when a reload removes its handler", async () => {
    const { started, parts, end } = workshop();
    const [a, b] = specs("member-join=a", "member-join=b");
    if (a === undefined || b === undefined) throw new Error("no handlers");
    const lane = new HandlerWorker([a, b], parts);
    lane.enqueue(joins("x"));
    await settled();
    const runs: (readonly [string, number | undefined])[] = [];
    for (const handler of [a, b]) {
      const done = (run?: number): number => runs.push([handler.script, run]);
      lane.requestRerun({ cause: "rerun", handler, event: joins("y"), originalRunId: 9, done });
    }
    lane.retire(new Set(["b"]));
    expect(runs).toEqual([["a", undefined]]);
    await end("a");
    await end("b");
    await end("b");
    expect(started).toEqual(["a member-join x", "b member-join x", "b member-join y"]);
    expect(runs.slice(1)).toEqual([["b", 3]]);
  });

  test("ends the backoff early when a rerun is requested", async () => {
    const { started, parts, end, pass } = workshop();
    const [handler] = specs("retry:member-join=a");
    const lane = new HandlerWorker(handler === undefined ? [] : [handler], parts);
    lane.enqueue(joins("x"));
    await settled();
    await end("a", false);
    const runs: (number | undefined)[] = [];
    const errand = { cause: "rerun", done: (run?: number) => runs.push(run) } as const;
    if (handler === undefined) throw new Error("no handler");
    // The failed run has ID 1, so this rerun is merged with the pending retry.
    expect(lane.requestRerun({ ...errand, handler, event: joins("x"), originalRunId: 1 })).toBe(
      true,
    );
    await settled();
    expect(started).toEqual(["a member-join x", "a member-join x"]);
    await end("a", false);
    expect(runs).toEqual([2]);
    // A rerun of a different run executes first and also ends the backoff.
    expect(lane.requestRerun({ ...errand, handler, event: joins("z"), originalRunId: 7 })).toBe(
      true,
    );
    await settled();
    await end("a");
    expect([started.slice(2), runs]).toEqual([
      ["a member-join z", "a member-join x"],
      [2, 3],
    ]);
    await end("a");
    await pass(60_000);
    expect([started.length, lane.busy]).toEqual([4, false]);
  });
});
