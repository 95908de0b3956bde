import { Socket } from "node:net";
import { expect, test, vi } from "vitest";
import { PoolRunTracker } from "../../../../src/handlers/script/pool-run-tracker.ts";
import { findClientProcess } from "../../../../src/system/network/client-process.ts";
import {
  isStillRunning,
  listPids,
  readProcessEntries,
} from "../../../../src/system/processes/processes.ts";

vi.mock("../../../../src/system/processes/processes.ts");
vi.mock("../../../../src/system/network/client-process.ts");

const init = { pid: 1, session: 1, startTicks: 0 };
const leftover = { pid: 8, session: 7, startTicks: Number.MAX_SAFE_INTEGER };

/** Returns a host on which a script with the PID 7 ended ten seconds ago. */
function createHost(...processes: readonly (typeof init)[]) {
  const tracker = new PoolRunTracker(() => 10_000);
  const host = {
    processes,
    scans: 0,
    request: () => tracker.identify(new Socket()),
    runScript() {
      tracker.track({ kind: "member-join", members: [] }, { pid: 7 }).endedAt = 0;
    },
  };
  vi.resetAllMocks();
  vi.mocked(listPids).mockImplementation(() => new Set(host.processes.map(({ pid }) => pid)));
  vi.mocked(isStillRunning).mockImplementation((entry) => host.processes.includes(entry));
  vi.mocked(readProcessEntries).mockImplementation(async ([...pids]) => {
    if (pids.includes(init.pid)) host.scans += 1;
    return host.processes.filter(({ pid }) => pids.includes(pid));
  });
  host.runScript();
  return host;
}

test("concurrent and later requests share one scan until the next run", async () => {
  const host = createHost(init);
  await Promise.all([host.request(), host.request()]);
  await host.request();
  expect(host.scans).toBe(1);
  host.runScript();
  await host.request();
  expect(host.scans).toBe(2);
  expect(findClientProcess).not.toHaveBeenCalled();
});

test("stops looking for clients once the last background process has exited", async () => {
  const host = createHost(init, leftover);
  await host.request();
  host.processes = [init];
  for (let count = 0; count < 5; count++) await host.request();
  expect(host.scans).toBe(2);
  expect(findClientProcess).toHaveBeenCalledTimes(2);
});

test("finds a process that is forked during the scan", async () => {
  const host = createHost(init, leftover);
  vi.mocked(listPids).mockReturnValueOnce(new Set([init.pid]));
  vi.mocked(findClientProcess).mockResolvedValue(leftover);
  expect(await host.request()).toEqual({ kind: "leftover" });
});
