import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { agentCommands } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { Network, runOn } from "../../traffic/support/network.ts";
import { buildPreviousRelease } from "../../traffic/support/releases.ts";

/*
 * These tests use a documentation range as public addresses, in namespaces without a route out. Serf
 * serves as a peer that does not filter by source address.
 */

const shouldSkip = missingPrograms("ip", "serf", "curl").length > 0 || process.getuid?.() !== 0;

const names = ["lb", "web", "other"];
const publicIp = (name) => `203.0.113.${names.indexOf(name) + 1}`;
const privateIp = (name) => `10.80.0.${names.indexOf(name) + 1}`;
const trusted = "-trusted-network=203.0.113.0/24";
const key = `-encrypt=${Buffer.alloc(16, 1).toString("base64")}`;
const remedy = /encryption key.*trusted_networks/;

/** Runs the previous release so that it admits the public range. Releases before 2.0 ignore the variable. */
function getPreviousCommand(): string[] {
  return [
    "env",
    "GOSSIPD_TRUSTED_NETWORKS=203.0.113.0/24",
    process.execPath,
    buildPreviousRelease(),
  ];
}

class Site {
  readonly network = new Network(names.length, { net: "203.0.113" });
  readonly agents = {};

  /** The hosts in `privateHosts` also share a private network. */
  constructor(...privateHosts) {
    onTestFinished(() => this.network.remove());
    this.network.addInterface("eth1", "10.80.0");
    for (const name of names)
      if (!privateHosts.includes(name)) this.run(name, "ip addr flush dev eth1");
  }

  host = (name) => this.network.host(names.indexOf(name));
  log = (name) => this.agents[name].combinedOutput;
  run = (name, script) => runOn(this.host(name), ["sh", "-ec", script]);

  /** Gives a host its own /etc/hosts, which `ip netns exec` mounts. */
  setHosts(name, text) {
    const directory = `/etc/netns/${this.host(name).within.at(-1)}`;
    mkdirSync(directory, { recursive: true });
    onTestFinished(() => rmSync(directory, { recursive: true }));
    writeFileSync(`${directory}/hosts`, text);
  }

  async start(kind, name, ...flags) {
    const program = kind === "previous" ? getPreviousCommand() : agentCommands[kind];
    const command = [...program, "agent", `-node=${name}`, ...flags];
    const agent = new ManagedProcess(name, command, { within: this.host(name).within });
    onTestFinished(() => agent.kill());
    onTestFailed(() => void process.stderr.write(agent.combinedOutput));
    this.agents[name] = agent;
    await expect.poll(() => this.log(name)).toContain("Log data will now stream in");
  }

  startSerf(name, ...flags) {
    return this.start("serf", name, `-bind=${publicIp(name)}`, ...flags);
  }

  async upgrade(name, ...flags) {
    this.agents[name].signal("SIGTERM");
    await this.agents[name].exited;
    await this.start("gossipd", name, ...flags);
  }

  async cli(kind, name, ...args) {
    const { code, stderr, stdout } = await runCli(kind, args, { within: this.host(name).within });
    return { code, output: stdout + stderr };
  }

  async alive(name) {
    const { output } = await this.cli("serf", name, "members", "-status=alive");
    return output.match(/^\S+/gm).sort();
  }
}

describe.skipIf(shouldSkip)("gossip without a key", () => {
  test("refuses a public host, tells both sides why, and admits a private one", async () => {
    const site = new Site("lb", "web");
    await Promise.all([site.start("gossipd", "lb"), site.startSerf("other")]);
    const { code, output } = await site.cli("serf", "other", "join", publicIp("lb"));
    expect(code).toBe(1);
    expect(output).toContain(`refused gossip from the public address ${publicIp("other")}`);
    expect(output).toMatch(remedy);
    await expect
      .poll(() => site.log("lb"))
      .toMatch(/refused gossip.*trusted_networks.*203\.0\.113\.3/);
    await site.start("gossipd", "web", `-join=${privateIp("lb")}`);
    await expect.poll(() => site.alive("lb")).toEqual(["lb", "web"]);
  });

  test.for(["-join=seed", "-retry-join=seed"])(
    "%s is not refused if the name has a private and a global IPv6 address",
    async (flag) => {
      const site = new Site("lb", "web");
      site.run("lb", "ip addr flush dev eth0; ip addr add 2001:db8::1/64 dev eth1 nodad");
      site.run("web", "ip addr flush dev eth0; ip addr add 2001:db8::2/64 dev eth1 nodad");
      site.setHosts("web", `${privateIp("lb")} seed\n2001:db8::1 seed\n`);
      await site.start("gossipd", "lb");
      await site.start("gossipd", "web", flag);
      await expect.poll(() => site.alive("lb")).toEqual(["lb", "web"]);
      for (const flags of [[], [flag]]) {
        const { output } = await site.cli("gossipd", "web", "doctor", "-verbose", ...flags);
        expect(output).toContain(`an agent responds at ${privateIp("lb")}`);
        expect(output).not.toContain("trusted_networks");
      }
      expect(site.log("lb") + site.log("web")).not.toMatch(remedy);
    },
  );

  test("doctor says that a seed refuses this host, and names the remedy", async () => {
    const site = new Site("lb");
    await site.start("gossipd", "lb");
    const { output } = await site.cli("gossipd", "other", "doctor", `-join=${publicIp("lb")}`);
    expect(output).toContain("refuses gossip from this host's public address");
    expect(output).toContain("trusted_networks on every agent");
  });

  test("exchanges queries with public members that its seed introduces", async () => {
    const site = new Site("lb");
    site.run("lb", "ip addr flush dev eth0; ip route add 203.0.113.0/24 dev eth0");
    for (const name of ["web", "other"]) site.run(name, "ip route add 10.80.0.0/24 dev eth0");
    await site.startSerf("web");
    await site.start("gossipd", "lb", `-join=${publicIp("web")}`);
    await site.startSerf("other", `-join=${publicIp("web")}`);
    await expect
      .poll(async () => (await site.cli("serf", "lb", "query", "-timeout=2s", "ping")).output)
      .toContain("Total Acks: 3");
  });

  test.for([`-bind=${publicIp("lb")}`, `-advertise=${publicIp("lb")}`, "-iface=eth0"])(
    "%s fails the start and config check, unless a key or trusted_networks is set",
    async (flag) => {
      const site = new Site("lb");
      for (const command of [["agent"], ["config", "check"]]) {
        const result = await site.cli("gossipd", "lb", ...command, flag);
        expect(result).toEqual({ code: 1, output: expect.stringMatching(remedy) });
      }
      for (const setting of [key, trusted]) {
        const result = await site.cli("gossipd", "lb", "config", "check", flag, setting);
        expect(result).toEqual({ code: 0, output: "The configuration is valid.\n" });
      }
    },
  );

  test("with a guessed public address, starts, warns and joins no public address", async () => {
    const site = new Site();
    await Promise.all([site.start("gossipd", "lb"), site.startSerf("other")]);
    expect(site.log("lb")).toContain("refusing to gossip on the public address 203.0.113.1");
    const result = await site.cli("serf", "lb", "join", publicIp("other"));
    expect(result).toEqual({ code: 1, output: expect.stringMatching(remedy) });
    expect(await site.alive("other")).toEqual(["other"]);
  });

  test.for([
    { privateHosts: [], flags: [], warning: "refusing to gossip on the public address" },
    {
      privateHosts: ["lb"],
      flags: [`-retry-join=${publicIp("web")}`],
      warning: "refusing to gossip on the public address",
    },
    {
      privateHosts: ["lb"],
      flags: [`-bind=${privateIp("lb")}`, `-retry-join=${publicIp("web")}`],
      warning: "the seed 203.0.113.2 is a public address",
    },
    { privateHosts: ["lb"], flags: [`-retry-join=${privateIp("web")}`], warning: undefined },
  ])(
    "config check with $flags and a private address on $privateHosts warns: $warning",
    async ({ flags, privateHosts, warning }) => {
      const site = new Site(...privateHosts);
      const { code, output } = await site.cli("gossipd", "lb", "config", "check", ...flags);
      expect(code).toBe(0);
      if (warning === undefined) expect(output).toBe("The configuration is valid.\n");
      else expect(output).toContain(warning);
    },
  );
});

describe.skipIf(shouldSkip)("a rolling upgrade of a keyless public cluster", () => {
  const seed = [`-retry-join=${publicIp("lb")}`, "-retry-interval=1s"];

  async function expectTogether(site: Site): Promise<void> {
    for (const name of ["lb", "web"])
      await expect.poll(() => site.alive(name)).toEqual(["lb", "web"]);
  }

  async function startOldCluster(): Promise<Site> {
    const site = new Site();
    await site.start("previous", "lb");
    await site.start("previous", "web", ...seed);
    await expectTogether(site);
    return site;
  }

  test.for([
    ["lb", "web"],
    ["web", "lb"],
  ])("stays together with trusted_networks if %s is upgraded before %s", async (order) => {
    const site = await startOldCluster();
    for (const name of order) {
      await site.upgrade(name, trusted, ...(name === "web" ? seed : []));
      await expectTogether(site);
    }
    expect(site.log("lb") + site.log("web")).not.toMatch(remedy);
  });

  test("without the setting, every upgraded member logs the remedy", async () => {
    const site = await startOldCluster();
    await site.upgrade("lb");
    await expect.poll(() => site.log("lb")).toMatch(/refused gossip.*trusted_networks/);
    await site.upgrade("web", ...seed);
    await expect.poll(() => site.log("web")).toMatch(/not joining.*trusted_networks/);
    expect(await site.alive("lb")).toEqual(["lb"]);
  });

  test("a member that has the setting logs the remedy when its upgraded seed lacks it", async () => {
    const site = await startOldCluster();
    await site.upgrade("web", trusted, ...seed);
    await expectTogether(site);
    await site.upgrade("lb");
    await expect.poll(() => site.log("web")).toMatch(/another agent refuses.*trusted_networks/);
    await expect.poll(() => site.log("lb")).toMatch(/refused gossip.*trusted_networks/);
    expect(await site.alive("lb")).toEqual(["lb"]);
  });
});

describe.skipIf(shouldSkip)("RPC and HTTP without a token", () => {
  test("RPC serves private and trusted hosts, and refuses other public ones", async () => {
    const site = new Site("lb", "web");
    await site.start(
      "gossipd",
      "lb",
      key,
      "-rpc-addr=0.0.0.0:7373",
      "-trusted-network=203.0.113.2",
    );
    const list = (name, ip) => site.cli("serf", name, "members", `-rpc-addr=${ip}:7373`);
    expect((await list("web", privateIp("lb"))).code).toBe(0);
    expect((await list("web", publicIp("lb"))).code).toBe(0);
    expect(await list("other", publicIp("lb"))).toEqual({
      code: 1,
      output: expect.stringMatching(/rpc_auth.*trusted_networks/),
    });
  });

  test.for([publicIp("lb"), "203.0.113.100"])(
    "the agent's own host reads both and lists the keys at its public address %s",
    async (ip) => {
      const site = new Site();
      // Connections to a secondary address come from the primary one.
      site.run("lb", "ip addr add 203.0.113.100/24 dev eth0");
      await site.start("gossipd", "lb", key, `-rpc-addr=${ip}:7373`, `-http-addr=${ip}:7380`);
      const { output } = await site.cli("serf", "lb", "keys", "-list", `-rpc-addr=${ip}:7373`);
      expect(output).toContain("[1/1]");
      const read = `curl -fsS --noproxy '*' http://${ip}:7380/v1/members 2>&1 | grep -q`;
      site.run("lb", `${read} alive`);
      site.run("other", `${read} 403`);
    },
  );
});
