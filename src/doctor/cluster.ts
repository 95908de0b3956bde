import { formatAddress } from "../base/address.js";
import { asOperatorErrorOrRethrow } from "../base/errors.js";
import { pluralize } from "../base/format-text.js";
import type { Member } from "../base/member.js";
import type { Reachability } from "../observe/reachability.js";
import type { RpcClient } from "../rpc/client.js";
import type { Finding, RemediationStep } from "./finding.js";
import {
  createHostRemediationStep,
  type DoctorCheckName,
  FindingCollector,
  formatNameList,
  quotePositionalArgument,
} from "./finding.js";
import type { PeerDiagnosticsClient, ReachabilityResponses } from "./peer-client.js";
import { describePingOutcome } from "./peer-client.js";

export interface ClusterCheckContext {
  readonly agent: RpcClient;
  readonly self: string;
  readonly members: readonly Member[];
  readonly peers: PeerDiagnosticsClient;
  /** Whether gossip is encrypted. */
  readonly encrypted: boolean;
  /** Seed addresses, as written in the configuration. */
  readonly seeds: readonly string[];
}

/** Maximum number of peers to query. A small sample is enough to reveal network problems. */
const maxQueriedPeers = 16;

/** Maximum number of failed members to probe, all concurrently. The rest are only listed. */
const maxProbedFailedMembers = 64;

/**
 * Maximum tolerated clock skew in milliseconds. A larger skew makes it hard to correlate the logs
 * of two machines.
 */
const maxClockSkew = 1_000;

/** Checks membership, connectivity between members, clock skew and encryption keys. */
export async function checkCluster(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const checks = [checkMembership, checkFailedMembers, checkQueryAcks, checkPeers, checkKeys];
  return (await Promise.all(checks.map((check) => check(context)))).flat();
}

function getAlivePeers({ members, self }: ClusterCheckContext): readonly Member[] {
  return members.filter(({ name, status }) => status === "alive" && name !== self);
}

async function checkMembership(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const { members, seeds, self } = context;
  const findings = new FindingCollector("members", "members");
  const peerCount = getAlivePeers(context).length;
  if (peerCount > 0) return findings.ok(`${members.length} members, ${peerCount + 1} alive`);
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
async function checkFailedMembers({
  members,
  peers,
}: ClusterCheckContext): Promise<readonly Finding[]> {
  const failed = members.filter(({ status }) => status === "failed");
  const findings = new FindingCollector("members", "other members");
  const probes = failed
    .slice(0, maxProbedFailedMembers)
    .map((member) => checkFailedMember(member, peers));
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
  peers: PeerDiagnosticsClient,
): Promise<readonly Finding[]> {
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
  const cause = isRefused
    ? "its agent stopped without leaving the cluster"
    : "its host is down, or a firewall or network problem is blocking traffic";
  return findings.warn(summary, { cause, remedy });
}

function respondsOnTcpAndUdp(reachability: Reachability | undefined): boolean {
  return reachability?.tcp === "answers" && reachability.udp === "answers";
}

/** Checks that every alive member acks Serf's built-in ping query. */
async function checkQueryAcks(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const alivePeers = getAlivePeers(context);
  const findings = new FindingCollector("reach", "query delivery");
  if (alivePeers.length === 0) return [];
  const unresponsive = await context.peers.findUnresponsive(alivePeers.map(({ name }) => name));
  if (unresponsive.length === 0)
    return findings.ok(`acknowledged by ${pluralize(alivePeers.length, "peer")}`);
  const listed = unresponsive.slice(0, 8).join(", ");
  const results = await Promise.all(
    unresponsive.slice(0, 4).map((name) => context.peers.probe(name)),
  );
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

/**
 * Checks connectivity in both directions with a sample of peers, and compares clocks and member
 * counts.
 */
async function checkPeers(context: ClusterCheckContext): Promise<readonly Finding[]> {
  const { members, peers, self } = context;
  const sample = getAlivePeers(context).slice(0, maxQueriedPeers);
  if (sample.length === 0) return [];
  const names = sample.map(({ name }) => name);
  const responses = await peers.queryInboundReachability(names);
  const inbound = new FindingCollector("reach", "inbound connectivity");
  if (responses.size === 0) {
    return inbound.skip("not checked: no peer responded (Serf agents do not support this check)");
  }
  const outbound = await checkOutbound(peers, names);
  const alive = members.filter(({ status }) => status === "alive").length;
  const connectivity = [...checkInbound(self, responses, inbound), ...outbound];
  return [...connectivity, ...checkClockSkew(responses), ...checkMemberCounts(alive, responses)];
}

function checkInbound(
  self: string,
  responses: ReachabilityResponses,
  findings: FindingCollector,
): readonly Finding[] {
  const results = [...responses].flatMap(([name, { response }]) =>
    response.reach === null ? [] : [{ name, reach: response.reach }],
  );
  const failingOn = (protocol: "tcp" | "udp") =>
    results.filter(({ reach: reachability }) => reachability[protocol] !== "answers");
  const [noTcp, noUdp] = [failingOn("tcp"), failingOn("udp")];
  const address = results[0]?.reach.address ?? "";
  const port = extractPort(address);
  if (results.length > 0 && noTcp.length === results.length && noUdp.length === results.length) {
    return findings.fail(`no peer can reach ${self} at its advertised address ${address}`, {
      cause: "the address belongs to another host, or a firewall is blocking all traffic",
      remedy: [
        "restart the agent with -advertise set to an address that other members can reach",
        `or allow TCP and UDP port ${port}`,
      ],
    });
  }
  if (noUdp.length > 0) {
    findings.fail(`${address} is unreachable over UDP from ${formatNameList(noUdp, 5)}`, {
      cause: noUdp.every(({ reach: reachability }) => reachability.tcp === "answers")
        ? "TCP works, so a firewall is probably blocking UDP, which is required for gossip and probes"
        : undefined,
      remedy: formatAllowUdpRemedy(port),
    });
  }
  if (noTcp.length > 0) {
    const refused = noTcp.every(({ reach: reachability }) => reachability.tcp === "refused");
    findings.fail(`${address} is unreachable over TCP from ${formatNameList(noTcp, 5)}`, {
      cause: refused
        ? "connections are refused; the address may belong to another host"
        : undefined,
      remedy: createHostRemediationStep(
        "this host",
        `iptables -I INPUT -p tcp --dport ${port} -j ACCEPT`,
      ),
    });
  }
  return findings.okIfNoProblems(
    `${address} is reachable over TCP and UDP (checked from ${pluralize(results.length, "peer")})`,
  );
}

async function checkOutbound(
  peers: PeerDiagnosticsClient,
  names: readonly string[],
): Promise<readonly Finding[]> {
  const findings = new FindingCollector("reach", "outbound connectivity");
  const results = await Promise.all(
    names.slice(0, 4).map(async (name) => ({ name, reach: await peers.probe(name) })),
  );
  for (const { name, reach: reachability } of results) {
    if (reachability === undefined || respondsOnTcpAndUdp(reachability)) continue;
    let problem = "unreachable over TCP and UDP";
    if (reachability.tcp === "answers") problem = "unreachable over UDP";
    if (reachability.udp === "answers") problem = "unreachable over TCP";
    findings.fail(`${name} at ${reachability.address}: ${problem}`, {
      cause: "probes or their replies are being dropped",
      remedy: createHostRemediationStep(
        name,
        `allow TCP and UDP port ${extractPort(reachability.address)} in both directions`,
      ),
    });
  }
  return findings.okIfNoProblems("peers are reachable over TCP and UDP");
}

function checkClockSkew(responses: ReachabilityResponses): readonly Finding[] {
  const findings = new FindingCollector("clock", "clocks");
  for (const [name, { response, sentAt, receivedAt }] of responses) {
    // The peer read its clock between `sentAt` and `receivedAt`, so only an offset outside that
    // interval counts as skew.
    const ahead = response.now - receivedAt;
    const skew = Math.max(ahead, sentAt - response.now);
    if (skew <= maxClockSkew) continue;
    const summary = `the clock on ${name} is ${(skew / 1_000).toFixed(1)}s ${ahead > 0 ? "ahead of" : "behind"} the local clock`;
    findings.warn(summary, {
      cause:
        "the clocks are not synchronised; this affects log timestamps and certificate validation, but does not affect gossip",
      remedy: "enable NTP on the host whose clock is incorrect: timedatectl set-ntp true",
    });
  }
  return findings.okIfNoProblems(`synchronised with ${pluralize(responses.size, "peer")}`);
}

function checkMemberCounts(alive: number, responses: ReachabilityResponses): readonly Finding[] {
  const findings = new FindingCollector("split", "member count");
  const disagreeing = [...responses].filter(([, { response }]) => response.alive !== alive);
  if (disagreeing.length === 0) return findings.ok("peers report the same number of live members");
  const descriptions = disagreeing
    .slice(0, 5)
    .map(([name, { response }]) => `${name} sees ${response.alive}`);
  return findings.warn(
    `this agent sees ${pluralize(alive, "live member")}, but ${descriptions.join(", ")}`,
    {
      cause: "gossip has not converged yet, or some members cannot reach each other",
      remedy:
        "run gossipd doctor again in a few seconds, or compare the member lists: gossipd members -agree",
    },
  );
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

function extractPort(address: string): string {
  return address.slice(address.lastIndexOf(":") + 1);
}

function formatAllowUdpRemedy(port: string): RemediationStep {
  return createHostRemediationStep(
    "this host",
    `iptables -I INPUT -p udp --dport ${port} -j ACCEPT (or the equivalent ufw, nftables or cloud firewall rule)`,
  );
}
