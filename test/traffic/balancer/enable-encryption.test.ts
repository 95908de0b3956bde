import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { probeNetworkPath } from "../../../src/agent/net/diagnosis/reachability-probe.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { startLoad } from "../harness/start-load.ts";
import type { ClusterAgent } from "../support/cluster-agent.ts";
import { Testbed } from "../support/testbed.ts";

const stages = [
  { encrypt_verify_incoming: false, encrypt_verify_outgoing: false },
  { encrypt_verify_incoming: false },
  {},
];

async function stopAgent(agent: ClusterAgent): Promise<void> {
  agent.signalLeave();
  await agent.ended;
  expect(agent.combinedOutput).not.toMatch(/EventMemberFailed|cannot decrypt/);
}

function listAgents({ balancer, nodes }: Testbed): ClusterAgent[] {
  return [balancer, ...Array.from(nodes.values(), ({ agent }) => agent)];
}

async function waitForCluster(testbed: Testbed): Promise<void> {
  const agents = listAgents(testbed);
  for (const agent of agents) {
    await eventually(`${agent.name} sees all members alive`, async () => {
      const members = await agent.members();
      return agents.every(({ name }) => members.get(name)?.status === "alive");
    });
  }
  await testbed.waitForSync();
}

async function restartAll(testbed: Testbed): Promise<void> {
  for (const node of testbed.nodes.values()) {
    await stopAgent(node.agent);
    node.agent = await testbed.startAgent(node.name, node.agent.ip);
    await waitForCluster(testbed);
  }
  await stopAgent(testbed.balancer);
  await testbed.startBalancer();
  await waitForCluster(testbed);
}

test.skipIf(missingPrograms("haproxy").length > 0)(
  "three rolling restarts enforce encryption without losing a request",
  async () => {
    const directory = tempDir();
    const config = join(directory, "agent.json");
    writeFileSync(config, "{}", { mode: 0o600 });
    const args = [`-config-file=${config}`];
    const testbed = await Testbed.start({
      integration: "built-in",
      lenientChecks: true,
      args,
      nodeArgs: args,
    });
    onTestFinished(() => testbed.stop());
    await testbed.addAll(["web1", "web2"]);
    await waitForCluster(testbed);
    const load = startLoad({
      target: testbed.haproxy.target,
      clients: { fresh: 5, kept: 5, post: 5 },
      rate: 100,
    });
    const key = randomBytes(32);
    for (const stage of stages) {
      writeFileSync(config, JSON.stringify({ encrypt_key: key.toString("base64"), ...stage }));
      await restartAll(testbed);
      await load.waitForRequests(100);
      for (const { combinedOutput } of listAgents(testbed))
        expect(combinedOutput.includes("encrypt_verify_incoming")).toBe(
          "encrypt_verify_incoming" in stage,
        );
    }
    expect((await load.stop()).lost).toEqual([]);

    // This keyring sends plaintext but can read an encrypted ack, so silence means a rejection.
    const plaintext = new Keyring([key], { verifyIncoming: false, verifyOutgoing: false });
    for (const { ip } of listAgents(testbed)) {
      const address = { ip: Uint8Array.from(ip.split("."), Number), port: 7_946 };
      const encrypted = await probeNetworkPath({
        address,
        keyring: new Keyring([key]),
        timeout: 30_000,
      });
      expect(encrypted.reach).toMatchObject({ tcp: "answers", udp: "answers" });
      const { reach } = await probeNetworkPath({ address, keyring: plaintext, timeout: 1_000 });
      expect([reach.tcp, reach.udp]).not.toContain("answers");
    }
  },
);
