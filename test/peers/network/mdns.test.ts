import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { Agent, type AgentOptions } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { type Host, Network } from "../../traffic/support/network.ts";

const shouldSkip = missingPrograms("serf").length > 0 || missingNamespaces() !== undefined;

describe.skipIf(shouldSkip)("mDNS discovery", () => {
  let network: Network;
  const agents: Agent[] = [];

  beforeAll(async () => {
    network = new Network(2, { net: "10.77.0" });
    await network.waitForIpv6();
  });

  afterEach(async () => {
    await Promise.all(agents.splice(0).map((agent) => agent.end()));
  });

  afterAll(() => network?.remove());

  async function start(
    kind: AgentKind,
    name: string,
    host: Host,
    overrides: Partial<AgentOptions> = {},
  ): Promise<Agent> {
    const args = ["-discover=my.cluster", ...(overrides.args ?? [])];
    const agent = await Agent.start({ kind, name, ...host, ...overrides, args });
    agents.push(agent);
    return agent;
  }

  const waitForJoin = (agent: Agent, { name, ip }: Agent): Promise<boolean> =>
    eventually(`${agent.name} sees ${name}`, () => agent.output.includes(`Join: ${name} ${ip}\n`), {
      last: () => agent.output,
    });

  test.each<[AgentKind, AgentKind]>([
    ["serf", "gossipd"],
    ["gossipd", "serf"],
    ["gossipd", "gossipd"],
  ])("a running %s agent is discovered by a %s agent that starts later", async (first, second) => {
    const [hostA, hostB] = [network.host(0), network.host(1)];
    const firstAgent = await start(first, "one.of-two", hostA);
    const otherAgent = await start(second, "other", hostB);
    await waitForJoin(otherAgent, firstAgent);
    await waitForJoin(firstAgent, otherAgent);
    expect(otherAgent.output).toMatch(/ {15}mDNS cluster: my\.cluster\n/);
  });

  test.each(["-mdns-disable-ipv4", "-mdns-disable-ipv6", "-mdns-iface=eth0", "-iface=eth0"])(
    "a gossipd agent started with %s discovers peers and is discovered by them",
    async (flag) => {
      const [hostA, hostB] = [network.host(0), network.host(1)];
      const gossipdAgent = await start("gossipd", "gossipd", hostA, { args: [flag] });
      const serfAgent = await start("serf", "stock", hostB);
      await waitForJoin(gossipdAgent, serfAgent);
      const later = await start(
        "gossipd",
        "later",
        { ...hostB, ip: "127.0.0.9" },
        {
          args: [flag, "-bind=10.77.0.2:7947"],
        },
      );
      await eventually("it finds one of them", () => /Join: (gossipd|stock) /.test(later.output), {
        last: () => later.output,
      });
    },
  );

  test("does not join a member with a different cluster name", async () => {
    const [hostA, hostB] = [network.host(0), network.host(1)];
    const otherAgent = await start("serf", "other", hostA, { args: ["-discover=elsewhere"] });
    const gossipdAgent = await start("gossipd", "gossipd", hostB);
    const serfAgent = await start(
      "serf",
      "stock",
      { ...hostA, ip: "127.0.0.9" },
      {
        args: ["-bind=10.77.0.1:7947"],
      },
    );
    await eventually("the members of one cluster discover each other", () =>
      gossipdAgent.output.includes("Join: stock "),
    );
    await eventually("the members of one cluster discover each other", () =>
      serfAgent.output.includes("Join: gossipd "),
    );
    expect(gossipdAgent.output).not.toContain("Join: other ");
    expect(otherAgent.output).not.toContain("Join: gossipd ");
  });
});
