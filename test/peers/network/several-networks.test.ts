import { execFileSync } from "node:child_process";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { runCli } from "../../support/agent/agents.ts";
import { agentCommands } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { Network } from "../../traffic/support/network.ts";

/*
 * Every host reaches the cluster through its second interface, which has the default route. An agent
 * without seeds guesses the address of the first, whose network depends on the layout.
 */

const shouldSkip = missingPrograms("ip", "serf").length > 0 || process.getuid?.() !== 0;

const names = ["lb", "web1", "web2", "serf"];
const webs = ["web1", "web2"];
const hostNumber = (name) => names.indexOf(name) + 1;
const clusterIp = (name) => `10.80.0.${hostNumber(name)}`;
const sharedIp = (name) => `10.81.0.${hostNumber(name)}`;

/** The address of each host's first interface. */
const layouts = {
  dead: (name) => `10.82.${hostNumber(name)}.1`,
  "shared by some": (name) => (webs.includes(name) ? sharedIp(name) : undefined),
  "shared by all": sharedIp,
  "the same bridge": () => "172.17.0.1",
};

class Site {
  readonly network = new Network(names.length);
  readonly agents = {};
  readonly #directory = tempDir();

  constructor(layout) {
    onTestFinished(() => this.network.remove());
    this.network.addInterface("eth1", "10.80.0");
    for (const name of names) {
      const ip = layouts[layout](name);
      this.run(name, "ip addr flush dev eth0; ip route flush dev eth0");
      if (ip !== undefined) this.run(name, `ip addr add ${ip}/24 dev eth0`);
      this.run(name, "ip route add default via 10.80.0.254");
    }
    writeFileSync(this.path("hosts"), "127.0.0.1 localhost\n");
    writeFileSync(this.path("resolv.conf"), "nameserver 127.0.0.1\n");
    writeFileSync(this.path("joins"), "");
  }

  path = (file) => join(this.#directory, file);
  host = (name) => this.network.host(names.indexOf(name));
  log = (name) => this.agents[name].combinedOutput;

  run(name, script) {
    execFileSync("env", [...this.host(name).within, "sh", "-ec", script]);
  }

  async start(name, ...flags) {
    const mounts = ["hosts", "resolv.conf"].map((it) => `mount --bind ${this.path(it)} /etc/${it}`);
    // `ip netns exec` gives each command its own mount namespace.
    const within = [...this.host(name).within, "sh", "-ec", `${mounts.join(";")}; exec "$@"`, "-"];
    if (name === "lb") flags.push(`-event-handler=member-join=cat >>${this.path("joins")}`);
    const command = agentCommands[name === "serf" ? "serf" : "gossipd"];
    const agent = new ManagedProcess(name, [...command, "agent", `-node=${name}`, ...flags], {
      within,
    });
    onTestFinished(() => agent.kill());
    onTestFailed(() => void process.stderr.write(agent.combinedOutput));
    this.agents[name] = agent;
    await expect.poll(() => this.log(name)).toContain("agent running");
  }

  startAll(members, ...flags) {
    return Promise.all(members.map((name) => this.start(name, ...flags)));
  }

  async ask(name, ...args) {
    return (await runCli("serf", args, { within: this.host(name).within })).stdout;
  }

  async join(name, ...targets) {
    expect(await this.ask(name, "join", ...targets.map(clusterIp))).toContain("Successfully");
  }

  publishSeed() {
    appendFileSync(this.path("hosts"), `${clusterIp("lb")} balancer\n`);
  }

  /** Returns the addresses with which the balancer's handler saw a member join. */
  listJoins(member) {
    const rows = readFileSync(this.path("joins"), "utf8").split("\n");
    return rows.filter((row) => row.startsWith(`${member}\t`)).map((row) => row.split("\t")[1]);
  }

  /** Waits until each running agent lists all of them as alive at the expected addresses. */
  async expectCluster(getIp) {
    const members = Object.keys(this.agents);
    const expected = members.map((name) => `${name} ${getIp(name)}:7946 alive`).sort();
    for (const name of members) {
      const list = async () =>
        JSON.parse(await this.ask(name, "members", "-format=json"))
          .members.map((member) => `${member.name} ${member.addr} ${member.status}`)
          .sort();
      await expect.poll(list, { interval: 250, message: name }).toEqual(expected);
    }
  }
}

const seedFlags = ["-retry-join=balancer", "-retry-interval=1s"];
const commandFlags = ["-retry-join=exec=echo balancer", "-retry-interval=1s"];

async function startBalancerLast(site, flags) {
  await site.startAll(webs, ...flags);
  await site.start("lb");
  site.publishSeed();
}

/** `flags` are those of the web servers. `showsGuess` is set if the balancer may see their guesses. */
const meetings = {
  "an early seed": {
    flags: seedFlags,
    async meet(site, flags) {
      await site.start("lb");
      site.publishSeed();
      await site.startAll(webs, ...flags);
    },
  },
  "a late seed": { flags: seedFlags, meet: startBalancerLast },
  "a seed command": { flags: commandFlags, meet: startBalancerLast },
  join: {
    flags: [],
    async meet(site) {
      await site.startAll(["lb", ...webs]);
      await Promise.all(webs.map((name) => site.join(name, "lb")));
    },
  },
  "being contacted": {
    flags: [],
    showsGuess: true,
    async meet(site) {
      await site.startAll(["lb", ...webs]);
      await site.join("lb", ...webs);
    },
  },
};

const correction = /cannot reach the automatically chosen address.*-advertise/g;

describe.skipIf(shouldSkip).for(Object.keys(layouts))("a second network that is %s", (layout) => {
  const isGuessRight = layout === "shared by all";
  const getSeedlessIp = (name) => (isGuessRight && name !== "serf" ? sharedIp : clusterIp)(name);

  test.for(Object.keys(meetings))(
    "forms a cluster through %s, and after a restart",
    async (way) => {
      const { flags, meet, showsGuess } = meetings[way];
      const getIp = (name) =>
        (flags === seedFlags && name !== "lb" ? clusterIp : getSeedlessIp)(name);
      const site = new Site(layout);
      await meet(site, flags);
      await site.expectCluster(getIp);
      for (const name of webs) {
        await expect.poll(() => site.listJoins(name).at(-1)).toBe(getIp(name));
        if (!showsGuess) expect(new Set(site.listJoins(name))).toEqual(new Set([getIp(name)]));
      }

      await site.start("serf", `-join=${clusterIp("lb")}`);
      await site.expectCluster(getIp);
      await site.agents.web1.stop();
      await site.start("web1", ...flags);
      await site.expectCluster(getIp);
      for (const name of ["lb", ...webs]) {
        expect(site.log(name)).not.toMatch(/conflict/i);
        expect(site.log(name).match(correction)?.length ?? 0).toBeLessThanOrEqual(
          isGuessRight ? 0 : 1,
        );
      }
    },
  );

  test.for([
    ["web1", "serf"],
    ["serf", "web1"],
  ])("forms a cluster if %s joins %s, and after a crash", async ([from, to]) => {
    const site = new Site(layout);
    await site.startAll([from, to]);
    await site.join(from, to);
    await site.expectCluster(getSeedlessIp);
    await site.agents.web1.kill();
    await site.start("web1");
    await site.expectCluster(getSeedlessIp);
  });

  test("forms a cluster through mDNS", async () => {
    const site = new Site(layout);
    await site.startAll(["lb", "web1"], "-discover=site");
    await site.expectCluster(getSeedlessIp);
  });
});

const virtualIp = "10.80.0.100";
const addVirtualIp = `ip addr add ${virtualIp}/32 dev eth1`;

/**
 * The ways in which the balancer's host receives the address of the cluster's seed after its agent has
 * started. The seed is the virtual IP, unless an entry names another.
 */
const lateSeeds = {
  "a virtual IP": { add: addVirtualIp },
  "a virtual IP with the subnet's prefix": { add: `ip addr add ${virtualIp}/24 dev eth1` },
  "a labelled virtual IP in another subnet": {
    seed: "10.84.0.100",
    add: "ip addr add 10.84.0.100/32 dev eth1 label eth1:1",
  },
  "a virtual IP on loopback": { add: `ip addr add ${virtualIp}/32 dev lo` },
  "a virtual IP on a macvlan": {
    add: `ip link add link eth1 name vrrp.51 up type macvlan; ip addr add ${virtualIp}/24 dev vrrp.51`,
  },
  "a virtual IP from a seed command": { seed: `exec=echo ${virtualIp}`, add: addVirtualIp },
  "its own address on the cluster's network": {
    seed: clusterIp("lb"),
    prepare: "ip addr flush dev eth1",
    add: `ip addr add ${clusterIp("lb")}/24 dev eth1`,
  },
};

describe.skipIf(shouldSkip)("if the seed is an address that the balancer receives late", () => {
  test.for(Object.keys(lateSeeds))("peers see only its cluster address (%s)", async (kind) => {
    const { add, prepare = ":", seed = virtualIp } = lateSeeds[kind];
    const site = new Site("dead");
    // Without a route to the seed, the agent starts with the wrong guess.
    site.run("lb", `ip route del default; ip route add unreachable ${virtualIp}; ${prepare}`);
    await site.start("lb", `-retry-join=${seed}`, "-retry-interval=1s");
    expect(await site.ask("lb", "members")).toContain(layouts.dead("lb"));
    site.run("lb", add);
    await site.expectCluster(clusterIp);

    await site.start("web1", `-join=${clusterIp("lb")}`);
    await site.expectCluster(clusterIp);
    expect(site.log("web1").match(/EventMember\w+: lb .*/g)).toEqual([
      `EventMemberJoin: lb ${clusterIp("lb")}`,
    ]);
    expect(site.log("lb")).not.toMatch(correction);
  });
});

describe.skipIf(shouldSkip)("if no address can work", () => {
  async function expectWarningAndNoMove(site, warning) {
    await site.start("lb", `-advertise=${clusterIp("lb")}`);
    await site.start("web1");
    await site.join("web1", "lb");
    await expect.poll(() => site.log("web1")).toContain(warning);
    // Each of these lines is a probe without an ack, and the address is verified after 1, 2 and 4.
    await expect
      .poll(() => site.log("web1").split("Was able to connect").length)
      .toBeGreaterThan(8);
    expect(site.log("web1")).not.toMatch(correction);
    expect(await site.ask("web1", "members", "-name=web1")).toContain(layouts.dead("web1"));
  }

  test("an agent whose UDP is blocked warns and keeps its address", async () => {
    const site = new Site("dead");
    site.network.drop({ from: site.host("web1"), protocol: "udp" });
    await expectWarningAndNoMove(site, "set -advertise");
  });

  test.skipIf(missingPrograms("iptables").length > 0)(
    "an agent behind NAT warns and keeps its address",
    async () => {
      const site = new Site("dead");
      // The host of web2 is the router.
      site.run("web2", "ip addr add 10.83.0.1/24 dev eth1; sysctl -q net.ipv4.ip_forward=1");
      site.run("web2", "iptables -t nat -A POSTROUTING -s 10.83.0.0/24 -j MASQUERADE");
      site.run("web1", "ip addr flush dev eth1; ip addr add 10.83.0.2/24 dev eth1");
      site.run("web1", "ip route add default via 10.83.0.1");
      await expectWarningAndNoMove(site, "at a different address (NAT)");
    },
  );
});
