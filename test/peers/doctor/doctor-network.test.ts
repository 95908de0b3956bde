import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import {
  type DoctorResult,
  formatFindings,
  listFailures,
} from "../../support/cli/doctor-command.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { type DropRule, type Host, Network } from "../../traffic/support/network.ts";
import { WebProcess } from "../../traffic/support/web-process.ts";

const missing = missingPrograms("ip");
const shouldSkip = missing.length > 0 || process.getuid?.() !== 0;

/** Three hosts in network namespaces. Doctor runs on the first. */
describe.skipIf(shouldSkip)("doctor network checks", () => {
  const directory = createTempDir("doctor");
  const agents: Agent[] = [];
  const cleanups: (() => void)[] = [];
  const webs: WebProcess[] = [];
  let network: Network;
  let hosts: readonly [Host, Host, Host];

  beforeAll(async () => {
    network = new Network(3, { connected: true });
    hosts = [network.host(0), network.host(1), network.host(2)];
    // No agent reconnects to a failed member by itself, so a partition lasts until the test heals it.
    const config = join(directory, "agent.json");
    writeFileSync(config, JSON.stringify({ reconnect_interval: "24h" }));
    for (const [index, { ip, within }] of hosts.entries()) {
      const join = index === 0 ? [] : [`-join=${hosts[0].ip}`];
      const args = ["-profile=local", `-config-file=${config}`, "-tag=port=8080", ...join];
      agents.push(await Agent.start({ kind: "gossipd", name: `m${index}`, ip, within, args }));
    }
    await waitForMemberStatuses(agents.slice(0, 1), { m1: "alive", m2: "alive" });
  });

  afterEach(async () => {
    for (const cleanup of cleanups.splice(0)) cleanup();
    for (const web of webs.splice(0)) await web.child.kill();
    await eventually("every agent sees all members alive", async () => {
      const views = await Promise.all(agents.map((agent) => agent.statuses()));
      if (views.every((view) => Object.values(view).join() === "alive,alive,alive")) return true;
      await agents[0]?.cli(["join", hosts[1].ip, hosts[2].ip]);
      return false;
    });
  });

  afterAll(async () => {
    for (const agent of agents) await agent.end();
    network?.remove();
    removeTempDir(directory);
  });

  /** Drops the matching packets until the test ends. */
  function dropPackets(...rules: readonly DropRule[]): void {
    cleanups.push(network.drop(...rules));
  }

  async function runDoctorOnHost(...flags: readonly string[]): Promise<DoctorResult> {
    const [{ ip: localIp, within }] = hosts;
    const doctorArgs = ["doctor", `-rpc-addr=${localIp}:7373`, "-format=json", ...flags] as const;
    const child = new ManagedProcess("doctor", [process.execPath, gossipdBin, ...doctorArgs], {
      within,
    });
    const code = (await child.exited) ?? Number.NaN;
    return { code, ...(JSON.parse(child.combinedOutput) as Omit<DoctorResult, "code">) };
  }

  /**
   * Reruns doctor until it reports `finding`. The fault must last until the end of the test. Doctor
   * gives each probe 900 ms, and reports a different finding if a starved agent responds later than
   * that.
   */
  async function waitForFinding(
    finding: string,
    ...flags: readonly string[]
  ): Promise<DoctorResult> {
    let last = "";
    return await eventually(
      `doctor reports "${finding}"`,
      async () => {
        const result = await runDoctorOnHost(...flags);
        last = formatFindings(result);
        return last.includes(finding) && result;
      },
      { last: () => last },
    );
  }

  /**
   * Writes an HAProxy config with one server on the second host and returns the flag that selects
   * it.
   */
  function writeProxyConfig(port: number): string {
    const file = join(directory, "haproxy.cfg");
    writeFileSync(
      file,
      `defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1s\n  timeout server 1s\nbackend web\n  server one ${hosts[1].ip}:${port}\n`,
    );
    return `-proxy-config=${file}`;
  }

  test("reports no problems on a healthy network", async () => {
    const reached = `${hosts[0].ip}:7946 is reachable over TCP and UDP (checked from 2 peers)`;
    await eventually("both peers confirm the address and nothing is wrong", async () => {
      const { code, findings } = await runDoctorOnHost();
      return code === 0 && findings.some(({ found }) => found === reached);
    });
  });

  test("names a peer that is reachable over TCP but not UDP", async () => {
    for (const from of [hosts[0], hosts[2]]) {
      dropPackets({ from, to: hosts[1], protocol: "udp", port: 7_946 });
    }
    const result = await waitForFinding(`m1 at ${hosts[1].ip}:7946: unreachable over UDP`);
    expect(result.code).toBe(1);
  });

  test("reports that inbound UDP to the local host is blocked", async () => {
    for (const from of [hosts[1], hosts[2]]) {
      dropPackets({ from, to: hosts[0], protocol: "udp", port: 7_946 });
    }
    const result = await waitForFinding(
      "no acknowledgement from m1, m2, although direct probes succeed",
    );
    expect(formatFindings(result)).toContain(
      "a firewall on this host is probably dropping UDP packets",
    );
  });

  test("names a single peer whose UDP packets do not arrive", async () => {
    dropPackets({ from: hosts[2], to: hosts[0], protocol: "udp", port: 7_946 });
    await waitForFinding("no acknowledgement from m2");
  });

  test("distinguishes a remote service that is stopped, on another port, bound to loopback or firewalled", async () => {
    const notRunning = formatFindings(await runDoctorOnHost(writeProxyConfig(8080)));
    expect(notRunning).toContain(`server web/one at ${hosts[1].ip}:8080\nconnection refused`);
    expect(notRunning).toContain("start the service on m1");
    const { ip: address, within } = hosts[1];
    webs.push(await WebProcess.start({ name: "m1", ip: address, port: 8081, within }));
    const wrongPort = formatFindings(await runDoctorOnHost(writeProxyConfig(8080)));
    expect(wrongPort).toContain("the port may be wrong: 8081 is open on m1, but 8080 is not");
    expect(wrongPort).toContain(
      "on m1: if the service uses port 8081, run: gossipd tags -set port=8081",
    );
    webs.push(await WebProcess.start({ name: "m1", ip: "127.0.0.1", port: 8082, within }));
    const loopbackOnly = formatFindings(await runDoctorOnHost(writeProxyConfig(8082)));
    expect(loopbackOnly).toContain("the service on m1 listens on port 8082 on loopback only");
    dropPackets({ from: hosts[0], to: hosts[1], protocol: "tcp", port: 8081 });
    const firewalled = await runDoctorOnHost(writeProxyConfig(8081));
    expect(formatFindings(firewalled)).toContain("connection timed out");
    expect(formatFindings(firewalled)).toContain("allow TCP port 8081 on m1");
    expect(listFailures(firewalled).at(-1)).toMatch(/^pool: .*HAProxy returns 503/);
  });

  test("reports a partition when a failed member still responds", async () => {
    // m2 answers probes, but cannot send to a gossip port, so its refutation reaches nobody.
    for (const protocol of ["udp", "tcp"] as const)
      dropPackets({ from: hosts[2], protocol, port: 7_946 });
    const endIsolation = network.isolate(hosts[2], 7_946);
    try {
      await waitForMemberStatuses(agents.slice(0, 2), { m2: "failed" });
    } finally {
      endIsolation();
    }
    const result = await waitForFinding("marked as failed, but an agent responds at that address");
    expect(formatFindings(result)).toContain(
      `gossipd join -rpc-addr=${hosts[0].ip}:7373 ${hosts[2].ip}:7946`,
    );
  });

  test("reports a failed member whose host accepts connections but does not respond", async () => {
    agents[2]?.freeze();
    cleanups.push(() => agents[2]?.thaw());
    await waitForMemberStatuses(agents.slice(0, 1), { m2: "failed" });
    const stopped = formatFindings(await runDoctorOnHost());
    expect(stopped).toMatch(
      /member m2 at \S+\nmarked as failed and not responding \(connected, but no reply\)/,
    );
  });
});
