import { type Address, formatAddress, formatHostPort, formatIp } from "../base/address.js";
import type { Reachability } from "../observe/reachability.js";
import type { Finding } from "./finding.js";
import {
  createHostRemediationStep,
  downgradeToWarning,
  FindingCollector,
  quotePositionalArgument,
} from "./finding.js";
import { isLoopbackHost, isRemoteAddress, reportLoopbackAgent } from "./loopback.js";
import { describePingOutcome } from "./peer-client.js";
import type { HostPort } from "./ports.js";

export interface SeedCheckDeps {
  /** Resolves a seed to its addresses, or to an error message. */
  resolveSeed(seed: string): Promise<readonly Address[] | string>;
  /**
   * Pings an address over TCP and UDP. The pings are encrypted with the configured keys unless
   * `plaintext` is set.
   */
  probe(address: Address, plaintext: boolean): Promise<Reachability>;
  /** Whether encryption keys are configured. */
  readonly encrypted: boolean;
  /** Gossip bind address, or undefined if it cannot be determined. */
  readonly gossip: HostPort | undefined;
}

/** Checks that the seeds are reachable and would accept this agent. */
export async function checkSeeds(
  seeds: readonly string[],
  deps: SeedCheckDeps,
): Promise<readonly Finding[]> {
  const sample = [...new Set(seeds)].slice(0, 16);
  const findings = (await Promise.all(sample.map((seed) => checkSeed(seed, deps)))).flat();
  // One reachable seed is enough to join, so the other failures are only warnings.
  return findings.some(({ result }) => result === "ok")
    ? findings.map(downgradeToWarning)
    : findings;
}

async function checkSeed(seed: string, deps: SeedCheckDeps): Promise<readonly Finding[]> {
  const findings = new FindingCollector("seeds", `seed ${seed}`);
  const addresses = await deps.resolveSeed(seed);
  if (typeof addresses === "string") {
    return findings.fail(addresses, {
      cause: "the host name was not found in DNS or /etc/hosts",
      remedy: [
        `getent hosts ${quotePositionalArgument(seed.replace(/^.*\//, "").replace(/:\d+$/, ""))}`,
        "or use an IP address instead of the name",
      ],
    });
  }
  // The probes below are not sent from the bind address, so they would succeed.
  const remote = addresses.find(isRemoteAddress);
  if (remote !== undefined && deps.gossip !== undefined && isLoopbackHost(deps.gossip.host)) {
    const bound = formatHostPort(deps.gossip.host, deps.gossip.port);
    return reportLoopbackAgent("-bind", bound, `the seed at ${formatAddress(remote)}`);
  }
  for (const address of addresses.slice(0, 4)) await checkSeedAddress(address, deps, findings);
  return findings.all;
}

async function checkSeedAddress(
  target: Address,
  deps: SeedCheckDeps,
  findings: FindingCollector,
): Promise<readonly Finding[]> {
  const reachability = await deps.probe(target, false);
  const [address, port] = [formatAddress(target), target.port];
  const subject = `seed at ${address}`;
  switch (reachability.tcp) {
    case "answers":
      if (reachability.udp === "answers")
        return findings.ok(`an agent responds at ${address} over TCP and UDP`);
      return findings.forSubject(subject, "reach").fail("reachable over TCP but not over UDP", {
        cause: "a firewall is probably blocking UDP, which is required for gossip and probes",
        remedy: createHostRemediationStep(
          "both hosts",
          `iptables -I INPUT -p udp --dport ${port} -j ACCEPT`,
        ),
      });
    case "mute":
      return reportKeyMismatch(target, deps, findings.forSubject(subject, "keys"));
    case "refused":
      return findings.fail(`connection to ${address} refused`, {
        cause:
          "no agent is running on that host, or the agent is listening on a different address or port",
        remedy: [
          "start an agent on that host with this address in -bind or -advertise",
          createHostRemediationStep("that host", `ss -ltnp 'sport = :${port}'`),
        ],
      });
    default:
      return findings.fail(
        `${address} does not respond (${describePingOutcome(reachability.tcp)})`,
        {
          cause: "the host is down, the address is wrong, or a firewall is dropping packets",
          remedy: [
            `nc -vz ${formatIp(target.ip)} ${port}`,
            `allow TCP and UDP port ${port} in both directions`,
          ],
        },
      );
  }
}

async function reportKeyMismatch(
  address: Address,
  deps: SeedCheckDeps,
  findings: FindingCollector,
): Promise<readonly Finding[]> {
  if (deps.encrypted && (await deps.probe(address, true)).tcp === "answers") {
    return findings.fail("the seed does not use encryption, but this agent does", {
      cause:
        "either all members must use the same encryption key, or encryption must be disabled on all of them",
      remedy:
        "start all agents with the same -encrypt KEY or keyring_file, or disable encryption on this agent",
    });
  }
  const reason = deps.encrypted
    ? "the seed probably uses a different encryption key"
    : "it probably requires encryption";
  return findings.fail(`accepts connections but does not respond to this agent: ${reason}`, {
    cause: "the encryption settings do not match, or another program is using the port",
    remedy: [
      "start this agent with the key from the seed's configuration: -encrypt KEY",
      ...(deps.encrypted
        ? [createHostRemediationStep("a cluster member", "gossipd keys -list")]
        : []),
    ],
  });
}
