import { expect, onTestFailed, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { agentCommands } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { Network } from "../support/network.ts";
import { printMeasurement } from "../support/print-measurement.ts";
import { Recipe } from "../support/recipe.ts";
import { getApplicationCommand } from "../support/slow-starting-server.ts";
import { expectLosslessDeploys } from "./recipe-site.ts";

const shouldSkip = missingPrograms("haproxy", "ip", "socat").length > 0 || process.getuid?.() !== 0;

function startGossipd(name: string, args: readonly string[], options: object): ManagedProcess {
  const agent = new ManagedProcess(name, [...agentCommands.gossipd, ...args], options);
  onTestFinished(() => agent.kill());
  onTestFailed(() => printMeasurement(agent.combinedOutput.slice(-4_000)));
  return agent;
}

test.skipIf(shouldSkip)(
  "the README's recipe deploys on an IPv6-only network without an address flag, and loses no request",
  async () => {
    const network = new Network(4, { connected: true });
    onTestFinished(() => network.remove());
    const hosts = network.switchToIpv6();
    const [{ ip, within }] = hosts;
    const recipe = new Recipe("README", { ip, within });
    onTestFinished(() => recipe.stop());
    await recipe.waitUntilStarted();
    const { args, env } = recipe.agentOptions;
    const balancer = startGossipd("lb", ["agent", "-node=lb", ...args], { env, within });
    await expect.poll(() => balancer.combinedOutput).toContain("agent running");

    await expectLosslessDeploys(recipe, async (number) => {
      const name = `web${number}`;
      const host = hosts[number - 1];
      const flags = [`-node=${name}`, `-retry-join=[${ip}]`, "-tag=role=web", "-tag=port=8080"];
      const check = ["-check-http=8080/", "-check-fail-open"];
      const command = getApplicationCommand(name, "::");
      const server = startGossipd(name, ["run", ...flags, ...check, "--", ...command], host);
      const wait = ["wait", `-name=${name}`, "-serving"];
      expect(await runCli("gossipd", wait, { within })).toMatchObject({ code: 0 });
      expect(recipe.readFile("web.cfg")).toContain(host.ip);
      return server;
    });
  },
);
