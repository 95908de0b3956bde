import { expect, test } from "vitest";
import type { Container } from "../../../docker/autoscale/controller/docker.ts";
import { ServerTracker } from "../../../docker/autoscale/controller/server-tracker.ts";
import type { Member, MemberStatus } from "../../../src/lib/members.ts";

const container: Container = {
  id: "c1",
  name: "web-1",
  state: "running",
  status: "Up 2 seconds",
  address: "10.0.0.5",
  createdAt: 0,
};

function member(status: MemberStatus, state?: string, address = "10.0.0.5"): Member {
  const tags = state === undefined ? {} : { state };
  return { name: "web-1", address, port: 7946, status, tags };
}

/**
 * Feeds a sequence of observations (second, member, container overrides) to a tracker and returns
 * the phase after each.
 */
function trackPhases(...observations: [number, Member?, Partial<Container>?][]): string[] {
  const tracker = new ServerTracker(30_000);
  return observations.map(([second, observedMember, overrides]) => {
    const members = observedMember === undefined ? [] : [observedMember];
    const containers = [{ ...container, ...overrides }];
    return tracker.update(1_000 * second, containers, members, new Set())[0]?.phase ?? "none";
  });
}

test("updates a server's lifecycle phase as its container and member start, become unavailable and exit", () => {
  expect(
    trackPhases(
      [0],
      [1, member("alive", "starting")],
      [2, member("alive", "ready")],
      [3, member("alive", "maint")],
      [4, member("alive")],
      [5, member("alive", "draining")],
      [6, member("leaving", "draining")],
      [7, member("left", "draining")],
      [8, member("left", "draining"), { state: "exited" }],
    ),
  ).toEqual(["starting", "starting", "ready", "away", "ready", "away", "away", "away", "ended"]);
});

test('reports the phase "lost" while a server\'s container is running but its member has failed', () => {
  expect(trackPhases([0, member("alive")], [1, member("failed")], [2, member("alive")])).toEqual([
    "ready",
    "lost",
    "ready",
  ]);
});

test("ignores the stale member of an earlier container with the same name", () => {
  expect(
    trackPhases(
      // The same name at another address, then at the same address. Docker reuses both names and
      // addresses.
      [0, member("failed", "ready", "10.0.0.9")],
      [1, member("failed")],
      [2, member("left")],
      [3, member("alive", "starting")],
      [4, member("alive", "ready")],
    ),
  ).toEqual(["starting", "starting", "starting", "starting", "ready"]);
});

test('reports the phase "late" from the start timeout until the server becomes ready', () => {
  expect(
    trackPhases(
      [0],
      [29],
      [30],
      [31, member("alive", "starting")],
      [32, member("alive", "ready")],
      // The application restarts, which starts a new timeout.
      [40, member("alive", "starting")],
      [69, member("alive", "starting")],
      [70, member("alive", "starting")],
    ),
  ).toEqual(["starting", "starting", "late", "late", "ready", "starting", "starting", "late"]);
});

test('reports the phase "stopping" while a container is being stopped, regardless of its member\'s state', () => {
  const tracker = new ServerTracker(30_000);
  const [server] = tracker.update(0, [container], [member("alive")], new Set(["c1"]));
  expect(server?.phase).toBe("stopping");
});
