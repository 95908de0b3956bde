import { type Address, formatAddress, formatIp } from "../base/address.js";
import type { Reachability } from "../observe/reachability.js";
import { downgradeToWarning, FindingCollector, type FindingList, quoteOperand } from "./finding.js";

export interface SeedDeps {
  /** Resolves a seed to its addresses, or to an error message. */
  resolveSeed(seed: string): Promise<readonly Address[] | string>;
  /**
   * Pings an address as a member with the configured keys would, or without encryption if
   * `plaintext` is set.
   */
  probe(address: Address, plaintext: boolean): Promise<Reachability>;
  /** Whether encryption keys are configured. */
  readonly encrypted: boolean;
}

/** Checks that the seeds are reachable and would accept this agent. */
export async function checkSeeds(seeds: readonly string[], deps: SeedDeps): Promise<FindingList> {
  const sample = [...new Set(seeds)].slice(0, 16);
  const findings = (await Promise.all(sample.map((seed) => checkSeed(seed, deps)))).flat();
  // One reachable seed is enough to join, so the other failures are only warnings.
  return findings.some(({ result }) => result === "ok")
    ? findings.map(downgradeToWarning)
    : findings;
}

async function checkSeed(seed: string, deps: SeedDeps): Promise<FindingList> {
  const findings = new FindingCollector("seeds", `member to join ${seed}`);
  const addresses = await deps.resolveSeed(seed);
  if (typeof addresses === "string") {
    return findings.fail(addresses, {
      cause: "the name is not in DNS nor in /etc/hosts, or not yet",
      remedy: [
        `getent hosts ${quoteOperand(seed.replace(/^.*\//, "").replace(/:\d+$/, ""))}`,
        "or give its address in place of the name",
      ],
    });
  }
  for (const address of addresses.slice(0, 4)) await checkSeedAddress(address, deps, findings);
  return findings.all;
}

async function checkSeedAddress(
  target: Address,
  deps: SeedDeps,
  findings: FindingCollector,
): Promise<FindingList> {
  const reach = await deps.probe(target, false);
  const [address, port] = [formatAddress(target), target.port];
  const subject = `member to join at ${address}`;
  switch (reach.tcp) {
    case "answers":
      if (reach.udp === "answers")
        return findings.ok(`an agent answers at ${address}, over TCP and UDP`);
      return findings.forSubject(subject, "reach").fail("answers over TCP, but not over UDP", {
        cause: "a firewall lets only TCP through; gossip and pings are UDP",
        remedy: `on both machines: iptables -I INPUT -p udp --dport ${port} -j ACCEPT`,
      });
    case "mute":
      return reportKeyMismatch(target, deps, findings.forSubject(subject, "keys"));
    case "refused":
      return findings.fail(`nothing listens at ${address}`, {
        cause: "no agent runs there, or it listens on another address or port",
        remedy: [
          `start an agent there, with -bind or -advertise of that address`,
          `on that machine: ss -ltnp 'sport = :${port}'`,
        ],
      });
    default:
      return findings.fail(`${address} does not answer (${reach.tcp})`, {
        cause: "the machine is off, the address is wrong, or a firewall drops what comes",
        remedy: [
          `nc -vz ${formatIp(target.ip)} ${port}`,
          `let TCP and UDP port ${port} through, in both directions`,
        ],
      });
  }
}

async function reportKeyMismatch(
  address: Address,
  deps: SeedDeps,
  findings: FindingCollector,
): Promise<FindingList> {
  if (deps.encrypted && (await deps.probe(address, true)).tcp === "answers") {
    return findings.fail("does not encrypt, but this agent does", {
      cause: "members understand each other only with the same keys, or all without",
      remedy: "start all agents with the same -encrypt KEY or keyring_file, or this one without",
    });
  }
  const reason = deps.encrypted ? "its keys are others" : "it encrypts, and this one does not";
  return findings.fail(`takes the connection, but does not understand this agent: ${reason}`, {
    cause: "or what listens there is no agent",
    remedy: [
      "give this agent the key of the cluster: -encrypt KEY, as in the configuration of that one",
      ...(deps.encrypted ? ["on a member: gossipd keys -list"] : []),
    ],
  });
}
