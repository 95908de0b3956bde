import { expect, test } from "vitest";
import type { Address } from "../../../src/base/cluster/address.ts";
import { TimerQueue } from "../../../src/base/time/timers.ts";
import { hours, seconds } from "../../../src/base/units.ts";
import { Membership } from "../../../src/serf/membership.ts";
import { startReaper } from "../../../src/serf/reaper.ts";
import { decodeSerfMessage } from "../../../src/wire/serf-codec.ts";
import { createTestSerfContext } from "../../support/cluster/serf-context.ts";
import { createSwimPeer } from "../../support/members.ts";
import { RecordedLog } from "../../support/recorded-log.ts";

/**
 * Starts a reaper with `here` active and `failed` failed members. The random source always returns
 * `chance`.
 */
function setupReaper({ here = 1, failed = 0, chance = 0 }) {
  const timers = new TimerQueue();
  const log = new RecordedLog();
  const reconnects: { now: number; to: Address | undefined }[] = [];
  const reminded: string[] = [];
  const parts = createTestSerfContext({
    timers,
    log,
    random: { next: () => chance },
    swim: {
      sendUser: (_to, bytes) => {
        const message = decodeSerfMessage(bytes);
        if (message.kind === "leave") reminded.push(message.node);
      },
      rejoin: (now, { address }) => void reconnects.push({ now, to: address }),
    },
  });
  const membership = new Membership(parts);
  membership.handleJoin(0, createSwimPeer("self"));
  for (let index = 1; index < here; index += 1)
    membership.handleJoin(0, createSwimPeer(`h${index}`));
  for (let index = 0; index < failed; index += 1) {
    membership.handleJoin(0, createSwimPeer(`f${index}`, { host: 2 + index }));
    membership.handleLeave(0, createSwimPeer(`f${index}`, { host: 2 + index }), "timeout");
  }
  startReaper({ ...parts, membership }, 0);
  const runUntil = (end: number): void => {
    for (let due = timers.deadline(); due !== undefined && due <= end; due = timers.deadline()) {
      timers.runDue(due);
    }
  };
  return { log, membership, reconnects, reminded, runUntil };
}

test.for([
  { here: 10, failed: 0, chance: 0, tried: 0 },
  { here: 10, failed: 2, chance: 0.2, tried: 1 },
  { here: 10, failed: 2, chance: 0.21, tried: 0 },
  { here: 1, failed: 3, chance: 0.99, tried: 1 },
])(
  "makes $tried reconnect attempts with $here active members, $failed failed members and a random draw of $chance",
  (row) => {
    const { log, reconnects, runUntil } = setupReaper(row);
    runUntil(seconds(30));
    expect(reconnects).toHaveLength(row.tried);
    expect(
      log.messagesAt("info").filter((line) => line.startsWith("attempting reconnect to f")),
    ).toHaveLength(row.tried);
  },
);

test.for([
  { here: 1, chance: 0.99, tried: ["failed", "left"] },
  { here: 10, chance: 0.5, tried: ["left"] },
])(
  "tries $tried members separately after a scale-in, with $here active members and a random draw of $chance",
  ({ tried, ...options }) => {
    const { log, membership, runUntil } = setupReaper({ ...options, failed: 1 });
    for (let index = 0; index < 50; index += 1) {
      const worker = createSwimPeer(`worker${index}`, { host: 100 + index });
      const intent = { kind: "leave", ltime: 3, node: worker.name, prune: false, reconnect: true };
      membership.handleJoin(0, worker);
      membership.handleLeaveIntent(0, intent, true);
      membership.handleLeave(0, worker, "leave");
    }
    runUntil(seconds(30));
    const names = log
      .messagesAt("info")
      .flatMap((line) => /reconnect to (\S+)/.exec(line)?.[1] ?? []);
    expect(names.map((name) => membership.get(name).status)).toEqual(tried);
  },
);

test("retries a failed member every 30 s until it is reaped after 24 h", () => {
  const { membership, reconnects, runUntil } = setupReaper({ failed: 1 });
  runUntil(seconds(90));
  const to = createSwimPeer("f0", { host: 2 }).address;
  expect(reconnects).toEqual([30_000, 60_000, 90_000].map((now) => ({ now, to })));
  runUntil(hours(24));
  expect(membership.get("f0")).toBeDefined();
  runUntil(hours(24) + seconds(15));
  expect(membership.get("f0")).toBeUndefined();
});

test("resends the leave intent to a member that stays in the leaving state across two checks", () => {
  const { membership, reminded, runUntil } = setupReaper({ here: 4 });
  const leave = (node: string, ltime: number): void => {
    membership.handleLeaveIntent(0, { kind: "leave", ltime, node, prune: false }, false);
  };
  leave("h1", 3);
  leave("h2", 4);
  leave("self", 5);
  runUntil(seconds(5));
  expect(reminded).toEqual([]);
  membership.handleLeave(seconds(6), createSwimPeer("h2"), "timeout");
  leave("h3", 6);
  runUntil(seconds(10));
  expect(reminded).toEqual(["h1"]);
  membership.handleJoinIntent(seconds(11), { kind: "join", ltime: 7, node: "h1" });
  runUntil(seconds(15));
  expect(reminded).toEqual(["h1", "h3"]);
});

test.for([{ isLeaving: false }, { isLeaving: true }])(
  "does not reconnect to an address that an active member has (leaving: $isLeaving)",
  ({ isLeaving }) => {
    const { membership, reconnects, runUntil } = setupReaper({ failed: 1 });
    membership.handleJoin(0, createSwimPeer("successor", { host: 2 }));
    if (isLeaving)
      membership.handleLeaveIntent(
        0,
        { kind: "leave", ltime: 3, node: "successor", prune: false },
        true,
      );
    runUntil(seconds(30));
    expect(reconnects).toEqual([]);
  },
);
