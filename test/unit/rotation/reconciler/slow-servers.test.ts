import { expect, test } from "vitest";
import { formatLbStatus } from "../../../../src/cli/lb/status-format.ts";
import { decodeFilelessConfig } from "../../../../src/rotation/config/config-file.ts";
import { summarizeVerdicts } from "../../../../src/rotation/model/verdict.ts";
import { VirtualBalancer } from "../../../support/lb/virtual-balancer.ts";

const ready = { state: "ready" };
const slow = { state: "starting", degraded: "slow" };
const failing = { ...slow, degraded: "failing" };
const never = Number.POSITIVE_INFINITY;

/** Creates a balancer with the `probe` keys of lb.json. Its servers accept every connection. */
function createSite(probe = {}) {
  const keys = { name: "edge", pools: [{ members: "role=web", port: 80, probe }] };
  const [{ pools }] = decodeFilelessConfig(keys, { kind: "handlers" }, "test").balancers;
  const latencies = new Map();
  const signals = [];
  const harness = new VirtualBalancer({ pools }, true, {
    probe: async ({ extended, ip, probe: { path, timeout, tries }, signal }) => {
      if (signal) signals.push(signal);
      const latency = path === undefined ? 1 : latencies.get(ip);
      const limit = extended ? timeout : timeout * tries;
      const aborted = new Promise((resolve) => signal?.addEventListener("abort", resolve));
      await Promise.race([aborted, harness.host.sleep(latency < timeout ? latency : limit)]);
      return latency < timeout && !signal?.aborted ? "" : undefined;
    },
  });
  harness.pushView();
  const set = (number, latency, tags = {}, changes = {}) => {
    latencies.set(`10.0.0.${number}`, latency);
    const allTags = new Map(Object.entries({ role: "web", ...tags }));
    harness.setMember(`web${number}`, { tags: allTags, ...changes });
  };
  /** Returns the servers that the proxy has in rotation after `duration`. */
  const rotationAfter = async (duration) => {
    await harness.host.advance(duration);
    const { servers } = harness.status.pools[0];
    return servers.filter(({ served }) => served?.state === "ready").map(({ node }) => node);
  };
  return { harness, rotationAfter, set, signals };
}

test.for([
  [300, {}, {}, true],
  [1_500, {}, {}, false],
  [1_500, ready, {}, true],
  [never, ready, {}, false],
  [1_500, slow, {}, false],
  [300, ready, { timeout: "200ms" }, false],
])(
  "beside a fast server, one with %d ms, the tags %j and the probe %j is admitted: %s",
  async ([latency, tags, probe, isAdmitted]) => {
    const { rotationAfter, set } = createSite(probe);
    set(1, 1);
    await rotationAfter(3_000);
    set(2, latency, tags);
    for (const duration of [3_000, 35_000])
      expect(await rotationAfter(duration)).toEqual(isAdmitted ? ["web1", "web2"] : ["web1"]);
  },
);

test("admits a needed degraded server when it has responded, and not before", async () => {
  const { rotationAfter, set } = createSite();
  set(1, 1_200, slow);
  await rotationAfter(5_000);
  set(2, 7_000, { ...slow, degraded: "cold" });
  expect(await rotationAfter(6_900)).toEqual(["web1"]);
  expect(await rotationAfter(1_000)).toEqual(["web1", "web2"]);
});

test.for([
  [300, ["web1", "web2"]],
  [1, ["web1"]],
])("if the first server of a new pool needs %d ms, %j stay in rotation", async ([first, kept]) => {
  const { rotationAfter, set } = createSite();
  await rotationAfter(3_000);
  set(1, first, ready);
  set(2, 5_000, ready);
  expect(await rotationAfter(3_000)).toEqual(kept);
});

test("admits a recovered server although its extended check is never answered", async () => {
  const { rotationAfter, set } = createSite();
  set(1, 1);
  set(2, never, ready);
  expect(await rotationAfter(5_000)).toEqual(["web1"]);
  set(2, 1, ready);
  expect(await rotationAfter(2_000)).toEqual(["web1", "web2"]);
});

test("removes a suspect within a second beside 60 extended checks, and aborts those on stop", async () => {
  const { harness, rotationAfter, set, signals } = createSite();
  for (const number of [1, 2]) set(number, 1, ready);
  await rotationAfter(3_000);
  for (let number = 10; number < 70; number += 1) set(number, 20_000, slow);
  await rotationAfter(1_000);
  set(2, never, ready, { suspected: true });
  expect(await rotationAfter(1_000)).toEqual(["web1"]);
  await harness.stop();
  expect(signals.map(({ aborted }) => aborted)).toEqual(Array(51).fill(true));
});

test("disputes a failure beside 60 extended checks", async () => {
  const { rotationAfter, set } = createSite();
  for (const number of [1, 2]) set(number, 1, ready);
  await rotationAfter(3_000);
  for (let number = 10; number < 70; number += 1) set(number, 20_000, slow);
  await rotationAfter(1_000);
  set(2, 1, ready, { status: "failed" });
  expect(await rotationAfter(1_000)).toEqual(["web1", "web2"]);
});

test("aborts a new server's extended check when its member starts to drain", async () => {
  const { rotationAfter, set, signals } = createSite();
  set(1, 1);
  await rotationAfter(3_000);
  set(2, never, ready);
  await rotationAfter(3_000);
  expect(signals).toMatchObject([{ aborted: false }]);
  set(2, never, { state: "draining" });
  await rotationAfter(500);
  expect(signals).toMatchObject([{ aborted: true }]);
});

test("returns stalled servers to rotation when the last ready one stalls too", async () => {
  const { rotationAfter, set } = createSite();
  for (const number of [1, 2, 3]) set(number, 1, ready);
  await rotationAfter(3_000);
  for (const number of [1, 2]) set(number, never, failing);
  expect(await rotationAfter(2_000)).toEqual(["web3"]);
  set(3, never, failing);
  expect(await rotationAfter(200)).toEqual(["web1", "web2", "web3"]);
});

test.for([
  [400, {}, true],
  [1_900, {}, true],
  [2_100, {}, false],
  [400, { timeout: "200ms" }, false],
])(
  "a suspect that needs %d ms with the probe %j is suspended, and disputes its failure: %s",
  async ([latency, probe, isDisputed]) => {
    const { rotationAfter, set } = createSite(probe);
    for (const number of [1, 2]) set(number, 1, ready);
    await rotationAfter(3_000);
    set(2, latency, ready, { suspected: true });
    expect(await rotationAfter(600)).toEqual(["web1"]);
    await rotationAfter(4_000);
    set(2, latency, ready, { suspected: false, status: "failed" });
    for (const duration of [200, 60_000])
      expect(await rotationAfter(duration)).toEqual(isDisputed ? ["web1", "web2"] : ["web1"]);
  },
);

test("reports whether slow servers are kept in rotation", async () => {
  const { harness, rotationAfter, set } = createSite();
  const describe = () =>
    formatLbStatus({ balancers: [harness.status] }, harness.host.wallClock(), 200);
  set(1, 1_200, slow);
  set(2, 1, ready);
  set(3, 1, { state: "starting" });
  await rotationAfter(5_000);
  expect(describe()).toContain("pool web: 1 slow server out of rotation [web1]");
  expect(describe()).toMatch(/web3 .* application is not passing its readiness checks/);
  expect(describe()).not.toContain("starting");
  set(2, 1_200, slow);
  await rotationAfter(5_000);
  expect(describe()).toContain(
    "Pool web is using 2 slow servers: application is slow (web1, web2)",
  );
  expect(summarizeVerdicts(harness.status.pools[0].servers)).toBe("1 pending, 2 serving (2 slow)");
});
