import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import type { AgentKind } from "../../src/kit/agent-program.js";
import { eventually } from "../../src/kit/waiting.js";
import { Agent, type AgentOptions } from "../support/agents.js";
import { missingNamespaces, missingPrograms } from "../support/programs.js";
import { type Host, Network } from "../traffic/support/network.js";

const skipped = missingPrograms("serf").length > 0 || missingNamespaces() !== undefined;

describe.skipIf(skipped)("mDNS discovery", () => {
  let network: Network;
  const agents: Agent[] = [];

  beforeAll(async () => {
    network = new Network(2, { net: "10.77.0" });
    await network.settled();
  });

  afterEach(async () => {
    await Promise.all(agents.splice(0).map((agent) => agent.end()));
  });

  afterAll(() => network?.remove());

  async function start(
    kind: AgentKind,
    name: string,
    host: Host,
    more: Partial<AgentOptions> = {},
  ): Promise<Agent> {
    const args = ["-discover=my.cluster", ...(more.args ?? [])];
    const agent = await Agent.start({ kind, name, ...host, ...more, args });
    agents.push(agent);
    return agent;
  }

  const sees = (agent: Agent, { name, ip }: Agent): Promise<boolean> =>
    eventually(`${agent.name} sees ${name}`, () => agent.output.includes(`Join: ${name} ${ip}\n`), {
      last: () => agent.output,
    });

  test.each<[AgentKind, AgentKind]>([
    ["serf", "gossipd"],
    ["gossipd", "serf"],
    ["gossipd", "gossipd"],
  ])("a running %s agent is discovered by a %s agent that starts later", async (first, second) => {
    const [here, there] = [network.host(0), network.host(1)];
    const one = await start(first, "one.of-two", here);
    const other = await start(second, "other", there);
    await sees(other, one);
    await sees(one, other);
    expect(other.output).toMatch(/ {15}mDNS cluster: my\.cluster\n/);
  });

  test.each(["-mdns-disable-ipv4", "-mdns-disable-ipv6", "-mdns-iface=eth0", "-iface=eth0"])(
    "discovers and is discovered with %s",
    async (flag) => {
      const [here, there] = [network.host(0), network.host(1)];
      const ours = await start("gossipd", "ours", here, { args: [flag] });
      const stock = await start("serf", "stock", there);
      await sees(ours, stock);
      const later = await start(
        "gossipd",
        "later",
        { ...there, ip: "127.0.0.9" },
        {
          args: [flag, "-bind=10.77.0.2:7947"],
        },
      );
      await eventually("it finds one of them", () => /Join: (ours|stock) /.test(later.output), {
        last: () => later.output,
      });
    },
  );

  test("does not join a member with a different cluster name", async () => {
    const [here, there] = [network.host(0), network.host(1)];
    const other = await start("serf", "other", here, { args: ["-discover=elsewhere"] });
    const ours = await start("gossipd", "ours", there);
    const stock = await start(
      "serf",
      "stock",
      { ...here, ip: "127.0.0.9" },
      {
        args: ["-bind=10.77.0.1:7947"],
      },
    );
    await eventually("those of one cluster meet", () => ours.output.includes("Join: stock "));
    await eventually("those of one cluster meet", () => stock.output.includes("Join: ours "));
    expect(ours.output).not.toContain("Join: other ");
    expect(other.output).not.toContain("Join: ours ");
  });
});
