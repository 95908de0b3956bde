import { describe, expect, onTestFinished, test, vi } from "vitest";
import { freshIp } from "../../support/harness/loopback.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { HaproxyScenario } from "../haproxy/scenario.ts";
import { makeServer, NginxDriverHarness } from "../nginx/driver-harness.ts";

// HAProxy 3.3.0 keeps its signals blocked after a failed reload. These tests run any version of a
// proxy, and only falsify its master's signal mask.

const blockingPids = vi.hoisted(() => new Set<number>());

vi.mock("../../../src/system/processes/processes.ts", async (original) => {
  const actual = await original<typeof import("../../../src/system/processes/processes.ts")>();
  const readProcStatusBitmask: typeof actual.readProcStatusBitmask = (pid, field) =>
    field === "SigBlk" && blockingPids.has(pid) ? -1n : actual.readProcStatusBitmask(pid, field);
  return { ...actual, readProcStatusBitmask };
});

function blockSignals(pid: number): void {
  blockingPids.add(pid);
  onTestFinished(() => blockingPids.clear());
}

/** Takes control of the drivers' clock. Returns a function that makes it jump ahead. */
function controlClock(): (minutes: number) => void {
  const readClock = performance.now.bind(performance);
  let offset = 0;
  const spy = vi.spyOn(performance, "now").mockImplementation(() => readClock() + offset);
  onTestFinished(() => spy.mockRestore());
  return (minutes) => {
    offset += minutes * 60_000;
  };
}

describe.skipIf(missingPrograms("haproxy").length > 0)("HAProxy with blocked signals", () => {
  const startWithoutMasterSocket = (keys: object) =>
    HaproxyScenario.start({
      balancer: ({ pidFile }) => ({ master_socket: undefined, pid_file: pidFile, ...keys }),
    });

  test("is reloaded at once if its master socket responds", async () => {
    const scenario = await HaproxyScenario.start({ balancer: () => ({ mode: "reload" }) });
    const { haproxy, harness } = scenario;
    await harness.converge(scenario.desired("ready"));
    blockSignals(haproxy.child.pid);
    await harness.converge(scenario.desired("drain", "ready"));
    expect((await harness.observe()).awaiting).toBeUndefined();
    expect(await scenario.listResponders()).toEqual(["web2"]);
  });

  test("counts as reloading for reload_timeout if it has no master socket", async () => {
    const skip = controlClock();
    const { haproxy, harness } = await startWithoutMasterSocket({ reload_timeout: "10m" });
    blockSignals(haproxy.child.pid);
    const observe = async () => (await harness.observe()).awaiting;
    expect(await observe()).toBe("HAProxy to finish reloading");
    skip(5);
    expect(await observe()).toBe("HAProxy to finish reloading");
    skip(5);
    expect([await observe(), await observe()]).toEqual([undefined, undefined]);
    expect(harness.log.messagesAt("warn")).toEqual([expect.stringContaining("reload_timeout")]);

    blockingPids.clear();
    await observe();
    blockSignals(haproxy.child.pid);
    expect(await observe()).toBe("HAProxy to finish reloading");
  });

  test("is reported as impossible to reload if it has no master socket", async () => {
    const skip = controlClock();
    const scenario = await startWithoutMasterSocket({ mode: "reload", reload_timeout: "100ms" });
    const { haproxy, harness } = scenario;
    blockSignals(haproxy.child.pid);
    await expect(harness.converge(scenario.desired("ready"))).rejects.toThrow("already reloading");
    skip(1);
    await expect(harness.converge(scenario.desired("ready"))).rejects.toThrow(
      "does not accept SIGUSR2",
    );
  });
});

test.skipIf(missingPrograms("nginx").length > 0)(
  "nginx with blocked signals counts as reloading for a limited time after its workers changed",
  async () => {
    const skip = controlClock();
    const ip = freshIp();
    const harness = await NginxDriverHarness.start({ ip, overrides: { reload_timeout: "10m" } });
    const { process: before } = await harness.apply([makeServer("web1", ip, 9001)]);
    const { nginx, proxy } = harness;
    blockSignals(nginx.child.pid);
    expect((await proxy.observe()).awaiting).toBe("nginx to finish reloading");
    skip(10);
    expect((await proxy.observe()).awaiting).toBeUndefined();

    process.kill(nginx.child.pid, "SIGHUP");
    await expect
      .poll(() => proxy.observe())
      .toSatisfy(({ awaiting, process }) => process !== before && awaiting !== undefined);
  },
);
