import fc from "fast-check";
import { expect, test } from "vitest";
import type { BalancerStatus, LbStatus, ServerStatus } from "../../src/lb/report/status.js";
import type { EventHistoryEntry } from "../../src/observe/event-history.js";
import { formatMemberNames } from "../../src/page/descriptions.js";
import {
  formatElapsed,
  formatTimeAgo,
  sanitizeText,
  truncateMiddle,
} from "../../src/page/format.js";
import { EventStreamReader } from "../../src/page/page-feed.js";
import {
  findDriftedServers,
  getServerDisplayState,
  getSyncStatus,
  markDrainedMembers,
  type ServerDisplayState,
  type SyncStatus,
} from "../../src/page/server-state.js";
import { bucketByTime, chooseTimeRange } from "../../src/page/timeline.js";
import { balancerStatus } from "../support/balancer-status.js";
import { memberInfo } from "../support/scripted-agent.js";

const ready = { name: "s01", state: "ready", weight: 10, up: true, inUse: 0 } as const;

const server: ServerStatus = {
  node: "web",
  ip: "10.0.0.2",
  port: 80,
  weight: 10,
  desired: { admission: "ready", cause: "alive" },
  inFile: true,
  served: ready,
  since: "2026-01-01T00:00:00.000Z",
};

const out = { admission: "out", cause: "failed" } as const;
const drain = { admission: "drain", cause: "suspected" } as const;

test.for<[Partial<ServerStatus>, SyncStatus]>([
  [{}, "in-sync"],
  [{ served: { ...ready, weight: 5 } }, "drifted"],
  [{ served: { ...ready, state: "drain" } }, "drifted"],
  [{ served: null }, "drifted"],
  [{ desired: out }, "drifted"],
  [{ desired: out, served: { ...ready, state: "maint" } }, "in-sync"],
  [{ desired: out, served: null }, "in-sync"],
  [{ desired: drain, served: { ...ready, state: "drain", weight: 3 } }, "in-sync"],
  [{ desired: drain }, "drifted"],
  [{ desired: drain, served: { ...ready, state: "maint" } }, "in-sync"],
  [{ desired: drain, served: null }, "in-sync"],
  [{ desired: out, served: { ...ready, state: "drain", inUse: 1 } }, "in-sync"],
  [{ desired: out, served: { ...ready, state: "drain" } }, "drifted"],
  [{ desired: null }, "drifted"],
  [{ desired: null, served: { ...ready, state: "maint" } }, "in-sync"],
])("a server with %o has sync status %s", ([overrides, match]) => {
  expect(getSyncStatus({ ...server, ...overrides }, true)).toBe(match);
});

test("reports unknown status and no drift when the proxy is unreachable", () => {
  const pool = { name: "web", servers: [{ ...server, served: null }], free: 0 };
  expect(getSyncStatus({ ...server, served: null }, false)).toBe("unknown");
  expect(findDriftedServers([pool], false)).toEqual([]);
  expect(findDriftedServers([pool], true)).toEqual(pool.servers);
});

test.for<[Partial<ServerStatus>, ServerDisplayState]>([
  [{}, "ready"],
  [{ desired: drain, served: { ...ready, state: "drain", inUse: 2 } }, "draining"],
  [{ desired: drain, served: { ...ready, state: "maint", inUse: 2 } }, "draining"],
  [{ desired: drain, served: { ...ready, state: "maint" } }, "drained"],
  [{ desired: drain, served: null }, "drained"],
  [{ desired: { admission: "drain", cause: "maintenance" }, served: null }, "maintenance"],
  [{ desired: out, served: { ...ready, state: "maint" } }, "out"],
  [{ served: null }, "absent"],
])("a server with %o has live state %s", ([overrides, state]) => {
  expect(getServerDisplayState({ ...server, ...overrides })).toBe(state);
});

test("marks a member as drained only when every balancer has confirmed it", () => {
  const withServer = (served: ServerStatus["served"]) =>
    balancerStatus({
      pools: [{ name: "web", free: 0, servers: [{ ...server, desired: drain, served }] }],
    });
  const isDrained = (...balancers: BalancerStatus[]) =>
    markDrainedMembers([memberInfo("web")], { balancers } as unknown as LbStatus)[0]?.isDrained ===
    true;
  expect(isDrained(withServer(null))).toBe(true);
  expect(isDrained(withServer(ready), withServer(null))).toBe(false);
  expect(isDrained({ ...withServer(null), process: null })).toBe(false);
  expect(isDrained()).toBe(false);
});

test("EventStreamReader parses the same events regardless of chunk boundaries", () => {
  const text =
    "retry: 1000\nid: 1-0\n\n: beat\n\nevent: member\nid: 1-1\ndata: {\r\ndata: }\r\n\r\ndata:x\n\nevent: deed\n\n";
  const expected = new EventStreamReader().read(text);
  expect(expected).toEqual([
    { name: "member", data: "{\n}" },
    { name: "message", data: "x" },
  ]);
  fc.assert(
    fc.property(fc.array(fc.integer({ min: 1, max: 9 }), { minLength: 90 }), (sizes) => {
      const reader = new EventStreamReader();
      const events = [];
      let rest = text;
      for (const size of sizes) {
        events.push(...reader.read(rest.slice(0, size)));
        rest = rest.slice(size);
      }
      events.push(...reader.read(rest));
      expect(events).toEqual(expected);
    }),
  );
});

test.for<[number, string]>([
  [0.42, "0.4 ms"],
  [9.96, "10 ms"],
  [999.6, "1 s"],
  [1_440, "1.4 s"],
  [59_600, "1 min"],
  [123_000, "2 min 3 s"],
  [7_200_000, "2 h"],
  [100 * 3_600_000, "4 d 4 h"],
  [Number.NaN, "–"],
])("formats %d ms as %s", ([millis, text]) => {
  expect(formatElapsed(millis)).toBe(text);
});

test("formats ages and name lists, truncates long names and replaces control characters", () => {
  expect(formatTimeAgo(1_500)).toBe("just now");
  expect(formatTimeAgo(3 * 60_000)).toBe("3 min ago");
  expect(formatMemberNames(["a", "b", "c", "d"])).toBe("a, b and 2 more");
  expect(formatMemberNames(["a", "b"])).toBe("a and b");
  expect(truncateMiddle("a-very-long-name-of-a-member", 12)).toBe("a-very-…mber");
  expect([...truncateMiddle("👍".repeat(20), 5)].length).toBe(5);
  expect(sanitizeText("a\u202eb\u0007")).toBe("a\u{fffd}b\u{fffd}");
});

test("the activity chart chooses a time range that covers the event history and counts every event in a bucket", () => {
  const entryAt = (age: number, seq: number): EventHistoryEntry => ({
    seq,
    at: 10_000_000 - age,
    deed: { kind: "leaving", node: "n" },
  });
  const history = [entryAt(20 * 60_000, 1), entryAt(10_000, 2), entryAt(0, 3)];
  const range = chooseTimeRange(history, 10_000_000);
  expect(range).toBe(3_600_000);
  const slots = bucketByTime(history, 10_000_000, range, 60);
  expect(slots.length).toBe(60);
  expect(slots.reduce((sum, { total }) => sum + total, 0)).toBe(3);
  const newest = bucketByTime(history, 9_990_000, 60_000, 60);
  expect(newest.map(({ total }) => total).filter((total) => total > 0)).toEqual([2]);
  expect(newest.at(-1)?.total).toBe(2);
});
