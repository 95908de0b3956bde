import { execFileSync, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { ClusterAgent } from "../support/cluster-agent.ts";
import { type Host, Network } from "../support/network.ts";
import { WebProcess } from "../support/web-process.ts";

const net = "10.78.0";
const virtualIp = `${net}.100`;
const port = 8000;

function createNetwork(count: number): Network {
  const network = new Network(count, { connected: true, net });
  onTestFinished(() => network.remove());
  return network;
}

function run({ within: [program = "", ...prefix] }: Host, ...argv: string[]): string {
  return execFileSync(program, [...prefix, ...argv], { encoding: "utf8" });
}

/** Starts a plain member, because a balancer takes the address only after it has joined a cluster. */
async function startSeed(host: Host): Promise<ClusterAgent> {
  const agent = await ClusterAgent.start({ kind: "gossipd", name: "seed", ...host });
  onTestFinished(() => agent.kill());
  return agent;
}

/** Starts a balancer's agent, and a web server that stands in for its proxy. */
async function startBalancer(
  name: string,
  host: Host,
  address: string,
  seed: ClusterAgent,
  checkKeys: object = { check_timeout: "2s" },
) {
  const directory = tempDir({ "proxy.conf": "# gossipd begin web\n# gossipd end web\n" });
  const file = join(directory, "lb.json");
  const pools = [{ members: "role=web", port }];
  const config = {
    state_dir: "state",
    virtual_ip: { address, port, ...checkKeys },
    balancers: [{ config: "proxy.conf", reload: ["true"], pools }],
  };
  writeFileSync(file, JSON.stringify(config));
  const web = await WebProcess.start({ name, ip: "0.0.0.0", port, within: host.within });
  onTestFinished(() => web.child.kill());
  const options = { name, ...host, join: [seed.gossip], args: [`-lb=${file}`] };
  const agent = await ClusterAgent.start({ kind: "gossipd", ...options });
  onTestFinished(() => agent.kill());
  return { agent, web };
}

/** Returns the host's assignments of the virtual IP in CIDR notation. */
function listAssignments(host: Host): readonly string[] {
  return run(host, "ip", "addr", "show", "to", virtualIp).match(/(?<=inet )\S+/g) ?? [];
}

const shouldSkip = missingPrograms("curl").length > 0 || missingNamespaces() !== undefined;

describe.skipIf(shouldSkip)("the built-in virtual IP", () => {
  test.for([
    { arpAnnounce: 0, prefix: 24 },
    { arpAnnounce: 1, prefix: 32 },
    { arpAnnounce: 2, prefix: 24 },
    { arpAnnounce: 2, prefix: 32 },
  ])(
    "announces a move of a /$prefix address with arp_announce=$arpAnnounce",
    async ({ arpAnnounce, prefix }) => {
      const network = createNetwork(3);
      const [first, second, client] = [network.host(0), network.host(1), network.host(2)];
      const set = (host: Host, path: string, value: number): string =>
        run(host, "sh", "-c", `echo ${value} >/proc/sys/net/ipv4/${path}`);
      for (const host of [first, second]) set(host, "conf/all/arp_announce", arpAnnounce);
      // The client never revalidates its entry, so only an announcement can update it.
      set(client, "neigh/eth0/base_reachable_time_ms", 3_600_000);
      set(client, "neigh/eth0/delay_first_probe_time", 3_600);
      const fetchName = (): string => {
        const [program = "", ...args] = client.within;
        const curl = ["curl", "-s", "--noproxy", "*", "-m", "1", `http://${virtualIp}:${port}/`];
        return spawnSync(program, [...args, ...curl], { encoding: "utf8" }).stdout.trim();
      };
      const address = `${virtualIp}/${prefix}`;
      const { agent: lb1 } = await startBalancer("lb1", first, address, await startSeed(client));
      await expect.poll(fetchName, { interval: 250 }).toBe("lb1");
      const { agent: lb2 } = await startBalancer("lb2", second, address, lb1);
      await expect.poll(async () => (await lb1.members()).get("lb2")?.tags.vip).toMatch(/ready/);

      run(first, process.execPath, gossipdBin, "drain", `-rpc-addr=${lb1.rpc}`);
      await expect.poll(() => listAssignments(first), { interval: 250 }).toEqual([]);
      await expect.poll(fetchName, { interval: 250 }).toBe("lb2");
      await expect.poll(() => listAssignments(second)).toEqual([address]);
      expect(lb2.combinedOutput).not.toContain("failed to announce");
    },
  );

  test.for(["hangs", "returns 500"])(
    "moves the address if the proxy %s and its agent does not notice",
    async (fault) => {
      const network = createNetwork(3);
      const [first, second] = [network.host(0), network.host(1)];
      const address = `${virtualIp}/24`;
      const seed = await startSeed(network.host(2));
      const { web } = await startBalancer("lb1", first, address, seed, { check_path: "/" });
      await expect.poll(() => listAssignments(first), { interval: 250 }).toEqual([address]);
      const { agent } = await startBalancer("lb2", second, address, seed, { check_path: "/" });
      await expect.poll(async () => (await seed.members()).get("lb2")?.tags.vip).toMatch(/ready/);

      if (fault === "hangs") web.child.freeze();
      else run(first, "curl", "-s", "--noproxy", "*", `${first.ip}:${port}/root-status?code=500`);
      await expect.poll(() => agent.combinedOutput).toMatch(/IP acquired.*lb1 is not responding/);
      await expect.poll(() => listAssignments(first), { interval: 250 }).toEqual([]);
      await expect.poll(() => listAssignments(second)).toEqual([address]);
    },
  );

  test.for(["has no carrier", "is down"])(
    "releases the address while the link %s, and takes it again afterwards",
    async (fault) => {
      const network = createNetwork(2);
      const host = network.host(0);
      const setLink = (isUp: boolean): unknown =>
        fault === "is down"
          ? run(host, "ip", "link", "set", "eth0", isUp ? "up" : "down")
          : network.setLink(host, isUp);
      const address = `${virtualIp}/24`;
      const { agent } = await startBalancer("lb1", host, address, await startSeed(network.host(1)));
      const assignments = () => expect.poll(() => listAssignments(host), { interval: 250 });
      await assignments().toEqual([address]);
      setLink(false);
      await assignments().toEqual([]);
      await expect.poll(() => agent.combinedOutput).toMatch(/virtual IP released.*no carrier/);
      setLink(true);
      await assignments().toEqual([address]);
    },
  );

  test("releases an address that an earlier run left on a link without a carrier", async () => {
    const network = createNetwork(2);
    const host = network.host(0);
    const address = `${virtualIp}/24`;
    run(host, "ip", "link", "add", "eth1", "up", "type", "veth", "peer", "name", "unplugged");
    run(host, "ip", "addr", "add", address, "dev", "eth1");
    const { agent } = await startBalancer("lb1", host, address, await startSeed(network.host(1)));
    await expect.poll(() => agent.combinedOutput).toMatch(/virtual IP released.*no carrier/);
    expect(run(host, "ip", "addr", "show", "dev", "eth1")).not.toContain(virtualIp);
  });
});
