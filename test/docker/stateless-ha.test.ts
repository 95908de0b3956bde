import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { eventually, timeUntil } from "../support/harness/waiting.ts";
import { LoadGenerator } from "../traffic/support/load-client.ts";
import type { LoadReport } from "../traffic/support/load-recorder.ts";
import { docker } from "./support/engine.ts";
import { expectRecovered } from "./support/losses.ts";
import { ComposeProject } from "./support/project.ts";
import { countRequests, recordResult } from "./support/results.ts";

const webs = ["nginx1", "nginx2", "nginx3"];
const balancers = ["balancer1", "balancer2"];
const port = 8080;
/** Each client has at most one request in flight. */
const clientCount = 5;

/**
 * Upper bounds in ms, with a margin over what `npm run bench -- docker` reports. The bound for a
 * killed balancer is still below the five seconds that a failed probe and a suspicion timeout would take.
 */
const maxMillis = { webRestart: 5_000, balancerKilled: 4_000, proxyFailed: 8_000 };

describe.for([
  { manager: "keepalived", file: "docker-compose.yml", network: "172.31.71" },
  { manager: "gossipd", file: "docker-compose.elected.yml", network: "172.31.72" },
])("two balancers sharing a virtual IP managed by $manager", ({ manager, file, network }) => {
  const project = new ComposeProject({ stack: "stateless-ha", file });
  const host = `${network}.100`;
  const stack = `stateless-ha (${manager})`;

  beforeAll(async () => {
    await project.up();
    await timeUntil("all web servers respond", async () => (await countServingWebs()) === 3);
    for (const balancer of balancers) await waitUntilReady(balancer);
  });

  afterEach(async ({ task }) => {
    if (task.result?.state === "fail") process.stdout.write(await project.logs());
  });

  afterAll(async () => {
    await project.down();
  });

  /** Returns the number of distinct web servers that respond through the virtual IP. */
  async function countServingWebs(): Promise<number> {
    const seen = new Set<string | null>();
    for (let count = 0; count < 6; count += 1) seen.add((await probe())?.web ?? null);
    seen.delete(null);
    return seen.size;
  }

  async function probe(): Promise<{ web: string | null; balancer: string | null } | undefined> {
    try {
      const response = await fetch(`http://${host}:${port}/`, {
        signal: AbortSignal.timeout(1_000),
      });
      await response.text();
      const { headers } = response;
      return { web: headers.get("x-served-by"), balancer: headers.get("x-balancer") };
    } catch {
      return undefined;
    }
  }

  async function waitUntilReady(balancer: string): Promise<void> {
    await timeUntil(
      `${balancer} is in sync and has three servers`,
      async () => {
        const output = await project.exec(balancer, "gossipd lb status || :").catch(() => "");
        const ready = output.match(/ready \(alive\) +yes +ready/g) ?? [];
        return output.includes("in sync") && ready.length === 3;
      },
      { interval: 500 },
    );
    // Both keepalived and the election require the proxy to have been healthy for a while.
    await timeUntil(
      `${balancer} is eligible for the virtual IP`,
      async () => {
        const command =
          manager === "gossipd"
            ? "gossipd lb status | grep -Eq '^virtual IP .*(active|ready)'"
            : "grep -qx 0 /run/gossipd/address && pidof keepalived";
        return await project.exec(balancer, command).then(
          () => true,
          () => false,
        );
      },
      { interval: 500 },
    );
  }

  /** Returns the balancer that holds the virtual IP, and the standby. */
  async function findHolder(): Promise<{ holder: string; standby: string }> {
    let holders: string[] = [];
    await timeUntil(
      "exactly one balancer holds the virtual IP",
      async () => {
        holders = [];
        for (const balancer of balancers) {
          const output = await project.exec(balancer, "ip -o addr show").catch(() => "");
          if (output.includes(`inet ${host}/`)) holders.push(balancer);
        }
        return holders.length === 1;
      },
      { interval: 200, last: () => holders },
    );
    const [holder = ""] = holders;
    return { holder, standby: balancers.find((name) => name !== holder) ?? "" };
  }

  /**
   * Sends requests until the load is stopped or the test ends. The default timeout is below the one
   * second after which a dropped SYN is retransmitted, so that a dropped SYN counts as a loss.
   */
  function startLoad(requestTimeout = 500): LoadGenerator {
    const load = LoadGenerator.start({
      target: { host, port },
      clients: { fresh: clientCount },
      rate: 100,
      requestTimeout,
    });
    onTestFinished(async () => void (await load.stop()));
    return load;
  }

  /** Undoes a fault even if the test fails before it does so itself. `undo` must be idempotent. */
  function undoAfterTest(undo: () => Promise<unknown>): void {
    onTestFinished(async () => void (await undo()));
  }

  /**
   * Returns the time in ms from the first lost request to the first response after the last one.
   */
  function measureOutage(load: LoadGenerator, { lost }: LoadReport): number {
    const [first, last] = [lost[0], lost.at(-1)];
    if (first === undefined || last === undefined) return 0;
    const responseTimes = webs.flatMap((web) => load.firstResponseAt(web, last.sentAt) ?? []);
    return Math.min(...responseTimes) - first.sentAt;
  }

  /**
   * Applies `change` under load and keeps the load running until shortly after the stack has
   * settled.
   */
  async function changeUnderLoad(
    change: () => Promise<unknown>,
    waitForSettled: () => Promise<unknown>,
  ) {
    const load = startLoad();
    await load.waitForRequests(50);
    await change();
    await waitForSettled();
    await load.waitForRequests(150);
    const report = await load.stop();
    return { report, outage: measureOutage(load, report) };
  }

  /** Injects a fault under load, and checks that nothing is lost once the stack has `recovered`. */
  async function failOver(inject: () => Promise<unknown>, recovered: () => Promise<unknown>) {
    // This load has the short timeout that is needed to measure the outage.
    const { report, outage: millis } = await changeUnderLoad(inject, recovered);
    await expectRecovered(startLoad(5_000));
    return { report, millis };
  }

  function expectOnlyInFlightLost({ lost, losses }: LoadReport): void {
    // keepalived notifies the old holder before it takes over, so a SYN sent in between must be
    // retransmitted. A reset means that the old holder answered the SYN and the new one received
    // the ACK, so that connection was in flight too.
    const unconnected = lost.filter(
      ({ failure, detail }) => failure === "connect" && detail !== "ECONNRESET",
    );
    expect(unconnected.length, JSON.stringify(losses)).toBeLessThanOrEqual(
      manager === "keepalived" ? clientCount : 0,
    );
    const inFlight = lost.length - unconnected.length;
    expect(inFlight, JSON.stringify(losses)).toBeLessThanOrEqual(clientCount);
  }

  async function waitUntilServing(standby: string): Promise<void> {
    await timeUntil(`${standby} serves`, async () => (await probe())?.balancer === standby, {
      interval: 50,
    });
  }

  test("routes to a web server that restarts at a new address, without DNS", async () => {
    expect(await project.exec("balancer1", "cat /etc/haproxy/haproxy.cfg")).not.toContain(
      "\nresolvers",
    );
    const container = await project.container("nginx1");
    const before = await project.address(container);
    const net = `${project.name}_front`;
    const load = startLoad(5_000);
    await load.waitForRequests(50);
    await docker("stop", container);
    await docker("network", "disconnect", net, container);
    await docker(
      "network",
      "connect",
      "--ip",
      `${network}.50`,
      "--alias",
      "nginx1",
      net,
      container,
    );
    const stopped = performance.now();
    await docker("start", container);
    const started = performance.now();
    await timeUntil(
      "nginx1 serves again",
      () => load.firstResponseAt("nginx1", stopped) !== undefined,
    );
    const millis = (load.firstResponseAt("nginx1", stopped) ?? Number.NaN) - started;
    await load.waitForRequests(100);
    const report = await load.stop();
    expect(await project.address(container)).not.toBe(before);
    recordResult({
      stack,
      scenario: "Web container restarted at a new address",
      measured: "until it serves",
      millis: Math.max(0, millis),
      targetMillis: 2_000,
      requests: countRequests(report),
    });
    expect(report.losses).toEqual({});
    expect(millis).toBeLessThan(maxMillis.webRestart);
  });

  // Connections do not move with the virtual IP. A client that has connected but not yet sent its
  // request at that moment is reset.
  test("a planned move of the virtual IP affects only requests in flight", async () => {
    for (const balancer of balancers) await waitUntilReady(balancer);
    undoAfterTest(() => project.exec("balancer1", "gossipd lb prefer none"));
    for (let round = 0; round < 2; round += 1) {
      const { standby } = await findHolder();
      const command = `gossipd lb prefer ${standby}`;
      const { report } = await changeUnderLoad(
        () => project.exec(standby, command),
        () => waitUntilServing(standby),
      );
      recordResult({
        stack,
        scenario: `Virtual IP moved to ${standby}`,
        measured: "lost requests only",
        requests: countRequests(report),
      });
      expectOnlyInFlightLost(report);
      expect((await findHolder()).holder).toBe(standby);
    }
  });

  test("fails over when the active balancer's container is killed", async () => {
    for (const balancer of balancers) await waitUntilReady(balancer);
    const { holder, standby } = await findHolder();
    const container = await project.container(holder);
    undoAfterTest(() => docker("start", container));
    const { report, millis } = await failOver(
      () => docker("kill", container),
      () => waitUntilServing(standby),
    );
    recordResult({
      stack,
      scenario: "Active balancer killed",
      measured: "outage",
      millis,
      targetMillis: 3_000,
      requests: countRequests(report),
    });
    expect(millis).toBeLessThan(maxMillis.balancerKilled);
    // The restarted balancer becomes a standby and does not preempt.
    await docker("start", container);
    await waitUntilReady(holder);
    expect((await findHolder()).holder).toBe(standby);
  });

  test("serves requests again after the active HAProxy is killed", async () => {
    for (const balancer of balancers) await waitUntilReady(balancer);
    const { holder } = await findHolder();
    const { report, millis } = await failOver(
      () => project.exec(holder, "kill -9 $(pidof haproxy)"),
      // HAProxy can restart and serve requests before the failure has moved the virtual IP, so a
      // response alone does not show that the failover is over.
      async () => {
        await waitUntilReady(holder);
        await findHolder();
        await timeUntil("a proxy serves", async () => (await countServingWebs()) === 3);
      },
    );
    recordResult({
      stack,
      scenario: "Active HAProxy killed",
      measured: "outage",
      millis,
      targetMillis: 3_000,
      requests: countRequests(report),
    });
    expect(millis).toBeLessThan(maxMillis.proxyFailed);
  });

  test("fails over when the active HAProxy hangs", async () => {
    for (const balancer of balancers) await waitUntilReady(balancer);
    const { holder, standby } = await findHolder();
    undoAfterTest(() => project.exec(holder, "kill -CONT $(pidof haproxy) || :"));
    const { report, millis } = await failOver(
      () => project.exec(holder, "kill -STOP $(pidof haproxy)"),
      () => waitUntilServing(standby),
    );
    await project.exec(holder, "kill -CONT $(pidof haproxy)");
    recordResult({
      stack,
      scenario: "Active HAProxy frozen",
      measured: "outage",
      millis,
      targetMillis: 5_000,
      requests: countRequests(report),
    });
    expect(millis).toBeLessThan(maxMillis.proxyFailed);
    await waitUntilReady(holder);
  });

  test("a graceful stop of the active balancer affects only requests in flight", async () => {
    for (const balancer of balancers) await waitUntilReady(balancer);
    const { holder, standby } = await findHolder();
    const container = await project.container(holder);
    undoAfterTest(() => docker("start", container));
    const { report } = await changeUnderLoad(
      async () => {
        // keepalived does not report when it has released the address, so move the address first.
        if (manager === "keepalived") {
          await project.exec(standby, `gossipd lb prefer ${standby}`);
          await timeUntil(
            "the virtual IP has moved",
            async () => (await findHolder()).holder === standby,
          );
        }
        await docker("stop", container);
      },
      () => waitUntilServing(standby),
    );
    recordResult({
      stack,
      scenario: "Active balancer stopped",
      measured: "lost requests only",
      requests: countRequests(report),
    });
    await docker("start", container);
    expectOnlyInFlightLost(report);
    await waitUntilReady(holder);
    if (manager === "gossipd") {
      // While the balancer warms up, it has no desired state, and the command exits with 1 because
      // the two differ.
      const status = await eventually("both balancers agree", () =>
        project.exec(holder, "gossipd lb status -all").catch(() => undefined),
      );
      expect(status).toContain(`${host}/24: held by ${standby}, ${holder} is ready`);
    }
  });
});
