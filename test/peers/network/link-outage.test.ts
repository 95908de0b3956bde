import { execFileSync } from "node:child_process";
import { expect, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { agentCommands } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { type Host, Network } from "../../traffic/support/network.ts";

const shouldSkip = missingPrograms("ip").length > 0 || process.getuid?.() !== 0;

/** Starts an agent that chooses its own address. */
function startAgent(name: string, { within }: Host, ...flags: string[]): ManagedProcess {
  const agent = new ManagedProcess(
    name,
    [...agentCommands.gossipd, "agent", `-node=${name}`, ...flags],
    { within },
  );
  onTestFinished(() => agent.kill());
  return agent;
}

function runIp({ within }: Host, command: string): void {
  execFileSync("env", [...within, "ip", ...command.split(" ")]);
}

test.skipIf(shouldSkip)(
  "an agent returns from a new uplink to its private address, and keeps that in the next outage",
  async () => {
    const network = new Network(2);
    onTestFinished(() => network.remove());
    const [lbHost, webHost] = [network.host(0), network.host(1)];
    startAgent("lb", lbHost);
    const web = startAgent("web", webHost, `-retry-join=${lbHost.ip}`, "-retry-interval=1s");
    const listMoves = () =>
      Array.from(web.stdout.matchAll(/Host address changed .* to (\S+):/g), ([, ip]) => ip);
    const waitForStatus = async (status: string): Promise<void> => {
      const list = () =>
        runCli("gossipd", ["members", `-status=${status}`], { within: lbHost.within });
      await expect
        .poll(async () => (await list()).stdout, { interval: 500 })
        .toContain(`${webHost.ip}:7946`);
    };
    await waitForStatus("alive");

    // The interface `sink` is a dead end, like an uplink from which the cluster cannot be reached.
    runIp(webHost, "addr add 192.0.2.2/24 dev sink");
    runIp(webHost, "route add default via 192.0.2.1");
    runIp(webHost, "link set eth0 down");
    await expect.poll(listMoves).toEqual(["192.0.2.2"]);
    runIp(webHost, "link set eth0 up");
    await expect.poll(listMoves).toEqual(["192.0.2.2", webHost.ip]);
    await waitForStatus("alive");

    runIp(webHost, "link set eth0 down");
    await waitForStatus("failed");
    runIp(webHost, "link set eth0 up");
    await waitForStatus("alive");
    expect(listMoves()).toEqual(["192.0.2.2", webHost.ip]);
  },
);
