import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { SupervisedApp } from "../../../src/agent/component.ts";
import { DrainCoordinator } from "../../../src/agent/components/drain.ts";
import { LbComponent } from "../../../src/agent/components/lb-component.ts";
import { ReloadableSettings } from "../../../src/agent/config/reloadable-settings.ts";
import { SnapshotFile } from "../../../src/agent/disk/snapshot-file.ts";
import { MetricsAggregator } from "../../../src/agent/metrics/metrics.ts";
import { MetricsPoller } from "../../../src/agent/metrics/metrics-poller.ts";
import { AddressMonitor } from "../../../src/agent/net/advertise/address-monitor.ts";
import { SerfDriver } from "../../../src/agent/net/sockets/driver.ts";
import { runAgent } from "../../../src/agent/run-agent.ts";
import { AgentStatusReporter } from "../../../src/agent/status/self-status.ts";
import { EventHub } from "../../../src/handlers/dispatch/event-hub.ts";
import { HandlerJournal } from "../../../src/handlers/journal/handler-journal.ts";
import { HttpServer } from "../../../src/http/server.ts";
import { RpcServer } from "../../../src/rpc/server.ts";
import { Serf } from "../../../src/serf/serf.ts";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

/** The components and the lifecycle methods to spy on. */
const components: Readonly<
  Record<string, { readonly of: object; readonly calls: readonly string[] }>
> = {
  serf: { of: Serf.prototype, calls: ["start", "leave"] },
  driver: { of: SerfDriver.prototype, calls: ["stop"] },
  metrics: { of: MetricsAggregator.prototype, calls: ["close"] },
  poll: { of: MetricsPoller.prototype, calls: ["stop"] },
  snapshot: { of: SnapshotFile.prototype, calls: ["close"] },
  standing: { of: AgentStatusReporter.prototype, calls: ["start"] },
  hub: { of: EventHub.prototype, calls: ["setHandlers", "stop"] },
  journal: { of: HandlerJournal.prototype, calls: ["close"] },
  balancing: { of: LbComponent.prototype, calls: ["open", "start", "reload", "stop"] },
  address: { of: AddressMonitor.prototype, calls: ["start", "stop"] },
  rpc: { of: RpcServer.prototype, calls: ["listen", "close"] },
  http: { of: HttpServer.prototype, calls: ["listen", "close"] },
  drain: { of: DrainCoordinator.prototype, calls: ["start", "stop"] },
  settings: { of: ReloadableSettings.prototype, calls: ["reload"] },
};

let calls: string[] = [];

beforeEach(() => {
  calls = [];
  for (const [name, component] of Object.entries(components)) {
    const { of } = component as { of: Record<string, (...args: unknown[]) => unknown> };
    for (const call of component.calls) {
      const original = of[call] as (...args: unknown[]) => unknown;
      vi.spyOn(of, call).mockImplementation(function (this: unknown, ...args) {
        calls.push(`${name}.${call}`);
        return original.apply(this, args);
      });
    }
  }
});

afterEach(() => vi.restoreAllMocks());

/** Returns and clears the recorded calls, one per line. */
function takeCalls(): string {
  return calls.splice(0).join("\n");
}

/**
 * Runs the agent in this process and waits until it is running or has exited. Returns a promise of
 * the exit code. `onOutput` receives everything that the agent prints.
 */
async function startAgent(
  app?: SupervisedApp,
  environment: Readonly<Record<string, string>> = {},
  onOutput: (text: string) => void = () => {},
): Promise<{ code: Promise<number> }> {
  let output = "";
  let hasEnded = false;
  const out = (text: string): void => {
    output += text;
    onOutput(text);
  };
  const ip = freshNet()(1);
  const directory = tempDir();
  const flags = Object.entries({
    node: "a",
    bind: `${ip}:${gossipPort}`,
    "rpc-addr": `${ip}:7373`,
    "http-addr": `${ip}:7380`,
    snapshot: `${directory}/snapshot`,
  }).map(([flag, value]) => ({ flag, value }));
  const code = runAgent(
    { flags, environment },
    { program: "gossipd", out, err: out },
    app && (() => app),
  );
  void code.then(() => {
    hasEnded = true;
  });
  const isRunning = (): boolean => hasEnded || output.includes("Log data will now stream");
  await eventually("it runs", isRunning, { interval: 5 });
  return { code };
}

/** Creates a fake application that exits as soon as it is stopped. */
function createFakeApp(): SupervisedApp {
  return {
    start: () => calls.push("companion.start"),
    signal: () => {},
    recordStopRequest: () => {},
    selectStopSignal: () => "SIGTERM",
    stop: async () => void calls.push("companion.end"),
    kill: () => calls.push("companion.kill"),
    state: undefined as never,
    exited: Promise.resolve(),
    isAwaitingExit: false,
    status: 7,
    stopSignal: "SIGTERM",
  };
}

test("calls the lifecycle hooks in order on start, reload, leave and stop", async () => {
  const { code } = await startAgent(createFakeApp());
  expect(takeCalls()).toMatchInlineSnapshot(`
    "hub.setHandlers
    balancing.open
    serf.start
    standing.start
    balancing.start
    address.start
    rpc.listen
    http.listen
    companion.start"
  `);
  process.emit("SIGHUP");
  await new Promise(setImmediate);
  expect(takeCalls()).toMatchInlineSnapshot(`
    "settings.reload
    hub.setHandlers
    balancing.reload"
  `);
  process.emit("SIGTERM");
  expect(await code).toBe(7);
  expect(takeCalls()).toMatchInlineSnapshot(`
    "drain.start
    address.stop
    balancing.stop
    balancing.stop
    companion.end
    serf.leave
    companion.end
    drain.stop
    balancing.stop
    hub.stop
    journal.close
    http.close
    driver.stop
    snapshot.close
    poll.stop
    metrics.close
    rpc.close"
  `);
});

test("does not start the application if SIGTERM arrives during startup", async () => {
  const { code } = await startAgent(createFakeApp(), {}, (text) => {
    if (text.includes("agent RPC...")) process.emit("SIGTERM");
  });
  await code;
  expect(takeCalls()).not.toContain("companion.start");
});

test("skips the leave broadcast when a second signal arrives during shutdown", async () => {
  const { code } = await startAgent();
  takeCalls();
  process.emit("SIGTERM");
  process.emit("SIGTERM");
  expect(await code).toBe(1);
  expect(takeCalls()).toMatchInlineSnapshot(`
    "drain.start
    address.stop
    balancing.stop
    drain.stop
    driver.stop
    balancing.stop
    hub.stop
    journal.close
    http.close
    driver.stop
    snapshot.close
    poll.stop
    metrics.close
    rpc.close"
  `);
});

test("stops without leaving when leave_on_terminate is false", async () => {
  const { code } = await startAgent(undefined, { GOSSIPD_LEAVE_ON_TERMINATE: "false" });
  takeCalls();
  process.emit("SIGTERM");
  expect(await code).toBe(1);
  expect(takeCalls()).toMatchInlineSnapshot(`
    "drain.stop
    address.stop
    balancing.stop
    driver.stop
    balancing.stop
    hub.stop
    journal.close
    http.close
    driver.stop
    snapshot.close
    poll.stop
    metrics.close
    rpc.close"
  `);
});
