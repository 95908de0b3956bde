import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { nodeSnapshotFileSystem } from "../../../../src/agent/disk/snapshot-disk.ts";
import {
  openSnapshot,
  type RecoveredSnapshot,
} from "../../../../src/agent/disk/snapshot-recovery.ts";
import { formatAddress } from "../../../../src/base/cluster/address.ts";
import { OperatorError } from "../../../../src/base/errors.ts";
import { TimerQueue } from "../../../../src/base/time/timers.ts";
import {
  formatCompactedSnapshot,
  SnapshotAccumulator,
  type SnapshotRecord,
} from "../../../../src/serf/snapshot/snapshot.ts";
import { peerAddress } from "../../../support/cluster/serf-harness.ts";
import { RecordedMeter } from "../../../support/metrics/recorded-meter.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";
import { sampleSize } from "../../../support/seeds.ts";
import { MemoryDisk } from "../../../support/system/memory-disk.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const path = "/var/snapshot";

/** A snapshot file on an in-memory disk, in virtual time. */
class TestSnapshot {
  readonly log = new RecordedLog();
  readonly meter = new RecordedMeter();
  disk: MemoryDisk;
  recovered: RecoveredSnapshot;
  readonly #timers = new TimerQueue();
  #now = 0;

  async open(disk: MemoryDisk) {
    this.disk = disk;
    this.recovered = await openSnapshot(path, false, {
      disk,
      log: this.log,
      meter: this.meter,
      now: () => this.#now,
      schedule: (delay, run) => {
        let isActive = true;
        this.#timers.at(this.#now + delay, () => isActive && run());
        return () => {
          isActive = false;
        };
      },
    });
  }

  async add(...records: SnapshotRecord[]) {
    for (const record of records) this.recovered.file?.append(record);
    await this.disk.settle();
  }

  async advance(duration: number) {
    const end = this.#now + duration;
    for (let due = this.#timers.deadline(); due !== undefined && due <= end;) {
      this.#now = Math.max(this.#now, due);
      this.#timers.runDue(this.#now);
      await this.disk.settle();
      due = this.#timers.deadline();
    }
    this.#now = end;
  }

  get text(): string | undefined {
    return this.disk.text(path);
  }
}

async function openInMemory(disk = new MemoryDisk()) {
  const snapshot = new TestSnapshot();
  await snapshot.open(disk);
  return snapshot;
}

const alive = (name: string, host = 1): SnapshotRecord => ({
  kind: "alive",
  name,
  address: peerAddress(host),
});
const clock = (ltime: number): SnapshotRecord => ({ kind: "clock", ltime });
const leave: SnapshotRecord = { kind: "leave" };

/** A file of comments that has no records but is large enough to trigger compaction. */
const longFile = `# ${"x".repeat(1_400)}\n`.repeat(100);

test("writes the first line immediately and batches later ones for 500 ms", async () => {
  const snapshot = await openInMemory();
  await snapshot.add(alive("a"), alive("b", 2));
  expect(snapshot.text).toBe("alive: a 10.0.1.1:7946\n");
  await snapshot.advance(499);
  await snapshot.add(clock(3));
  expect(snapshot.text).toBe("alive: a 10.0.1.1:7946\n");
  await snapshot.advance(1);
  expect(snapshot.text).toBe("alive: a 10.0.1.1:7946\nalive: b 10.0.1.2:7946\nclock: 3\n");
});

test("syncs a leave immediately and flushes the remaining lines on close", async () => {
  const snapshot = await openInMemory();
  await snapshot.add(alive("a"), clock(3), leave);
  const text = "alive: a 10.0.1.1:7946\nclock: 3\nleave\n";
  expect(snapshot.disk.afterRestart(true).text(path)).toBe(text);
  await snapshot.add(clock(4), clock(5));
  await snapshot.recovered.file?.close();
  expect(snapshot.disk.afterRestart(true).text(path)).toBe(`${text}clock: 4\nclock: 5\n`);
  expect(snapshot.disk.openHandles).toBe(0);
});

test("round-trips a member name that is not valid UTF-8", async () => {
  const snapshot = await openInMemory();
  await snapshot.add(alive("caf\udce9 \u00fc"));
  expect(snapshot.text).toBe("alive: caf\xe9 \xc3\xbc 10.0.1.1:7946\n");
  const [name] = (await openInMemory(snapshot.disk.afterRestart())).recovered.state.alive.keys();
  expect(name).toBe("caf\udce9 \u00fc");
});

test("compacts a large file without losing records appended during compaction", async () => {
  const snapshot = await openInMemory(new MemoryDisk({ [path]: longFile }));
  snapshot.disk.stalls.add("sync");
  await snapshot.add(alive("a"), alive("b", 2));
  expect(snapshot.text?.length).toBeGreaterThan(131_072);
  await snapshot.add({ kind: "not-alive", name: "a" });
  await snapshot.advance(500);
  await snapshot.disk.resume();
  const compacted = "event-clock: 0\nalive: a 10.0.1.1:7946\nclock: 0\nquery-clock: 0\n";
  const later = "alive: b 10.0.1.2:7946\nnot-alive: a\n";
  expect(snapshot.text).toBe(compacted + later);
  expect(snapshot.meter.take("serf.snapshot.compact")).toHaveLength(1);
  await snapshot.advance(1_000);
  await snapshot.add(clock(8));
  expect(snapshot.text).toBe(`${compacted}${later}clock: 8\n`);
  expect([...snapshot.disk.files.keys()]).toEqual([path]);
  expect(snapshot.disk.openHandles).toBe(1);
});

test.for([
  { call: "create", code: "ENOSPC" },
  { call: "rename", code: "EIO" },
  { call: "sync", code: "EIO" },
] as const)("keeps appending when compaction fails in $call with $code", async (row) => {
  const snapshot = await openInMemory(new MemoryDisk({ [path]: longFile }));
  snapshot.disk.failures.set(row.call, row.code);
  for (let time = 1; time < 20; time += 1) {
    await snapshot.add(clock(time));
    await snapshot.advance(1_000);
  }
  expect(snapshot.text?.endsWith("clock: 18\nclock: 19\n")).toBe(true);
  expect(snapshot.log.messagesAt("error")).toEqual(["failed to compact snapshot"]);
  expect([...snapshot.disk.files.keys()]).toEqual([path]);
  expect(snapshot.disk.openHandles).toBe(1);
  snapshot.disk.failures.clear();
  await snapshot.add(alive(`${"long ".repeat(40_000)}`));
  await snapshot.advance(1_000);
  expect(snapshot.text?.startsWith("event-clock: 0\nalive: long")).toBe(true);
  expect(snapshot.log.messagesAt("info")).toEqual(["able to compact snapshot again"]);
});

test.for([
  { call: "create", code: "EROFS" },
  { call: "rename", code: "EBUSY" },
] as const)("compacts in place when $call fails with $code", async (row) => {
  const snapshot = await openInMemory(new MemoryDisk({ [path]: longFile }));
  snapshot.disk.failures.set(row.call, row.code);
  await snapshot.add(alive("a"), alive("b", 2));
  await snapshot.advance(1_000);
  expect(snapshot.text?.length).toBeLessThan(200);
  await snapshot.add({ kind: "not-alive", name: "a" });
  await snapshot.advance(1_000);
  expect([
    ...(await openInMemory(snapshot.disk.afterRestart())).recovered.state.alive.keys(),
  ]).toEqual(["b"]);
  expect([...snapshot.disk.files.keys()]).toEqual([path]);
  expect(snapshot.disk.openHandles).toBe(1);
});

test("keeps a leave that is recorded during a compaction", async () => {
  const snapshot = await openInMemory(new MemoryDisk({ [path]: longFile }));
  await snapshot.add(alive("a"), leave);
  expect(snapshot.disk.afterRestart(true).text(path)).toBe(
    "event-clock: 0\nalive: a 10.0.1.1:7946\nclock: 0\nquery-clock: 0\nleave\n",
  );
  expect([...snapshot.disk.files.keys()]).toEqual([path]);
  await snapshot.recovered.file?.close();
  expect(snapshot.disk.openHandles).toBe(0);
});

test("logs a full disk once and writes all buffered lines when space becomes available", async () => {
  const snapshot = await openInMemory();
  await snapshot.add(alive("a"));
  await snapshot.advance(1_000);
  snapshot.disk.freeBytes = 15;
  await snapshot.add(alive("b", 2));
  expect(snapshot.text).toBe("alive: a 10.0.1.1:7946\n");
  for (let time = 1; time < 10; time += 1) {
    await snapshot.add(clock(time));
    await snapshot.advance(5_000);
  }
  expect(snapshot.text).toBe("alive: a 10.0.1.1:7946\n");
  expect(snapshot.log.messagesAt("error")).toEqual(["failed to write snapshot"]);
  snapshot.disk.freeBytes = 1_000;
  await snapshot.advance(5_000);
  expect(snapshot.text).toMatch(/^alive: a 10.0.1.1:7946\nalive: b 10.0.1.2:7946\nclock: 1\n/);
  expect(snapshot.text).toMatch(/\nclock: 9\n$/);
  expect(snapshot.log.messagesAt("info")).toEqual(["able to write snapshot again"]);
});

test("retries a failed truncate before appending the next line", async () => {
  const snapshot = await openInMemory();
  snapshot.disk.freeBytes = 10;
  snapshot.disk.failures.set("truncate", "EIO");
  await snapshot.add(alive("a"));
  expect(snapshot.text).toBe("alive: a 1");
  snapshot.disk.freeBytes = 1_000;
  await snapshot.advance(10_000);
  expect(snapshot.text).toBe("alive: a 1");
  snapshot.disk.failures.clear();
  await snapshot.advance(5_000);
  expect(snapshot.text).toBe("alive: a 10.0.1.1:7946\n");
});

test("drops the write buffer when it overflows on a full disk and rewrites the file later", async () => {
  const snapshot = await openInMemory();
  await snapshot.add(alive("a"));
  await snapshot.advance(1_000);
  snapshot.disk.freeBytes = 0;
  for (let index = 0; index < 12; index += 1)
    await snapshot.add(alive(`${index} ${"x".repeat(100_000)}`));
  await snapshot.advance(10_000);
  for (let index = 1; index < 12; index += 1) {
    await snapshot.add({ kind: "not-alive", name: `${index} ${"x".repeat(100_000)}` });
  }
  snapshot.disk.freeBytes = 500_000;
  await snapshot.advance(10_000);
  expect(snapshot.text?.split("\n").map((line) => line.slice(0, 10))).toEqual([
    "event-cloc",
    "alive: a 1",
    "alive: 0 x",
    "clock: 0",
    "query-cloc",
    "",
  ]);
  await snapshot.add(clock(7));
  await snapshot.advance(1_000);
  expect(snapshot.text?.endsWith("\nclock: 7\n")).toBe(true);
});

test("persists a leave even after a full disk caused buffered lines to be dropped", async () => {
  const snapshot = await openInMemory();
  snapshot.disk.freeBytes = 0;
  for (let index = 0; index < 12; index += 1)
    await snapshot.add(alive(`${index} ${"x".repeat(100_000)}`));
  snapshot.disk.freeBytes = 5_000_000;
  await snapshot.add(leave);
  await snapshot.recovered.file?.close();
  expect((await openInMemory(snapshot.disk.afterRestart(true))).recovered.state.alive.size).toBe(0);
});

test("truncates a partial last line before appending", async () => {
  const disk = new MemoryDisk({ [path]: "alive: a 10.0.1.1:7946\nalive: b 10.0.1" });
  const snapshot = await openInMemory(disk);
  expect(snapshot.recovered.state.alive.size).toBe(1);
  expect(snapshot.log.messagesAt("warn")).toEqual(["ignoring incomplete last line of snapshot"]);
  await snapshot.add(alive("c", 3));
  expect(snapshot.text).toBe("alive: a 10.0.1.1:7946\nalive: c 10.0.1.3:7946\n");
});

test("backs up a corrupt file and recovers its readable records", async () => {
  const damaged = "alive: a 10.0.1.1:7946\n\0\0\0\0\nclock: 7\nalive: b";
  const snapshot = await openInMemory(
    new MemoryDisk({ [path]: damaged, [`${path}.unreadable-1`]: "x" }),
  );
  expect(snapshot.recovered.state).toMatchObject({ clock: 7 });
  expect(snapshot.disk.text(`${path}.unreadable-2`)).toBe(damaged);
  await snapshot.add(clock(8));
  expect(snapshot.text).toBe(
    "event-clock: 0\nalive: a 10.0.1.1:7946\nclock: 7\nquery-clock: 0\nclock: 8\n",
  );
  expect(snapshot.log.messagesAt("warn")).toEqual([
    "Unrecognized snapshot line: \0\0\0\0",
    "ignoring incomplete last line of snapshot",
    "saved a backup of the corrupt snapshot",
  ]);
});

test.for(["utf8", "utf16le"] as const)(
  "backs up a snapshot that an editor saved as %s with CRLF line endings, and starts a new one",
  async (encoding) => {
    const edited = Buffer.from("\ufeffalive: a 10.0.1.1:7946\r\nclock: 7\r\n", encoding);
    const snapshot = await openInMemory(new MemoryDisk({ [path]: edited }));
    await snapshot.add(clock(8));
    expect(snapshot.text).toBe("event-clock: 0\nclock: 0\nquery-clock: 0\nclock: 8\n");
    expect(snapshot.disk.text(`${path}.unreadable-1`)).toBe(edited.toString("latin1"));
  },
);

test("logs only the first 200 characters of an unrecognized line", async () => {
  const snapshot = await openInMemory(new MemoryDisk({ [path]: `${"x".repeat(100_000)}\n` }));
  expect(snapshot.log.messagesAt("warn")[0]).toBe(
    `Unrecognized snapshot line: ${"x".repeat(200)}...`,
  );
});

test.for(["duplicate", "create", "rename"] as const)(
  "recovers the state and leaves a corrupt snapshot unchanged when the %s step of replacing it fails",
  async (call) => {
    const disk = new MemoryDisk({ [path]: "clock: 7\njunk\n" });
    disk.failures.set(call, "EIO");
    const snapshot = await openInMemory(disk);
    await snapshot.add(clock(8));
    expect(snapshot.recovered.state.clock).toBe(7);
    expect(snapshot.text).toBe("clock: 7\njunk\n");
    expect(snapshot.log.messagesAt("error")).toHaveLength(1);
  },
);

test("backs up a corrupt file that can only be rewritten in place", async () => {
  const damaged = "alive: a 10.0.1.1:7946\nnonsense\n";
  const disk = new MemoryDisk({ [path]: damaged });
  disk.failures.set("rename", "EPERM");
  const snapshot = await openInMemory(disk);
  expect(snapshot.text).toMatch(/^event-clock: 0\nalive: a 10\.0\.1\.1:7946\nclock: 0\n/);
  expect(disk.text(`${path}.unreadable-1`)).toBe(damaged);
  expect([...disk.files.keys()].toSorted()).toEqual([path, `${path}.unreadable-1`]);
  expect(disk.openHandles).toBe(1);
});

test("renames an unreadable file and starts a new one", async () => {
  const disk = new MemoryDisk({ [path]: "clock: 7\n" });
  disk.failures.set("read", "EIO");
  const snapshot = await openInMemory(disk);
  await snapshot.add(clock(1));
  expect(snapshot.recovered.state.clock).toBe(0);
  expect(snapshot.text).toBe("clock: 1\n");
  expect(disk.text(`${path}.unreadable-1`)).toBe("clock: 7\n");
  expect(snapshot.log.messagesAt("error")).toEqual(["failed to read snapshot"]);
});

test("leaves a file unchanged if it can be neither read nor renamed", async () => {
  const disk = new MemoryDisk({ [path]: "clock: 7\n" });
  disk.failures.set("read", "EACCES").set("rename", "EACCES");
  const snapshot = await openInMemory(disk);
  await snapshot.add(clock(1));
  expect(snapshot.text).toBe("clock: 7\n");
});

test("recovers from the compacted file if Serf crashed between removing the snapshot and renaming its replacement", async () => {
  const snapshot = await openInMemory(new MemoryDisk({ [`${path}.compact`]: "clock: 7\n" }));
  expect(snapshot.recovered.state.clock).toBe(7);
  expect([...snapshot.disk.files.keys()]).toEqual([path]);
});

test("removes a leftover compacted file when the snapshot exists", async () => {
  const disk = new MemoryDisk({ [path]: "clock: 7\n", [`${path}.compact`]: "clock: 9" });
  expect((await openInMemory(disk)).recovered.state.clock).toBe(7);
  expect([...disk.files.keys()]).toEqual([path]);
});

const name = fc.constantFrom("a", "b b", "\u00fc", "caf\udce9");
const record: fc.Arbitrary<SnapshotRecord> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.tuple(name, fc.integer({ min: 1, max: 99 })).map(([n, h]) => alive(n, h)),
  },
  {
    weight: 2,
    arbitrary: name.map((memberName) => ({ kind: "not-alive" as const, name: memberName })),
  },
  { weight: 3, arbitrary: fc.nat(100_000).map(clock) },
  { weight: 1, arbitrary: fc.constant(leave) },
);
type Step =
  | { readonly kind: "record"; readonly record: SnapshotRecord }
  | { readonly kind: "wait"; readonly millis: number }
  | { readonly kind: "room"; readonly bytes: number }
  | { readonly kind: "stall"; readonly call: "write" | "sync" | "rename" }
  | { readonly kind: "resume" };
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: record.map((value) => ({ kind: "record" as const, record: value })) },
  { weight: 3, arbitrary: fc.nat(700).map((millis) => ({ kind: "wait" as const, millis })) },
  {
    weight: 1,
    arbitrary: fc
      .constantFrom("write", "sync", "rename")
      .map((call) => ({ kind: "stall" as const, call })),
  },
  { weight: 2, arbitrary: fc.constant({ kind: "resume" as const }) },
);
const fullDiskStep = fc.oneof(
  { weight: 8, arbitrary: step },
  { weight: 1, arbitrary: fc.constant({ kind: "wait" as const, millis: 5_000 }) },
  { weight: 2, arbitrary: fc.nat(60).map((bytes) => ({ kind: "room" as const, bytes })) },
);

/** Applies steps to a snapshot and tracks the expected state after each record. */
class Scenario {
  readonly snapshot: TestSnapshot;
  readonly #tally: SnapshotAccumulator;
  /** The initial state, followed by the expected state after each record. */
  readonly states: string[];
  /**
   * The number of records that must survive a process crash. `synced` is the number that must
   * survive a power failure.
   */
  flushed = 0;
  synced = 0;
  readonly #times: number[] = [];
  #now = 0;

  constructor(snapshot: TestSnapshot) {
    this.snapshot = snapshot;
    this.#tally = new SnapshotAccumulator(false, this.snapshot.recovered.state);
    this.states = [formatCompactedSnapshot(this.#tally)];
  }

  get #isDiskWorking(): boolean {
    return !this.snapshot.disk.hasCrashed && this.snapshot.disk.stalls.size === 0;
  }

  async apply(action: Step): Promise<void> {
    switch (action.kind) {
      case "record":
        this.#tally.add(action.record);
        this.states.push(formatCompactedSnapshot(this.#tally));
        this.#times.push(this.#now);
        await this.snapshot.add(action.record);
        if (action.record.kind === "leave" && this.#isDiskWorking) {
          this.flushed = this.#times.length;
          this.synced = this.#times.length;
        }
        return;
      case "wait":
        await this.snapshot.advance(action.millis);
        this.#now += action.millis;
        if (!this.#isDiskWorking) return;
        this.flushed = Math.max(
          this.flushed,
          this.#times.filter((time) => time + 500 <= this.#now).length,
        );
        return;
      case "room":
        this.snapshot.disk.freeBytes = action.bytes;
        return;
      case "stall":
        this.snapshot.disk.stalls.add(action.call);
        return;
      case "resume":
        await this.snapshot.disk.resume();
    }
  }

  /**
   * Asserts that recovering from `disk` yields a prefix of the history with at least `minRecords`
   * records.
   */
  async check(disk: MemoryDisk, minRecords: number) {
    const { log, recovered } = await openInMemory(disk);
    expect(this.states.slice(minRecords)).toContain(formatCompactedSnapshot(recovered.state));
    expect(log.messagesAt("warn").filter((line) => line.startsWith("Unrecognized"))).toEqual([]);
  }
}

/** Runs the steps and simulates a crash after `crashAfter` disk calls and bytes. */
async function runUntilCrash(
  crashAfter: number,
  initialContent: string,
  steps: readonly Step[],
): Promise<Scenario> {
  const scenario = new Scenario(await openInMemory(new MemoryDisk({ [path]: initialContent })));
  scenario.snapshot.disk.crashAfter = crashAfter;
  for (const action of steps) await scenario.apply(action);
  return scenario;
}

const initialContents = fc.constantFrom("", `${longFile}alive: a 10.0.1.1:7946\nclock: 5\n`);

const forAllCrashes = (check: (scenario: Scenario) => Promise<void>): Promise<void> =>
  fc.assert(
    fc.property(
      initialContents,
      fc.array(step, { maxLength: 30 }),
      fc.nat(900),
      async (initialContent, steps, crashAfter) => {
        const scenario = await runUntilCrash(crashAfter, initialContent, steps);
        await check(scenario).finally(() => scenario.snapshot.disk.resume());
      },
    ),
    { numRuns: sampleSize(200) },
  );

test("loses at most the last 500 ms of records, whenever the process crashes", async () => {
  await forAllCrashes((scenario) =>
    scenario.check(scenario.snapshot.disk.afterRestart(), scenario.flushed),
  );
});

test("after a power failure at any point, recovers a prefix of the records that includes any recorded leave", async () => {
  await forAllCrashes((scenario) =>
    scenario.check(scenario.snapshot.disk.afterRestart(true), scenario.synced),
  );
});

test("never leaves a partial line on a full disk and writes everything once space is available", async () => {
  await fc.assert(
    fc.property(
      initialContents,
      fc.array(fullDiskStep, { maxLength: 40 }),
      async (initialContent, steps) => {
        const scenario = new Scenario(
          await openInMemory(new MemoryDisk({ [path]: initialContent })),
        );
        const { disk } = scenario.snapshot;
        for (const action of steps) {
          await scenario.apply(action);
          await scenario.check(disk.afterRestart(), 0);
        }
        disk.freeBytes = 1_000_000;
        await disk.resume();
        await scenario.snapshot.advance(10_000);
        await scenario.check(disk.afterRestart(), scenario.states.length - 1);
        await scenario.snapshot.recovered.file?.close();
        await scenario.check(disk.afterRestart(true), scenario.states.length - 1);
      },
    ),
    { numRuns: sampleSize(150) },
  );
});

test("does not lose a corrupt snapshot's content if the process crashes at any point during recovery", async () => {
  const damaged = "alive: a 10.0.1.1:7946\njunk\nclock: 7\n";
  for (let crashAfter = 0; crashAfter < 120; crashAfter += 1) {
    const disk = new MemoryDisk({ [path]: damaged });
    disk.crashAfter = crashAfter;
    await openInMemory(disk);
    const next = await openInMemory(disk.afterRestart(true));
    expect(next.recovered.state).toMatchObject({ clock: 7 });
    const contents = Array.from(next.disk.files.keys(), (file) => next.disk.text(file));
    expect(contents).toContain(damaged);
  }
});

async function openOnRealDisk(file: string) {
  const log = new RecordedLog();
  const deps = { disk: nodeSnapshotFileSystem, log, now: () => 0, schedule: () => () => {} };
  return { ...(await openSnapshot(file, false, deps)), log };
}

test("on a real disk, creates the snapshot with Serf's file mode and preserves an existing mode across compaction", async () => {
  const directory = tempDir({ old: longFile });
  const created = join(directory, "new");
  const { file } = await openOnRealDisk(created);
  file?.append(alive("a"));
  await file?.close();
  expect(statSync(created).mode & 0o777).toBe(0o644 & ~process.umask());
  expect(readFileSync(created, "utf8")).toBe("alive: a 10.0.1.1:7946\n");

  const old = join(directory, "old");
  const link = join(directory, "link");
  chmodSync(old, 0o600);
  symlinkSync(old, link);
  const viaLink = await openOnRealDisk(link);
  viaLink.file?.append(alive("a"));
  await new Promise((resolve) => setTimeout(resolve, 0));
  await expect.poll(() => statSync(old).size).toBeLessThan(1_000);
  await viaLink.file?.close();
  expect(statSync(old).mode & 0o777).toBe(0o600);
  expect(readdirSync(directory).sort()).toEqual(["link", "new", "old"]);
  expect(formatAddress((await openOnRealDisk(link)).state.alive.get("a") as never)).toBe(
    "10.0.1.1:7946",
  );
});

test("backs up a corrupt snapshot on a real disk", async () => {
  const directory = tempDir({ s: "clock: 7\njunk\n" });
  const { file, state } = await openOnRealDisk(join(directory, "s"));
  await file?.close();
  expect(state.clock).toBe(7);
  expect(readFileSync(join(directory, "s.unreadable-1"), "utf8")).toBe("clock: 7\njunk\n");
  expect(readFileSync(join(directory, "s"), "utf8")).toBe(
    "event-clock: 0\nclock: 7\nquery-clock: 0\n",
  );
});

test("rejects an unusable snapshot path with an error that gives the reason", async () => {
  const directory = tempDir({ file: "" });
  mkdirSync(join(directory, "d"));
  const failure = async (file: string) => {
    try {
      await openOnRealDisk(join(directory, file));
    } catch (error) {
      if (error instanceof OperatorError) return error.message.replaceAll(directory, "");
      throw error;
    }
    return "none";
  };
  const prefix = "Error creating Serf: Failed to setup snapshot: failed to open snapshot: open ";
  expect(await failure("d")).toBe(`${prefix}/d: is a directory`);
  expect(await failure("no/x")).toBe(`${prefix}/no/x: no such file or directory`);
  expect(await failure("file/x")).toBe(`${prefix}/file/x: not a directory`);
  expect(await failure("../../dev/null")).toContain("is not a regular file");
});

test("writes an event clock without waiting for the batch", async () => {
  const snapshot = await openInMemory();
  await snapshot.add(clock(1), clock(2), { kind: "event-clock", ltime: 7 });
  expect(snapshot.text).toBe("clock: 1\nclock: 2\nevent-clock: 7\n");
});

test("rewrites the file after its queue has overflowed during a stall", async () => {
  const snapshot = await openInMemory();
  snapshot.disk.stalls.add("write");
  for (let index = 0; index < 20; index += 1)
    await snapshot.add(alive(`${index} ${"x".repeat(100_000)}`));
  await snapshot.advance(1_000);
  await snapshot.disk.resume();
  expect((await openInMemory(snapshot.disk.afterRestart())).recovered.state.alive.size).toBe(20);
});
