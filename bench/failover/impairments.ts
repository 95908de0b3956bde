import { availableParallelism } from "node:os";
import { ManagedProcess } from "../../test/support/harness/managed-process.ts";
import { delayPackets } from "../../test/traffic/support/delay-packets.ts";
import { type Network, runOn } from "../../test/traffic/support/network.ts";

/** Degrades a network or the machine. Resolves with a function that stops its helper processes. */
export type Impairment = (network: Network) => Promise<() => Promise<unknown>>;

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

/** Delays every packet between two hosts by 30 to 70 ms, in each direction. */
export const addJitter: Impairment = (network) => delayPackets(network, { min: 30, max: 70 });

/** Puts a round trip of 250 ms between any two hosts. */
export const addDistance: Impairment = (network) => delayPackets(network, { min: 125, max: 125 });

/** Runs one busy loop per core, at the same priority as the agents. */
export const occupyCores: Impairment = async () => {
  const loops = Array.from(
    { length: availableParallelism() },
    () => new ManagedProcess("busy loop", [process.execPath, "-e", "for (;;);"]),
  );
  return () => Promise.all(loops.map((loop) => loop.kill()));
};
