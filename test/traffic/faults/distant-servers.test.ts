import { existsSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "../../support/harness/waiting.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { startLoad } from "../harness/start-load.ts";
import { delayPackets } from "../support/delay-packets.ts";
import { formatLoadReport } from "../support/load-recorder.ts";
import { Network } from "../support/network.ts";
import { Testbed } from "../support/testbed.ts";

const shouldSkip =
  missingPrograms("haproxy", "socat").length > 0 ||
  missingNamespaces() !== undefined ||
  !existsSync("/dev/net/tun");

test.skipIf(shouldSkip)("deploys to servers 600 ms away without losing a request", async () => {
  const network = new Network(4, { connected: true });
  onTestFinished(() => network.remove());
  const nearby = network.hosts.slice(0, 2);
  onTestFinished(await delayPackets(network, { min: 300, max: 300, nearby }));
  const testbed = await Testbed.start({ integration: "built-in", network, lenientChecks: true });
  onTestFinished(() => testbed.stop());
  // A pool without a healthy server would admit the distant ones unchecked.
  await testbed.add("near");
  await testbed.waitForSync();
  const distant = ["far1", "far2"];
  await testbed.addAll(distant);
  await testbed.waitForSync();

  const clients = { fresh: 4, kept: 4, post: 2 };
  const load = startLoad({ target: testbed.haproxy.target, clients, rate: 20 });
  for (const name of distant) {
    const { agent } = testbed.node(name);
    await testbed.remove(name);
    expect(agent.stdout).toContain("load balancer finished draining this member");
    await testbed.add(name, { ip: agent.ip, serverName: `${name}-new` });
    await eventually(`${name} serves requests`, () => load.responseCount(`${name}-new`) > 0);
  }
  const report = await load.stop();
  expect(report.lost, formatLoadReport(report)).toEqual([]);
});
