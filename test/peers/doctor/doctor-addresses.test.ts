import { execFileSync } from "node:child_process";
import { describe, expect, onTestFinished, test } from "vitest";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { type Host, Network } from "../../traffic/support/network.ts";

const shouldSkip = missingPrograms("ip").length > 0 || process.getuid?.() !== 0;

/** An address that every host has, and that no other host can reach, as on a container bridge. */
const bridgeIp = "172.17.0.2";

/** Creates two hosts, which are removed when the test finishes. */
function createHosts(): { network: Network; first: Host; second: Host } {
  const network = new Network(2);
  onTestFinished(() => network.remove());
  for (const { within } of network.hosts) {
    const [program = "", ...args] = within;
    execFileSync(program, [...args, "ip", "addr", "add", `${bridgeIp}/16`, "dev", "sink"]);
  }
  return { network, first: network.host(0), second: network.host(1) };
}

function startOn({ within }: Host, ...args: readonly string[]): ManagedProcess {
  const child = new ManagedProcess("gossipd", [process.execPath, gossipdBin, ...args], { within });
  onTestFinished(() => child.kill());
  return child;
}

/** Reruns a command until its output includes `text`, and returns that output. */
async function waitForOutput(host: Host, command: string, text: string): Promise<string> {
  let last = "";
  const run = async (): Promise<string | false> => {
    const child = startOn(host, command);
    await child.exited;
    last = child.combinedOutput;
    return last.includes(text) && last;
  };
  return await eventually(`${command} reports "${text}"`, run, { last: () => last });
}

describe.skipIf(shouldSkip)("wrong advertised addresses", () => {
  test.for([
    [bridgeIp, "this host is on several networks"],
    ["192.0.2.7", "does not belong to this host"],
    [":32001", "depends on port forwarding"],
  ] as const)("doctor blames -advertise %s instead of a firewall", async ([address, cause]) => {
    const { first, second } = createHosts();
    startOn(first, "agent", "-node=a", `-bind=${first.ip}`);
    const join = [`-retry-join=${first.ip}`, "-retry-interval=1s"];
    startOn(second, "agent", "-node=b", `-advertise=${address}`, ...join);
    expect(await waitForOutput(second, "doctor", cause)).not.toMatch(/firewall|iptables/);
  });

  test("the log, health and doctor name two members with one address", async () => {
    const { first, second } = createHosts();
    const flags = [`-advertise=${bridgeIp}`, "-retry-interval=1s"];
    startOn(first, "agent", "-node=a", ...flags);
    const agent = startOn(second, "agent", "-node=b", ...flags, `-retry-join=${first.ip}`);
    await waitForOutput(second, "health", "but a advertises this agent's address");
    const report = await waitForOutput(second, "doctor", "2 members advertise the same address");
    expect(report).not.toMatch(/firewall|iptables/);
    await eventually("the agent warns", () => agent.combinedOutput.includes("probes itself"));
  });

  test("plain doctor reports a seed of the running agent that drops its packets", async () => {
    const { first, network, second } = createHosts();
    network.drop({ from: second, to: first });
    startOn(second, "agent", "-node=b", `-retry-join=${first.ip}`);
    const report = await waitForOutput(second, "doctor", `1. seed ${first.ip}`);
    expect(report).toContain("a firewall is dropping packets");
  });
});
