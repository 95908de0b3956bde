import { expect, test } from "vitest";
import { hours, minutes } from "../../../src/base/units.js";
import { SerfCluster } from "../../support/cluster/serf-cluster.js";

/** Starts a cluster of three, from which `db`, on host 1, leaves and exits. */
function leave(kind, options = {}) {
  const cluster = new SerfCluster();
  const [db, lb] = cluster.addJoined(["db", "lb", "web"], { requestsReconnect: true, ...options });
  lb.events.length = 0;
  db.serf.leave(cluster.now, () => {}, kind);
  cluster.runUntil(() => db.serf.state === "left", 20_000);
  cluster.kill(db);
  cluster.run(5_000);
  return { cluster, lb };
}

function isFound(cluster, within = minutes(3), name = "db") {
  const restarted = cluster.add(name, { host: 1 });
  cluster.run(within);
  return restarted.view.lb === "alive";
}

test("a member without a way back counts as left, and is found soon after a quick restart", () => {
  const { cluster, lb } = leave("restart", { reconnectInterval: hours(1) });
  expect(lb.view.db).toBe("left");
  expect(isFound(cluster, 5_000)).toBe(true);
  expect(lb.memberEvents).toEqual(["member-leave db", "member-join db"]);
  expect(lb.view.db).toBe("alive");
});

test("the request to reconnect survives ten minutes of push/pulls", () => {
  const { cluster } = leave("restart");
  cluster.run(minutes(10));
  expect(isFound(cluster)).toBe(true);
});

test.for([
  ["left permanently", "permanent", {}],
  ["has a way back", "restart", { requestsReconnect: false }],
  ["was away for longer than the reconnect timeout", "restart", { reconnectTimeout: 4_000 }],
])("nobody looks for a member that %s", ([, kind, options]) => {
  expect(isFound(leave(kind, options).cluster)).toBe(false);
});

test("force-leave ends the search on every member", () => {
  const { cluster, lb } = leave("restart");
  cluster.run(minutes(3));
  lb.serf.forceLeave(cluster.now, "db", false, () => {});
  cluster.run(2_000);
  expect(isFound(cluster)).toBe(false);
});

test("a node with another name that takes over the address is not joined", () => {
  expect(isFound(leave("restart").cluster, minutes(3), "stranger")).toBe(false);
});
