import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { packageRoot } from "#harness/agent-process.js";
import { ManagedProcess } from "#harness/managed-process.js";
import { timeUntil } from "#harness/waiting.js";
import { TrackFile, trackValues } from "../../src/lb/report/track-file.js";
import { missingNamespaces, missingPrograms } from "../support/programs.js";
import { RecordedLog } from "../support/recorded-log.js";
import { startLoad } from "./start-load.js";
import {
  defaultsSection,
  globalSection,
  Haproxy,
  type HaproxyLayout,
  sendSocketCommand,
} from "./support/haproxy.js";
import { formatLoadReport, type LoadReport } from "./support/load-recorder.js";
import { type Host, Network } from "./support/network.js";
import { printMeasurement } from "./support/print-measurement.js";
import { WebProcess } from "./support/web-process.js";

const samples = join(packageRoot, "handlers", "lb");
const shouldSkip =
  missingPrograms("haproxy", "keepalived", "socat").length > 0 || missingNamespaces() !== undefined;

/** The number of concurrent clients, each with at most one request in flight. */
const clients = 10;

/** A host that runs HAProxy and keepalived. */
interface BalancerHost {
  readonly host: Host;
  readonly haproxy: Haproxy;
  readonly keepalived: ManagedProcess;
  readonly track: TrackFile;
}

/** Two balancers share a virtual IP, configured as in handlers/lb/keepalived.conf. */
describe.skipIf(shouldSkip)("virtual IP shared by two balancers", () => {
  const directory = mkdtempSync(join(tmpdir(), "gossipd-vip-"));
  let network: Network;
  let web: WebProcess;
  let balancers: readonly [BalancerHost, BalancerHost];
  let address = "";

  beforeAll(async () => {
    network = new Network(2, { connected: true });
    address = network.ip.replace(/\.254$/, ".100");
    web = await WebProcess.start({ name: "web", ip: network.ip });
    const [hostA, hostB] = [network.host(0), network.host(1)];
    const first = await start(hostA, hostB);
    await timeUntil("the first holds the address", () =>
      first.keepalived.combinedOutput.includes("Entering MASTER STATE"),
    );
    balancers = [first, await start(hostB, hostA)];
  });

  afterEach(() => {
    for (const { track } of balancers) track.set(trackValues.normal);
  });

  afterAll(async () => {
    for (const { keepalived, haproxy } of balancers ?? []) {
      await keepalived.stop();
      await haproxy.stop();
    }
    await web?.child.stop();
    network?.remove();
    rmSync(directory, { recursive: true, force: true });
  });

  async function start(host: Host, peer: Host): Promise<BalancerHost> {
    const haproxy = await Haproxy.start({
      ip: "0.0.0.0",
      within: host.within,
      renderConfig: renderProxyConfig,
    });
    const file = join(directory, `${host.ip}.track`);
    const track = new TrackFile(file, new RecordedLog());
    track.set(trackValues.normal);
    const config = join(directory, `${host.ip}.conf`);
    const sample = readFileSync(join(samples, "keepalived.conf"), "utf8");
    const substitutions: readonly (readonly [string, string])[] = [
      [
        "/etc/gossipd/check-haproxy.sh /run/haproxy/admin.sock",
        `${samples}/check-haproxy.sh ${haproxy.layout.statsSocket}`,
      ],
      ["/run/gossipd/address", file],
      // With the sample's interval, a keepalived that is not scheduled for 0.4 s loses the address.
      ["advert_int 0.1", "advert_int 0.5"],
      ["192.0.2.11", host.ip],
      ["192.0.2.12", peer.ip],
      ["192.0.2.10/24", `${address}/24`],
    ];
    writeFileSync(
      config,
      substitutions.reduce((text, [from, to]) => replaceRequired(text, from, to), sample),
    );
    const pids = ["-p", "-r", "-c"].flatMap((flag) => [
      flag,
      join(directory, `${host.ip}${flag}.pid`),
    ]);
    const keepalived = new ManagedProcess(
      "keepalived",
      ["keepalived", "-n", "-l", "-P", "-f", config, ...pids],
      {
        within: host.within,
        env: { PATH: `${process.env.PATH}:/usr/sbin:/sbin` },
      },
    );
    await keepalived.waitFor("knows its place", () =>
      keepalived.combinedOutput.includes("BACKUP STATE"),
    );
    return { host, haproxy, keepalived, track };
  }

  const renderProxyConfig = (layout: HaproxyLayout): string => `${globalSection(layout)}
${defaultsSection}
frontend users
    bind :${layout.port}
    default_backend web

backend web
    server web ${web.address}
`;

  /** Waits until exactly one balancer holds the virtual IP, and returns it. */
  async function findHolder(): Promise<BalancerHost> {
    let found: BalancerHost[] = [];
    await timeUntil("one of them has the address", async () => {
      found = [];
      for (const balancer of balancers) {
        const [program, ...rest] = balancer.host.within;
        const ipCommand = new ManagedProcess("ip", [
          program as string,
          ...rest,
          "ip",
          "-o",
          "addr",
          "show",
          "dev",
          "eth0",
        ]);
        await ipCommand.ended;
        if (ipCommand.combinedOutput.includes(`${address}/`)) found.push(balancer);
      }
      return found.length === 1;
    });
    return found[0] as BalancerHost;
  }

  async function waitForHolder(expected: BalancerHost): Promise<void> {
    const isHolder = async (): Promise<boolean> => (await findHolder()) === expected;
    await timeUntil(`${expected.host.ip} has the address`, isHolder, { interval: 50 });
  }

  const peerOf = (balancer: BalancerHost): BalancerHost =>
    balancers[0] === balancer ? balancers[1] : balancers[0];

  /**
   * Applies `change` under load and waits until `to` has the address and answers. Requests outside that
   * window must not be lost. The length of the window depends on keepalived and on the machine.
   */
  async function moveAddress(to: BalancerHost, change: () => void): Promise<LoadReport> {
    const load = startLoad({
      target: { host: address, port: balancers[0].haproxy.layout.port },
      clients: { fresh: clients },
      rate: 100,
    });
    await load.waitForRequests(50);
    const changedAt = performance.now();
    change();
    await waitForHolder(to);
    const movedAt = performance.now();
    await timeUntil("the new holder answers", () => load.servedBy(movedAt).length > 0);
    const settledAt = performance.now();
    await load.waitForRequests(100);
    const report = await load.stop();
    printMeasurement(
      `address at ${to.host.ip} after ${(settledAt - changedAt).toFixed()} ms: ${formatLoadReport(report)}`,
    );
    expect(
      report.lost.filter(({ endedAt, sentAt }) => endedAt < changedAt || sentAt > settledAt),
    ).toEqual([]);
    return report;
  }

  /** Applies `change` under load and expects the address to stay with `current`, without any loss. */
  async function expectNoMove(current: BalancerHost, change: () => void): Promise<void> {
    const load = startLoad({
      target: { host: address, port: current.haproxy.layout.port },
      clients: { fresh: clients },
      rate: 100,
    });
    change();
    // At this rate that takes at least 2.5 s, which is longer than a takeover.
    await load.waitForRequests(250);
    expect((await load.stop()).losses).toEqual({});
    expect(await findHolder()).toBe(current);
  }

  test("a planned handover affects only requests in flight, and the address does not move back", async () => {
    for (let round = 0; round < 2; round += 1) {
      const to = peerOf(await findHolder());
      const { lost } = await moveAddress(to, () => to.track.set(trackValues.preferred));
      // Connections do not move with the address, so each client can lose the one that it has open.
      expect(lost.length).toBeLessThanOrEqual(clients);
      // The new holder resets such a connection. A timeout would mean that nobody held the address.
      expect(lost.filter(({ failure }) => failure === "timeout")).toEqual([]);
      await expectNoMove(to, () => to.track.set(trackValues.normal));
    }
  });

  test("an unfit balancer releases the virtual IP and can take it back after recovering", async () => {
    const from = await findHolder();
    const to = peerOf(from);
    await moveAddress(to, () => from.track.set(trackValues.unfit));
    from.track.set(trackValues.normal);
    await moveAddress(from, () => to.track.set(trackValues.unfit));
  });

  test("fails over when a balancer's link goes down and has one holder after it returns", async () => {
    const from = await findHolder();
    try {
      await moveAddress(peerOf(from), () => network.setLink(from.host, false));
    } finally {
      network.setLink(from.host, true);
    }
    await expectNoMove(await findHolder(), () => {});
  });

  test("fails over through keepalived's check script when HAProxy dies", async () => {
    const from = await findHolder();
    const pid = from.haproxy.child.pid;
    expect(await sendSocketCommand(from.haproxy.layout.statsSocket, "show info")).toContain("Pid:");
    process.kill(pid, "SIGKILL");
    try {
      await waitForHolder(peerOf(from));
    } finally {
      await from.haproxy.run();
    }
  });
});

function replaceRequired(text: string, from: string, to: string): string {
  expect(text).toContain(from);
  return text.replaceAll(from, to);
}
