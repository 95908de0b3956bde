import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatAddress } from "../../../../src/base/cluster/address.ts";
import {
  coversSkippedEvents,
  formatCompactedSnapshot,
  formatSnapshotRecord,
  getCompactionThresholdBytes,
  parseSnapshotRecord,
  type SnapshotRecord,
} from "../../../../src/serf/snapshot/snapshot.ts";
import { toSnapshotRecord } from "../../../../src/serf/snapshot/snapshot-recorder.ts";
import { replaySnapshot } from "../../../../src/serf/snapshot/snapshot-replay.ts";
import { createSerfPeer } from "../../../support/members.ts";

const recorded = JSON.parse(
  readFileSync(new URL("../../../fixtures/vectors/snapshot.json", import.meta.url), "utf8"),
) as {
  lines: string[];
  state_before_last_line: {
    alive: string[];
    clock: number;
    event_clock: number;
    query_clock: number;
  };
};

function replay(lines: readonly string[], rejoin = false) {
  const {
    alive,
    joinedAfterEventClock: _,
    ...rest
  } = replaySnapshot(lines.map((line) => `${line}\n`).join(""), rejoin);
  const addresses = Array.from(alive, ([name, address]) => [name, formatAddress(address)]);
  return { ...rest, alive: Object.fromEntries(addresses) };
}

test("replays a real Serf agent's snapshot to the recorded state", () => {
  const before = recorded.state_before_last_line;
  expect(replay(recorded.lines.slice(0, -1))).toEqual({
    alive: Object.fromEntries(before.alive.map((name) => [name, expect.any(String)])),
    clock: before.clock,
    eventClock: before.event_clock,
    queryClock: before.query_clock,
    unknown: [],
  });
  expect(replay(recorded.lines).alive).toEqual({ s1: "127.0.0.1:20031" });
});

test("ignores a leave record when replaying a snapshot with rejoinAfterLeave set", () => {
  expect(replay(recorded.lines, true)).toMatchObject({
    alive: { s1: "127.0.0.1:20031" },
    clock: 2,
    eventClock: 1,
    queryClock: 1,
  });
});

test("formats records exactly like a real Serf agent", () => {
  for (const line of recorded.lines) {
    const record = parseSnapshotRecord(line);
    if (record === undefined || record === "nothing") throw new Error(`unreadable: ${line}`);
    expect(formatSnapshotRecord(record)).toBe(`${line}\n`);
  }
});

test.for([
  { line: "alive: a b c 10.0.0.1:7946", alive: { "a b c": "10.0.0.1:7946" } },
  { line: "alive:  10.0.0.1:7946", alive: { "": "10.0.0.1:7946" } },
  { line: "alive: six [fe80::1]:80", alive: { six: "[fe80::1]:80" } },
])("parses the snapshot line $line as the alive members $alive", ({ line, alive }) => {
  expect(replay([line])).toMatchObject({ alive, unknown: [] });
});

test.for(["# a comment", "coordinate: {}", "# alive: a 10.0.0.1:7946"])(
  "ignores the snapshot line %s",
  (line) => {
    expect(replay([line])).toEqual({
      alive: {},
      clock: 0,
      eventClock: 0,
      queryClock: 0,
      unknown: [],
    });
  },
);

test.for([
  "",
  "alive: a",
  "alive: a 10.0.0.1",
  "alive: a 10.0.0.256:1",
  "alive: a 10.0.0.1:65536",
  "clock: x",
  "clock: -1",
  "clock: 9007199254740992",
  "leave now",
  "tomorrow: 7",
])("skips and reports the invalid line '%s'", (line) => {
  expect(replay(["clock: 3", line])).toMatchObject({ alive: {}, clock: 3, unknown: [line] });
});

const [self, peer] = ["alive: self 10.0.0.1:7946", "alive: peer 10.0.0.2:7946"];
const compactedBySerf = [peer, self, "clock: 4", "event-clock: 7", "query-clock: 0"];

test.for([
  { history: "no event", lines: [self, peer, "clock: 1"], covers: false },
  { history: "an event", lines: [self, peer, "clock: 1", "event-clock: 7"], covers: true },
  { history: "an event and a later member", lines: [self, "event-clock: 7", peer], covers: true },
  { history: "an event and a restart", lines: [self, peer, "event-clock: 7", self], covers: false },
  { history: "another node's event", lines: [peer, "event-clock: 7"], covers: false },
  { history: "a compaction by Serf", lines: compactedBySerf, covers: false },
  {
    history: "an event after a compaction",
    lines: [...compactedBySerf, "event-clock: 8"],
    covers: true,
  },
])("after $history, the event clock covers skipped events: $covers", ({ covers, lines }) => {
  const state = replaySnapshot(`${lines.join("\n")}\n`, false);
  expect(coversSkippedEvents(state, "self")).toBe(covers);
});

test("ignores an incomplete last line", () => {
  expect(replaySnapshot("clock: 3\nclock: 45", false).clock).toBe(3);
  expect(replaySnapshot("leave", false)).toMatchObject({ unknown: [] });
});

test.for([
  { kind: "member-join", line: "alive: a 10.0.1.1:7946\n" },
  { kind: "member-leave", line: "not-alive: a\n" },
  { kind: "member-failed", line: "not-alive: a\n" },
  { kind: "member-update", line: undefined },
  { kind: "member-reap", line: undefined },
] as const)("formats $kind as $line", ({ kind, line }) => {
  const record = toSnapshotRecord(kind, createSerfPeer("a"));
  expect(record && formatSnapshotRecord(record)).toBe(line);
});

test("does not write a name that contains a newline", () => {
  const name = "a\nleave";
  expect(formatSnapshotRecord({ kind: "not-alive", name })).toBeUndefined();
  expect(
    formatSnapshotRecord({ kind: "alive", name, address: createSerfPeer("a").address }),
  ).toBeUndefined();
});

test.for([
  { alive: 0, bytes: 131_072 },
  { alive: 512, bytes: 131_072 },
  { alive: 513, bytes: 131_328 },
])(
  "with $alive alive members, compacts a snapshot larger than $bytes bytes",
  ({ alive, bytes }) => {
    expect(getCompactionThresholdBytes(alive)).toBe(bytes);
  },
);

const name = fc.string({ unit: "grapheme" }).filter((text) => !text.includes("\n"));
const address = fc
  .tuple(fc.uint8Array({ minLength: 4, maxLength: 4 }), fc.nat(65_535))
  .map(([ip, port]) => ({ ip, port }));
const ltime = fc.nat(Number.MAX_SAFE_INTEGER);
const record: fc.Arbitrary<SnapshotRecord> = fc.oneof(
  fc.record({ kind: fc.constant("alive" as const), name, address }),
  fc.record({ kind: fc.constant("not-alive" as const), name }),
  fc.record({ kind: fc.constantFrom("clock" as const, "event-clock" as const), ltime }),
  fc.constant({ kind: "leave" as const }),
);

test("round-trips any record", async () => {
  await fc.assert(
    fc.property(record, (entry) => {
      const line = formatSnapshotRecord(entry);
      expect(line?.endsWith("\n")).toBe(true);
      expect(parseSnapshotRecord(line?.slice(0, -1) ?? "")).toEqual(entry);
    }),
  );
});

test("replays a compacted snapshot to the same state", async () => {
  await fc.assert(
    fc.property(fc.array(record), (records) => {
      const text = records.map((entry) => formatSnapshotRecord(entry)).join("");
      const state = replaySnapshot(text, false);
      expect(replaySnapshot(formatCompactedSnapshot(state), false)).toEqual(state);
    }),
  );
});

test("reports only the first 16 unknown lines", () => {
  const lines = Array.from({ length: 17 }, (_, index) => `unknown ${index}`);
  expect(replaySnapshot(`${lines.join("\n")}\n`, false).unknown).toEqual(lines.slice(0, 16));
});

test("replays arbitrary text without throwing", async () => {
  const piece = fc.constantFrom("alive: ", "clock: ", "leave", "\n", " ", "a", "1", ":", ".");
  const line = record.map((entry) => formatSnapshotRecord(entry) ?? "");
  let withMembers = 0;
  await fc.assert(
    fc.property(fc.array(fc.oneof(piece, line)), (pieces) => {
      const state = replaySnapshot(pieces.join(""), false);
      if (formatCompactedSnapshot(state).includes("alive: ")) withMembers += 1;
    }),
    { numRuns: 300 },
  );
  expect(withMembers).toBeGreaterThan(10);
});
