import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { ReadinessMonitor } from "../../../src/supervise/readiness-monitor.js";
import { resolvesWithin, scheduleTimeout } from "../../../src/system/timers.js";

beforeEach(() => void vi.useFakeTimers({ now: 0 }));
afterEach(() => void vi.useRealTimers());

const fast = { latency: 0 };
const slow = { latency: 1_500 };
const hung = { latency: 30_000, failure: "timed out after 30s" };
const refused = { latency: 0, failure: "connection refused" };
const slowError = { ...slow, failure: "status 503" };

/**
 * Monitors an application for a minute. `phases` maps times to its behaviour for the checks that start
 * from then on. `changes` has entries such as `6000 degraded`.
 */
async function monitorApplication(phases, overrides = {}) {
  const config = { interval: 1_000, timeout: 1_000, rise: 1, fall: 3, ...overrides };
  const changes = [];
  const requests = new Set();
  let mostRequests = 0;
  let current = "unready";
  const monitor = new ReadinessMonitor(config, {
    after: scheduleTimeout,
    check: async () => {
      const [, { failure, latency }] = Object.entries(phases).findLast(([at]) => at <= Date.now());
      if (latency === 0) return { failure };
      const result = new Promise((resolve) => scheduleTimeout(latency, () => resolve(failure)));
      const cancel = () => requests.delete(result);
      mostRequests = Math.max(mostRequests, requests.add(result).size);
      void result.then(cancel);
      if (await resolvesWithin(config.timeout, result)) return { failure };
      return { failure: "timed out", open: { result, cancel } };
    },
    onResult: (readiness) => {
      if (readiness !== current) changes.push(`${Date.now()} ${readiness}`);
      current = readiness;
    },
  });
  monitor.start();
  await vi.advanceTimersByTimeAsync(60_000);
  return { changes, monitor, mostRequests, requests };
}

test.for([
  ["responds late", { 1: slow }, ["6000 degraded"]],
  ["hangs", { 1: hung }, ["6000 unready"]],
  ["refuses connections", { 1: refused }, ["3000 unready"]],
  ["returns errors late", { 1: slowError }, ["6000 unready"]],
  ["is late only twice", { 1: slow, 4000: fast }, []],
  ["is late, then refuses connections", { 1: slow, 4000: refused }, ["5000 unready"]],
  ["is silent for 7 s at first", { 1: { latency: 7_000 } }, ["6000 unready", "8000 degraded"]],
])("a ready application that %s", async ([, phases, expected]) => {
  const { changes } = await monitorApplication({ 0: fast, ...phases });
  expect(changes).toEqual(["0 ready", ...expected]);
});

// The last check of the first phase starts at 9.6 s, and has its response at 11.1 s.
test.for([
  ["recovers", { 10000: fast }, ["10800 ready"]],
  ["hangs", { 10000: hung }, ["17100 unready"]],
  ["refuses connections", { 10000: refused }, ["11200 unready"]],
  ["returns errors late", { 10000: slowError }, ["14700 unready"]],
  ["returns one error", { 10000: slowError, 11000: slow }, []],
  ["becomes slower in steps", { 10000: { latency: 5_000 }, 20000: { latency: 9_000 } }, []],
])("a degraded application that %s", async ([, phases, expected]) => {
  const { changes } = await monitorApplication({ 0: slow, ...phases });
  expect(changes).toEqual(["1500 degraded", ...expected]);
});

test("ignores the late successes of an application that has since refused connections", async () => {
  const { changes } = await monitorApplication({ 0: { latency: 5_000 }, 10000: refused });
  expect(changes).toEqual(["5000 degraded", "11200 unready"]);
});

test.for([
  [slow, "3900 degraded"],
  [fast, "400 ready"],
])("with a rise of 3, responses with %j first give %s", async ([behaviour, change]) => {
  const { changes } = await monitorApplication({ 0: behaviour }, { rise: 3 });
  expect(changes).toEqual([change]);
});

test("stays degraded despite jitter with a fall of 1 and a short interval", async () => {
  const phases = { 0: slow, 10000: { latency: 1_600 } };
  const { changes } = await monitorApplication(phases, { fall: 1, interval: 100 });
  expect(changes).toEqual(["1500 degraded"]);
});

test("keeps at most 32 checks open beside the current one, and still detects a recovery", async () => {
  const config = { interval: 50, timeout: 50 };
  const { changes, mostRequests } = await monitorApplication({ 0: hung, 20000: fast }, config);
  expect(mostRequests).toBe(33);
  expect(changes).toEqual(["20000 ready"]);
});

test("closes its open checks and reports nothing after it is stopped", async () => {
  const phases = { 0: hung, 50000: { latency: 20_000 } };
  const { changes, monitor, requests } = await monitorApplication(phases);
  monitor.stop();
  await vi.advanceTimersByTimeAsync(1_000);
  expect(requests.size).toBe(0);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(changes).toEqual([]);
});
