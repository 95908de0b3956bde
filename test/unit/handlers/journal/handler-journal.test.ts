import { appendFileSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { parseJournalLine } from "../../../../src/handlers/journal/journal-lines.ts";
import type { HandlerFinishedEvent } from "../../../../src/observe/agent-event.ts";
import { memberEvent, query, userEvent } from "../../../support/handlers/handler-events.ts";
import { createMember } from "../../../support/members.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { createTestJournal, openTestJournal } from "./journal-fixture.ts";

const joined = (...names: string[]) =>
  memberEvent("member-join", ...names.map((name) => createMember(name)));
const failed = (...names: string[]) =>
  memberEvent(
    "member-failed",
    ...names.map((name) => createMember(name, { status: "failed", tags: { role: "web" } })),
  );

const catchAllHandler = (script: string) =>
  ({ script, kind: "event", filters: ["*"], coversAllMemberEvents: true }) as const;

function journalPath(): string {
  return join(tempDir(), "journal");
}

test("records a run's start, outcome and statistics", () => {
  const events: HandlerFinishedEvent[] = [];
  const { begin, clock, end, journal, runs } = createTestJournal({
    onRunFinished: (event) => events.push(event),
  });
  journal.setHandlers([
    { script: "a.sh", kind: "event", filters: ["member-join"], coversAllMemberEvents: false },
  ]);
  const id = begin("a.sh", joined("x", "y"));
  const startFields = {
    id: 1,
    script: "a.sh",
    filters: ["member-join"],
    event: "member-join",
    nodes: ["x", "y"],
    count: 2,
    startedAt: "2030-01-01T00:00:00.000Z",
    attempt: 1,
    cause: "event",
  };
  expect(runs()).toEqual([
    {
      ...startFields,
      tookMillis: null,
      result: "running",
      failure: null,
      exitStatus: null,
      output: "",
    },
  ]);
  clock.now += 12;
  end(id, "failed", "no\n");
  expect(runs()).toEqual([
    {
      ...startFields,
      tookMillis: 12,
      result: "failed",
      failure: "exit status 1",
      exitStatus: 1,
      output: "no\n",
    },
  ]);
  expect(journal.getStats({ script: "a.sh", kind: "event" }).counts).toEqual({
    runs: 1,
    failures: 1,
    timeouts: 0,
    retries: 0,
    givenUp: 0,
  });
  expect(journal.getStats({ script: "a.sh", kind: "event" }).times.buckets.slice(0, 3)).toEqual([
    0, 1, 0,
  ]);
  expect(events).toEqual([
    {
      kind: "handler",
      run: 1,
      script: "a.sh",
      event: "member-join",
      nodes: ["x", "y"],
      count: 2,
      took: 12,
      failure: "exit status 1",
    },
  ]);
});

test("keeps the tail of a long output and the first 1,024 member names", () => {
  const { begin, end, journal, runs } = createTestJournal();
  const names = Array.from({ length: 2_000 }, (_, index) => `n${index}`);
  end(begin("a", joined(...names)), "ok", `${"ä".repeat(5_000)}!`);
  const [run] = runs();
  expect(Buffer.byteLength(run?.output ?? "")).toBeLessThanOrEqual(2_048);
  expect(run?.output).toMatch(/^ä+!$/);
  expect([run?.nodes.length, run?.count]).toEqual([16, 2_000]);
  expect(journal.runs()[0]?.names).toHaveLength(1_024);
});

test("evicts runs of the most frequently run script first when the journal is full", () => {
  const { begin, end, summaries } = createTestJournal();
  end(begin("rare", userEvent("deploy")));
  for (let count = 0; count < 2_000; count += 1) end(begin("often", query("load")));
  expect(summaries()).toHaveLength(512);
  expect(summaries()[0]).toBe("1 rare user:deploy : ok");
  expect(summaries().at(-1)).toBe("2001 often query:load : ok");
});

test("keeps the statistics of a handler across a reload unless the reload removes it", () => {
  const { begin, end, journal } = createTestJournal();
  journal.setHandlers([catchAllHandler("a"), catchAllHandler("b")]);
  for (const script of ["a", "b"]) end(begin(script, joined("x")));
  journal.setHandlers([catchAllHandler("a")]);
  const countRuns = (script: string) => journal.getStats({ script, kind: "event" }).counts.runs;
  expect(["a", "b"].map(countRuns)).toEqual([1, 0]);
});

test("keeps separate statistics for a script's event and state handlers", async () => {
  const path = journalPath();
  const { begin, end, journal, runs } = await openTestJournal({ path });
  const state = {
    script: "a",
    kind: "state",
    filters: ["state:role=web"],
    coversAllMemberEvents: false,
  } as const;
  journal.setHandlers([catchAllHandler("a"), state]);
  begin("a", failed("x"), true);
  const members = Array.from({ length: 100 }, (_, index) => createMember(`n${index}`));
  end(begin("a", { kind: "state", json: false, members }));
  expect(runs().map(({ count, filters }) => [count, ...filters])).toEqual([
    [1, "*"],
    [100, "state:role=web"],
  ]);
  expect(journal.runs()[1]?.names).toHaveLength(64);
  expect(journal.getStats({ script: "a", kind: "event" }).counts.runs).toBe(0);
  expect(journal.getStats({ script: "a", kind: "state" }).counts.runs).toBe(1);
  expect(journal.lastSuccess({ script: "a", kind: "event" })).toBeUndefined();
  await journal.pendingWrite;
  // The later state run must not hide the unfinished event run.
  expect(createTestJournal({ path }).journal.takeUnfinished()).toMatchObject([{ id: 1 }]);
});

describe("journal redaction", () => {
  test("redacts secrets in command lines and output and never stores payloads", async () => {
    const path = journalPath();
    const { begin, end, journal, runs } = await openTestJournal({
      path,
      secrets: () => ["k3y+/=", "t0ken"],
    });
    end(begin("curl -H t0ken", userEvent("deploy", "payl0ad")), "failed", "key k3y+/= of t0ken\n");
    await journal.close();
    expect(runs()[0]).toMatchObject({ script: "curl -H ***", output: "key *** of ***\n" });
    const text = readFileSync(path, "utf8");
    for (const secret of ["k3y", "t0ken", "payl0ad"]) expect(text).not.toContain(secret);
    expect(journal.getStats({ script: "curl -H t0ken", kind: "event" }).counts.failures).toBe(1);
  });
});

describe("journal file", () => {
  test("writes the journal with mode 0600 and restores all runs after a restart", async () => {
    const path = journalPath();
    const first = await openTestJournal({ path });
    first.journal.setHandlers([catchAllHandler("a")]);
    first.end(first.begin("a", joined("x", "y")));
    first.end(first.begin("a", failed("x")), "failed", "out\n");
    const before = first.runs();
    await first.journal.close();
    expect(statSync(path).mode & 0o777).toBe(0o600);
    const second = await openTestJournal({ path });
    expect(second.runs()).toEqual(before);
    second.journal.setHandlers([catchAllHandler("a")]);
    expect(second.begin("a", joined("z"))).toBe(3);
    expect(second.journal.getSeenMembers("a", [createMember("x"), createMember("q")])).toEqual({
      present: 2,
      gone: ["y"],
      unknown: ["q"],
    });
  });

  test("recovers completed runs from a truncated journal and marks a run without an end record as interrupted", async () => {
    const path = journalPath();
    const first = await openTestJournal({ path });
    first.end(first.begin("a", joined("x")));
    await first.journal.pendingWrite;
    const completeSize = statSync(path).size;
    first.begin("b", failed("y"));
    await first.journal.pendingWrite;
    const size = statSync(path).size;
    const bytes = readFileSync(path);
    for (const length of [completeSize, completeSize + 1, size - 2, size - 1, size]) {
      writeFileSync(path, bytes);
      truncateSync(path, length);
      const next = await openTestJournal({ path });
      const started = length >= size - 1;
      expect(next.summaries(), `${length} of ${size} bytes`).toEqual([
        "1 a member-join x: ok",
        ...(started ? ["2 b member-failed y: interrupted"] : []),
      ]);
      expect(next.journal.takeUnfinished().map(({ id }) => id)).toEqual(started ? [2] : []);
      expect(next.begin("c", joined("z"))).toBe(started ? 3 : 2);
      await next.journal.close();
    }
  });

  test("continues with the header's ID, and skips the end of an unknown run", async () => {
    const path = journalPath();
    writeFileSync(
      path,
      '{"gossipdHandlerJournal":1,"nextId":40}\n{"ended":7,"result":"ok","output":""}\n',
    );
    const { begin, journal, summaries } = await openTestJournal({ path });
    begin("a", joined("x"));
    expect([journal.path, summaries()]).toEqual([path, ["40 a member-join x: running"]]);
  });

  test("writes a join without member details, and nothing after it is closed", async () => {
    const path = journalPath();
    const { begin, end, journal } = await openTestJournal({ path });
    const id = begin("a", joined("x"));
    await journal.close();
    end(id);
    expect(readFileSync(path, "utf8")).toMatch(/"cause":"event","again":false}\n$/);
  });

  test("keeps runs in memory if a journal from a newer release cannot be backed up", async () => {
    // The name of the backup would exceed the limit of 255 bytes.
    const path = join(tempDir(), "j".repeat(250));
    const newer = '{"gossipdHandlerJournal":2}\n';
    writeFileSync(path, newer);
    const { begin, journal, log } = await openTestJournal({ path });
    begin("a", joined("x"));
    expect([journal.path, readFileSync(path, "utf8")]).toEqual([null, newer]);
    expect(log.lines).toEqual([expect.stringMatching(/^ERR .* could not be backed up/)]);
  });

  test("skips malformed lines", async () => {
    const path = journalPath();
    const first = await openTestJournal({ path });
    first.end(first.begin("a", joined("x")));
    await first.journal.close();
    appendFileSync(path, 'null\n[]\n{"run":-1}\n{"ended":"1"}\n{"run":7,"names":[1]}\n\0\0\n"x\n');
    expect(createTestJournal({ path }).summaries()).toEqual(["1 a member-join x: ok"]);
  });

  test("rejects a file that is not a journal and leaves it unchanged", () => {
    const path = journalPath();
    writeFileSync(path, "precious\n");
    expect(() => createTestJournal({ path })).toThrow(OperatorError);
    expect(() => createTestJournal({ path })).toThrow(
      `-handler-journal ${path}: refusing to overwrite a file that is not a gossipd handler journal`,
    );
    expect(readFileSync(path, "utf8")).toBe("precious\n");
  });

  test("reports the path when the journal cannot be written", () => {
    const dir = tempDir();
    expect(() => createTestJournal({ path: dir })).toThrow(
      `-handler-journal ${dir}: is a directory`,
    );
  });

  test("journal compaction preserves unfinished runs and the members already delivered to handlers", async () => {
    const path = journalPath();
    const first = await openTestJournal({ path });
    first.journal.setHandlers([catchAllHandler("a")]);
    first.end(first.begin("a", joined("kept")));
    const output = "x".repeat(2_000);
    for (let count = 0; count < 3_000; count += 1) {
      first.end(first.begin("a", joined(`n${count % 3}`)), "ok", output);
    }
    first.begin("a", failed("n0"), true);
    await first.journal.pendingWrite;
    expect(statSync(path).size).toBeLessThan(4 * 1_048_576);
    const next = await openTestJournal({ path });
    next.journal.setHandlers([catchAllHandler("a")]);
    expect(next.runs()).toHaveLength(512);
    expect(next.journal.getSeenMembers("a", undefined)?.present).toBe(4);
    const [unfinished] = next.journal.takeUnfinished();
    expect(unfinished?.lost[0]).toMatchObject({ name: "n0", tags: new Map([["role", "web"]]) });
  });
});

describe("takeUnfinished", () => {
  test("returns the last run of each script once, oldest first, but no manual rerun", async () => {
    const path = journalPath();
    const first = await openTestJournal({ path });
    for (const script of ["a", "b", "a"]) first.begin(script, joined("x"));
    first.journal.recordStart("c", joined("x"), { attempt: 1, cause: "rerun", again: false });
    await first.journal.pendingWrite;
    const { journal } = await openTestJournal({ path });
    expect(journal.takeUnfinished().map(({ id }) => id)).toEqual([2, 3]);
    expect(journal.takeUnfinished()).toEqual([]);
  });

  test.for([
    { what: "a successful run", again: true, result: "ok", undone: false },
    { what: "a failed run without retry", again: false, result: "failed", undone: false },
    { what: "a failed run with a pending retry", again: true, result: "failed", undone: true },
    { what: "a run interrupted by shutdown", again: false, result: "stopped", undone: true },
  ] as const)(
    "takeUnfinished handles $what after a restart (returned: $undone)",
    async ({ again, result, undone }) => {
      const path = journalPath();
      const first = await openTestJournal({ path });
      first.end(first.begin("a", failed("x"), again), result);
      await first.journal.close();
      expect(createTestJournal({ path }).journal.takeUnfinished()).toHaveLength(undone ? 1 : 0);
    },
  );
});

test("parseJournalLine returns undefined for a malformed line instead of throwing", () => {
  for (const text of [
    "",
    "{",
    "1",
    '"run"',
    '{"gossipdHandlerJournal":2,"nextId":1}',
    '{"present":1}',
  ]) {
    expect(parseJournalLine(text), text).toBeUndefined();
  }
});

test("tracks at most 65,536 members per script", () => {
  const { begin, end, journal } = createTestJournal();
  journal.setHandlers([catchAllHandler("a")]);
  const template = createMember("m");
  const members = Array.from({ length: 65_537 }, (_, index) => ({
    ...template,
    name: `m${index}`,
  }));
  end(begin("a", { kind: "member-join", members }));
  expect(journal.getSeenMembers("a", undefined)?.present).toBe(65_536);
});

const handlerA = { script: "a", kind: "event" } as const;
const nameRange = (prefix: string, length: number) =>
  Array.from({ length }, (_, index) => `${prefix}${index}`);

test("counts failures, timeouts and retries, and puts a duration on a bound into the lower bucket", () => {
  const { journal } = createTestJournal();
  for (const [cause, result, took] of [
    ["event", "timed out", 60_001],
    ["retry", "failed", 10],
    ["retry", "ok", 10],
  ] as const) {
    const id = journal.recordStart("a", joined("x"), { attempt: 1, cause, again: true });
    journal.recordEnd(id, { result, took, output: Buffer.alloc(0), writtenBytes: 0 });
  }
  expect(journal.getStats(handlerA)).toMatchObject({
    counts: { runs: 3, failures: 2, timeouts: 1, retries: 2 },
    times: { sumMillis: 60_021, buckets: [2, ...Array(11).fill(0), 1] },
  });
});

test("reports the end of the last successful run, or its start after a restart", async () => {
  const path = journalPath();
  const { begin, clock, end, journal } = await openTestJournal({ path });
  for (const [script, result] of [
    ["a", "ok"],
    ["a", "failed"],
    ["b", "ok"],
  ] as const) {
    const id = begin(script, joined("x"));
    clock.now += 100;
    end(id, result);
  }
  expect(journal.lastSuccess(handlerA)).toBe(Date.UTC(2030, 0, 1) + 100);
  await journal.pendingWrite;
  expect(createTestJournal({ path }).journal.lastSuccess(handlerA)).toBe(Date.UTC(2030, 0, 1));
});

test("keeps the details of 64 departed members and none of members that joined", () => {
  const events: HandlerFinishedEvent[] = [];
  const { begin, end, journal } = createTestJournal({
    onRunFinished: (event) => events.push(event),
  });
  end(begin("a", failed(...nameRange("n", 65))));
  begin("a", joined("x"));
  expect(journal.runs().map(({ lost }) => lost.length)).toEqual([64, 0]);
  expect(events).toMatchObject([{ nodes: nameRange("n", 16), count: 65 }]);
});

test("keeps a user event of up to 4,096 bytes for reruns, and no query", () => {
  const { begin, journal } = createTestJournal();
  const [largest, tooLarge] = [4_096, 4_097].map((size) => userEvent("e", "x".repeat(size)));
  for (const event of [largest, tooLarge, query("q")]) begin("a", event);
  expect(journal.runs().map(({ message }) => message)).toEqual([largest, undefined, undefined]);
});

test("never evicts a run that is in progress", () => {
  const { begin, end, journal } = createTestJournal();
  for (let count = 0; count < 513; count += 1) begin("a", query("q"));
  expect(journal.runs()).toHaveLength(513);
  end(2);
  expect([1, 2].map((id) => journal.getRun(id)?.id)).toEqual([1, undefined]);
  end(2);
  expect(journal.getStats(handlerA).counts.runs).toBe(1);
});

test("redacts the end of a secret only at the start of truncated output", () => {
  const { journal } = createTestJournal({ secrets: () => ["s3cret"] });
  const redact = (writtenBytes: number) =>
    journal.redactOutput({ output: Buffer.from("cret!"), writtenBytes });
  expect([5, 6].map(redact)).toEqual(["cret!", "***!"]);
});

describe("getSeenMembers", () => {
  test("follows successful joins and departures, and ignores state runs", () => {
    const { begin, end, journal } = createTestJournal();
    journal.setHandlers([catchAllHandler("a")]);
    end(begin("a", joined("x", "y", "z")));
    end(begin("a", failed("x")));
    end(begin("a", memberEvent("member-reap", ...failed("y").members)));
    end(begin("a", { kind: "state", json: false, members: joined("s").members }));
    expect(journal.getSeenMembers("a", failed("z").members)).toEqual({
      present: 1,
      gone: ["z"],
      unknown: [],
    });
  });

  test("lists at most 16 names of each kind", () => {
    const { begin, end, journal } = createTestJournal();
    journal.setHandlers([catchAllHandler("a")]);
    end(begin("a", joined(...nameRange("old", 17))));
    expect(journal.getSeenMembers("a", joined(...nameRange("new", 17)).members)).toEqual({
      present: 17,
      gone: nameRange("old", 16),
      unknown: nameRange("new", 16),
    });
  });

  test("returns null after a reload narrows the handler's filters", () => {
    const { journal } = createTestJournal();
    journal.setHandlers([catchAllHandler("a")]);
    journal.setHandlers([{ ...catchAllHandler("a"), coversAllMemberEvents: false }]);
    expect(journal.getSeenMembers("a", [])).toBeNull();
  });
});
