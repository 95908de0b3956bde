import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";
import { ManagedProcess } from "../../test/support/harness/managed-process.js";
import type { Host, Network } from "../../test/traffic/support/network.js";

/** Degrades a network or the machine. Resolves with a function that stops its helper processes. */
export type Impairment = (network: Network) => Promise<() => Promise<unknown>>;

/** The relay runs at the highest priority, because a stalled relay causes a network outage. */
const topPriority = ["nice", "-n", "-20"];

export const noImpairment: Impairment = async () => async () => {};

/** Drops 2% of the packets between any two hosts, in each direction. Requires nftables. */
export const dropPackets: Impairment = (network) => {
  const rules = `table ip loss {
    chain input {
      type filter hook input priority 0
      iifname eth0 ip saddr != ${network.ip} numgen random mod 100 < 2 drop
    }
  }`;
  for (const host of network.hosts) runOn(host, ["nft", "-f", "-"], rules);
  return noImpairment(network);
};

/**
 * Delays every packet between two hosts by 30 to 70 ms, in each direction. Not every kernel has
 * netem, so each host routes its outgoing packets into a TUN device. socat sends them to a relay,
 * which returns them after the delay, and the host then forwards them to their destination.
 */
export const delayPackets: Impairment = async (network) => {
  const program = fileURLToPath(new URL("delay-relay.js", import.meta.url));
  const relay = new ManagedProcess("relay", [
    ...topPriority,
    process.execPath,
    program,
    network.ip,
  ]);
  await relay.waitFor("listens", () => relay.stdout.endsWith("\n"));
  const ends = ["TUN,tun-name=delay,iff-no-pi,iff-up", `UDP:${network.ip}:${relay.stdout.trim()}`];
  const helpers = [relay];
  for (const host of network.hosts) {
    const { ip, within } = host;
    const tunnel = new ManagedProcess("socat", [...topPriority, "socat", ...ends], { within });
    helpers.push(tunnel);
    const device = `/proc/${tunnel.pid}/root/sys/class/net/delay`;
    await tunnel.waitFor("has created its device", () => existsSync(device));
    const sysctls = ["ip_forward=1", "conf.delay.accept_local=1", "conf.all.rp_filter=0"];
    runOn(host, ["sysctl", ...sysctls.map((setting) => `net.ipv4.${setting}`)]);
    const routes = [
      "link set delay up",
      `route add default dev delay src ${ip} table 101`,
      `route add throw ${network.ip} table 101`,
      "rule add iif lo lookup 101 priority 5",
    ];
    runOn(host, ["ip", "-batch", "-"], routes.join("\n"));
  }
  return async () => {
    const exited = helpers.find(({ isRunning }) => !isRunning);
    await Promise.all(helpers.map((helper) => helper.kill()));
    if (exited !== undefined) throw new Error(`${exited.title} exited: ${exited.stderr}`);
  };
};

/** Runs one busy loop per core, at the same priority as the agents. */
export const occupyCores: Impairment = async () => {
  const loops = Array.from(
    { length: availableParallelism() },
    () => new ManagedProcess("busy loop", [process.execPath, "-e", "for (;;);"]),
  );
  return () => Promise.all(loops.map((loop) => loop.kill()));
};

function runOn({ within }: Host, command: readonly string[], input = ""): void {
  const [program = "", ...args] = [...within, ...command];
  execFileSync(program, args, { input: `${input}\n` });
}
