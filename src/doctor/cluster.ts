import { formatAddress } from "../base/address.js";
import { asOperatorErrorOrRethrow } from "../base/errors.js";
import { pluralize } from "../base/format-text.js";
import type { Member } from "../base/member.js";
import type { RpcClient } from "../rpc/client.js";
import type { Finding } from "./finding.js";
import {
  createHostRemediationStep,
  type DoctorCheckName,
  FindingCollector,
  formatNameList,
  quotePositionalArgument,
} from "./finding.js";
import { ignoredPingsDetails, isIgnoringPings, keyMismatchDetails } from "./key-mismatch.js";
import { checkLocalLoopback, checkPeerLoopback } from "./loopback.js";
import type { PeerDiagnosticsClient } from "./peer-client.js";
import { describePingOutcome } from "./peer-client.js";
import { checkPeerSample, formatAllowUdpRemedy, respondsOnTcpAndUdp } from "./peer-sample.js";

export interface ClusterCheckContext {
  readonly agent: RpcClient;
  readonly self: string;
  readonly members: readonly Member[];
  readonly peers: PeerDiagnosticsClient;
  /** Whether gossip is encrypted. */
  readonly encrypted: boolean;
  /** Seed addresses, as written in the configuration. */
  readonly seeds: readonly string[];
  /** Undefined for a Serf agent. */
  readonly setup: { readonly bound: string; readonly decryptionFailures?: number } | undefined;
}

/** Maximum number of failed members to probe, all concurrently. The rest are only listed. */
const maxProbedFailedMembers = 64;

/** Checks membership, connectivity between members, clock skew and encryption keys. */
export async function checkCluster(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const { members, self, setup } = context;
  // On a loopback address every other check fails in a way that looks like a firewall problem.
  const loopback = checkLocalLoopback(self, members, setup?.bound);
  if (loopback.length > 0) return loopback;
  const checks = [checkMembership, checkFailedMembers, checkQueryAcks, checkPeers, checkKeys];
  return (await Promise.all(checks.map((check) => check(context)))).flat();
}

function checkPeers(context: ClusterCheckContext): Promise<readonly Finding[]> {
  return checkPeerSample(context.peers, context.self, getAlivePeers(context));
}

function getAlivePeers({ members, self }: ClusterCheckContext): readonly Member[] {
  return members.filter(({ name, status }) => status === "alive" && name !== self);
}

async function checkMembership(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const { members, seeds, self } = context;
  const findings = new FindingCollector("members", "members");
  const peerCount = getAlivePeers(context).length;
  if (peerCount > 0) return findings.ok(`${members.length} members, ${peerCount + 1} alive`);
  const failures = context.setup?.decryptionFailures ?? 0;
  if (failures > 0) {
    const summary = `the agent has no live peers and failed to decrypt ${pluralize(failures, "message")}`;
    findings.forSubject("encryption keys", "keys").fail(summary, keyMismatchDetails);
  }
  if (seeds.length > 0) {
    const summary = `the agent has not joined any of the configured seed nodes: ${seeds.slice(0, 5).join(", ")}`;
    return findings.fail(summary, {
      remedy: `retry the join to see the error: gossipd join ${quotePositionalArgument(seeds[0] ?? "")}`,
    });
  }
  const local = members.find(({ name }) => name === self);
  const address = local === undefined ? "ADDRESS" : formatAddress(local.address);
  return findings.warn("the agent has no live peers", {
    cause: "no seeds are configured",
    remedy: [
      createHostRemediationStep("another member", `gossipd join ${address}`),
      `to rejoin automatically, start the other agents with -retry-join ${address}`,
    ],
  });
}

/** Checks whether the members that are marked failed are really down. */
async function checkFailedMembers(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const failed = context.members.filter(({ status }) => status === "failed");
  const findings = new FindingCollector("members", "other members");
  const probes = failed
    .slice(0, maxProbedFailedMembers)
    .map((member) => checkFailedMember(member, context));
  findings.addAll((await Promise.all(probes)).flat());
  const unprobed = failed.slice(maxProbedFailedMembers);
  if (unprobed[0] === undefined) return findings.all;
  const remedy = `gossipd why ${quotePositionalArgument(unprobed[0].name)}`;
  return findings.warn(
    `${pluralize(unprobed.length, "more member")} marked as failed: ${formatNameList(unprobed)}`,
    { remedy },
  );
}

async function checkFailedMember(
  member: Member,
  { members, peers, self, setup }: ClusterCheckContext,
): Promise<readonly Finding[]> {
  const loopback = checkPeerLoopback(self, members, [member.name]);
  if (loopback.length > 0) return loopback;
  const { name } = member;
  const address = formatAddress(member.address);
  const createFindings = (check: DoctorCheckName) =>
    new FindingCollector(check, `member ${name} at ${address}`);
  const findings = createFindings("members");
  const reachability = await peers.probe(name);
  if (reachability === undefined) {
    return findings.warn("marked as failed", {
      remedy: `gossipd why ${quotePositionalArgument(name)}`,
    });
  }
  if (respondsOnTcpAndUdp(reachability)) {
    return createFindings("split").fail("marked as failed, but an agent responds at that address", {
      cause: "the cluster is partitioned, or the member has only just restarted",
      remedy: [
        `gossipd join ${quotePositionalArgument(address)}`,
        `to rejoin automatically, start every agent with -retry-join ${address}`,
      ],
    });
  }
  if (reachability.tcp === "answers") {
    return createFindings("reach").fail("marked as failed; reachable over TCP but not over UDP", {
      cause: "a firewall is probably blocking UDP, which is required for gossip and probes",
      remedy: `allow UDP in both directions on ${name}: iptables -I INPUT -p udp --dport ${member.address.port} -j ACCEPT`,
    });
  }
  const seenAt = await peers.findObservedAddress(name);
  if (seenAt !== undefined) {
    return findings.warn(
      `marked as failed, but its packets are arriving from a different address (${seenAt})`,
      {
        cause: "the host's address has changed, or it is behind NAT",
        remedy: createHostRemediationStep(
          name,
          `restart the agent with ${seenAt} in -bind or -advertise`,
        ),
      },
    );
  }
  const remedy = `restart its agent, or remove the member permanently: gossipd force-leave ${quotePositionalArgument(name)}`;
  const isRefused = reachability.tcp === "refused";
  const summary = `marked as failed and not responding (${describePingOutcome(reachability.tcp)})`;
  if (isIgnoringPings(reachability)) {
    return setup?.decryptionFailures
      ? createFindings("keys").fail(summary, keyMismatchDetails)
      : findings.warn(summary, { cause: ignoredPingsDetails.cause, remedy });
  }
  const cause = isRefused
    ? "its agent stopped without leaving the cluster"
    : "its host is down, or a firewall or network problem is blocking traffic";
  return findings.warn(summary, { cause, remedy });
}

/** Checks that every alive member acks Serf's built-in ping query. */
async function checkQueryAcks(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const alivePeers = getAlivePeers(context);
  const findings = new FindingCollector("reach", "query delivery");
  if (alivePeers.length === 0) return [];
  const unresponsive = await context.peers.findUnresponsive(alivePeers.map(({ name }) => name));
  if (unresponsive.length === 0)
    return findings.ok(`acknowledged by ${pluralize(alivePeers.length, "peer")}`);
  const loopback = checkPeerLoopback(context.self, context.members, unresponsive);
  if (loopback.length > 0) return loopback;
  const listed = unresponsive.slice(0, 8).join(", ");
  const results = await Promise.all(
    unresponsive.slice(0, 4).map((name) => context.peers.probe(name)),
  );
  if (results.every(isIgnoringPings)) {
    return findings.fail(`no acknowledgement from ${listed}`, ignoredPingsDetails);
  }
  if (results.some(respondsOnTcpAndUdp) && unresponsive.length === alivePeers.length) {
    // The peers respond to pings sent from another local port, so the problem must be inbound
    // traffic to the gossip port.
    const port = context.members.find(({ name }) => name === context.self)?.address.port;
    const summary = `no acknowledgement from ${listed}, although direct probes succeed`;
    const cause = "a firewall on this host is probably dropping UDP packets to the gossip port";
    return findings.fail(summary, { cause, remedy: formatAllowUdpRemedy(`${port}`) });
  }
  return findings.fail(`no acknowledgement from ${listed}`, {
    cause: results.some(
      (reachability) => reachability?.tcp === "answers" && reachability.udp !== "answers",
    )
      ? "TCP works but UDP does not, so a firewall is probably blocking UDP"
      : "packets are being lost, or these members have just failed",
    remedy: unresponsive.slice(0, 2).map((name) => `gossipd why ${quotePositionalArgument(name)}`),
  });
}

/** Checks that every key is installed on every member. The keys themselves are never printed. */
async function checkKeys({ agent, encrypted }: ClusterCheckContext): Promise<readonly Finding[]> {
  const findings = new FindingCollector("keys", "encryption keys");
  if (!encrypted) return findings.skip("gossip is not encrypted");
  const response = await agent.keys("list").catch(asOperatorErrorOrRethrow);
  if (response instanceof Error) return findings.skip(`cannot list keys: ${response.message}`);
  const { error, keys, messages, numNodes } = response;
  const partial = [...keys.values()].filter((count) => count < numNodes);
  if (partial.length > 0) {
    const summary =
      `${partial.length} of ${pluralize(keys.size, "key")} ${partial.length === 1 ? "is" : "are"} ` +
      `not installed on all ${numNodes} members`;
    return findings.fail(summary, {
      cause: "a key rotation was not completed, or a member was offline during the rotation",
      remedy: [
        "check how many members have each key installed: gossipd keys -list",
        "install the key that you want to keep (gossipd keys -install KEY), then remove the other key (gossipd keys -remove KEY)",
      ],
    });
  }
  if (error === undefined) return findings.ok(`consistent across ${pluralize(numNodes, "member")}`);
  const memberErrors = [...messages].slice(0, 3).map(([name, text]) => `${name}: ${text}`);
  const cause = memberErrors.join("; ") || undefined;
  return findings.warn(`some members did not report their keys: ${error}`, { cause });
}
