import { formatAddress } from "../base/address.js";
import { asOperatorError } from "../base/errors.js";
import type { Member } from "../base/member.js";
import type { Reachability } from "../observe/reachability.js";
import type { RpcClient } from "../rpc/client.js";
import {
  type CheckName,
  FindingCollector,
  type FindingList,
  formatNameList,
  quoteOperand,
} from "./finding.js";
import type { PeerClient, ReachResponses } from "./peer-client.js";

export interface ClusterCheckContext {
  readonly agent: RpcClient;
  readonly self: string;
  readonly members: readonly Member[];
  readonly peers: PeerClient;
  /** Whether gossip is encrypted. */
  readonly encrypted: boolean;
  /** Seed addresses, as written in the configuration. */
  readonly seeds: readonly string[];
}

/** Maximum number of peers to query. A small sample is enough to reveal network problems. */
const maxQueriedPeers = 16;

/** Maximum number of failed members to probe, all concurrently. The rest are only listed. */
const maxProbedFailedMembers = 64;

/** Maximum clock skew. With more, the logs of two machines cannot be correlated. */
const maxClockSkew = 1_000;

/** Checks membership, connectivity between members, clock skew and encryption keys. */
export async function checkCluster(context: ClusterCheckContext): Promise<FindingList> {
  const checks = [checkMembership, checkFailedMembers, checkQueryAcks, checkPeers, checkKeys];
  return (await Promise.all(checks.map((check) => check(context)))).flat();
}

function getAlivePeers({ members, self }: ClusterCheckContext): readonly Member[] {
  return members.filter(({ name, status }) => status === "alive" && name !== self);
}

async function checkMembership(context: ClusterCheckContext): Promise<FindingList> {
  const { members, seeds, self } = context;
  const findings = new FindingCollector("members", "members");
  const peerCount = getAlivePeers(context).length;
  if (peerCount > 0)
    return findings.ok(`${members.length} members, ${peerCount + 1} of them alive`);
  if (seeds.length > 0) {
    const summary = `the agent is alone, though it is to join ${seeds.slice(0, 5).join(", ")}`;
    return findings.fail(summary, {
      remedy: `gossipd join ${quoteOperand(seeds[0] ?? "")} says why`,
    });
  }
  const local = members.find(({ name }) => name === self);
  const address = local === undefined ? "ADDRESS" : formatAddress(local.address);
  return findings.warn("the agent is alone", {
    cause: "nobody has told it whom to join",
    remedy: [
      `on another member: gossipd join ${address}`,
      `for good, a flag of the agents there: -retry-join ${address}`,
    ],
  });
}

/** Checks whether the members that are marked failed are really down. */
async function checkFailedMembers({ members, peers }: ClusterCheckContext): Promise<FindingList> {
  const failed = members.filter(({ status }) => status === "failed");
  const findings = new FindingCollector("members", "other members");
  const probes = failed
    .slice(0, maxProbedFailedMembers)
    .map((member) => checkFailedMember(member, peers));
  findings.addAll((await Promise.all(probes)).flat());
  const unprobed = failed.slice(maxProbedFailedMembers);
  if (unprobed[0] === undefined) return findings.all;
  const remedy = `gossipd why ${quoteOperand(unprobed[0].name)}`;
  return findings.warn(
    `${unprobed.length} more are taken for failed: ${formatNameList(unprobed)}`,
    { remedy },
  );
}

async function checkFailedMember(member: Member, peers: PeerClient): Promise<FindingList> {
  const { name } = member;
  const address = formatAddress(member.address);
  const createFindings = (check: CheckName) =>
    new FindingCollector(check, `member ${name} at ${address}`);
  const findings = createFindings("members");
  const reach = await peers.probe(name);
  if (reach === undefined) {
    return findings.warn("is taken for failed", { remedy: `gossipd why ${quoteOperand(name)}` });
  }
  if (respondsOnTcpAndUdp(reach)) {
    return createFindings("split").fail("is taken for failed, but an agent answers there", {
      cause: "the cluster is in two parts that do not know each other, or it has just come back",
      remedy: [
        `gossipd join ${quoteOperand(address)}`,
        `for good, a flag of every agent: -retry-join ${address}`,
      ],
    });
  }
  if (reach.tcp === "answers") {
    return createFindings("reach").fail(
      "answers over TCP, but not over UDP, and is taken for failed",
      {
        cause: "a firewall lets only TCP through; gossip and pings are UDP",
        remedy: `let UDP through in both directions on ${name}: iptables -I INPUT -p udp --dport ${member.address.port} -j ACCEPT`,
      },
    );
  }
  const seenAt = await peers.findObservedAddress(name);
  if (seenAt !== undefined) {
    return findings.warn(`is taken for failed, since it is at ${seenAt}`, {
      cause: "its host has got another address, or there is address translation on the way",
      remedy: `on ${name}: start the agent with ${seenAt} in -bind or -advertise`,
    });
  }
  const remedy = `start its agent again, or if it is gone for good: gossipd force-leave ${quoteOperand(name)}`;
  const isRefused = reach.tcp === "refused";
  const summary = `is taken for failed, and ${isRefused ? "no agent listens there" : `does not answer (${reach.tcp})`}`;
  const cause = isRefused
    ? "its agent has ended without leaving"
    : "its machine is gone, or a firewall or the network is in between";
  return findings.warn(summary, { cause, remedy });
}

function respondsOnTcpAndUdp(reach: Reachability | undefined): boolean {
  return reach?.tcp === "answers" && reach.udp === "answers";
}

/** Checks that every alive member acks Serf's built-in ping query. */
async function checkQueryAcks(context: ClusterCheckContext): Promise<FindingList> {
  const alivePeers = getAlivePeers(context);
  const findings = new FindingCollector("reach", "answers of the members to a query");
  if (alivePeers.length === 0) return [];
  const unresponsive = await context.peers.findUnresponsive(alivePeers.map(({ name }) => name));
  if (unresponsive.length === 0) return findings.ok(`all others confirm it (${alivePeers.length})`);
  const listed = unresponsive.slice(0, 8).join(", ");
  const results = await Promise.all(
    unresponsive.slice(0, 4).map((name) => context.peers.probe(name)),
  );
  if (results.some(respondsOnTcpAndUdp) && unresponsive.length === alivePeers.length) {
    // The peers respond to pings sent from another local port, so the problem must be inbound
    // traffic to the gossip port.
    const port = context.members.find(({ name }) => name === context.self)?.address.port;
    const summary = `none of ${listed} is heard, though they answer when they are asked directly`;
    const cause =
      "UDP packets to the gossip port of this machine do not arrive: a firewall here drops them";
    return findings.fail(summary, { cause, remedy: formatAllowUdpRemedy(`${port}`) });
  }
  return findings.fail(`no confirmation from ${listed}`, {
    cause: results.some((reach) => reach?.tcp === "answers" && reach.udp !== "answers")
      ? "TCP to them gets through, UDP does not: a firewall lets only TCP through"
      : "packets to or from them are lost, or they have just failed",
    remedy: unresponsive.slice(0, 2).map((name) => `gossipd why ${quoteOperand(name)}`),
  });
}

/**
 * Checks connectivity in both directions with a sample of peers, and compares clocks and member
 * counts.
 */
async function checkPeers(context: ClusterCheckContext): Promise<FindingList> {
  const { members, peers, self } = context;
  const sample = getAlivePeers(context).slice(0, maxQueriedPeers);
  if (sample.length === 0) return [];
  const names = sample.map(({ name }) => name);
  const responses = await peers.queryInboundReachability(names);
  const inbound = new FindingCollector("reach", "this agent, as others reach it");
  if (responses.size === 0) {
    return inbound.skip("nobody of them can be asked: Serf's agents do not answer");
  }
  const outbound = await checkOutbound(peers, names);
  const alive = members.filter(({ status }) => status === "alive").length;
  const connectivity = [...checkInbound(self, responses, inbound), ...outbound];
  return [...connectivity, ...checkClockSkew(responses), ...checkMemberCounts(alive, responses)];
}

function checkInbound(
  self: string,
  responses: ReachResponses,
  findings: FindingCollector,
): FindingList {
  const results = [...responses].flatMap(([name, { response }]) =>
    response.reach === null ? [] : [{ name, reach: response.reach }],
  );
  const failingOn = (protocol: "tcp" | "udp") =>
    results.filter(({ reach }) => reach[protocol] !== "answers");
  const [noTcp, noUdp] = [failingOn("tcp"), failingOn("udp")];
  const address = results[0]?.reach.address ?? "";
  const port = extractPort(address);
  if (results.length > 0 && noTcp.length === results.length && noUdp.length === results.length) {
    return findings.fail(`nobody reaches ${self} at ${address}, the address that it advertises`, {
      cause: "the address leads to another machine, or a firewall drops all",
      remedy: [
        `start the agent with -advertise and an address at which others reach it`,
        `or let TCP and UDP port ${port} through`,
      ],
    });
  }
  if (noUdp.length > 0) {
    findings.fail(`UDP to ${address} does not get through from ${formatNameList(noUdp, 5)}`, {
      cause: noUdp.every(({ reach }) => reach.tcp === "answers")
        ? "TCP does, so a firewall lets only that through; gossip and pings are UDP"
        : undefined,
      remedy: formatAllowUdpRemedy(port),
    });
  }
  if (noTcp.length > 0) {
    const refused = noTcp.every(({ reach }) => reach.tcp === "refused");
    findings.fail(`TCP to ${address} does not get through from ${formatNameList(noTcp, 5)}`, {
      cause: refused ? "connections are refused: the address may be another machine's" : undefined,
      remedy: `on this machine: iptables -I INPUT -p tcp --dport ${port} -j ACCEPT`,
    });
  }
  return findings.okIfNoProblems(
    `${address} is reached over TCP and UDP (asked of ${results.length})`,
  );
}

async function checkOutbound(peers: PeerClient, names: readonly string[]): Promise<FindingList> {
  const findings = new FindingCollector("reach", "others, as this agent reaches them");
  const results = await Promise.all(
    names.slice(0, 4).map(async (name) => ({ name, reach: await peers.probe(name) })),
  );
  for (const { name, reach } of results) {
    if (reach === undefined || respondsOnTcpAndUdp(reach)) continue;
    let problem = "neither TCP nor UDP get through";
    if (reach.tcp === "answers") problem = "UDP does not get through";
    if (reach.udp === "answers") problem = "TCP does not get through";
    findings.fail(`${name} at ${reach.address}: ${problem}`, {
      cause: "its answers, or the pings to it, are dropped on the way",
      remedy: `on ${name}: let TCP and UDP port ${extractPort(reach.address)} through, and here the answers`,
    });
  }
  return findings.okIfNoProblems("TCP and UDP get through");
}

function checkClockSkew(responses: ReachResponses): FindingList {
  const findings = new FindingCollector("clock", "clocks");
  for (const [name, { response, sentAt, receivedAt }] of responses) {
    // The peer read its clock at some point between our request and its response.
    const ahead = response.now - receivedAt;
    const skew = Math.max(ahead, sentAt - response.now);
    if (skew <= maxClockSkew) continue;
    const summary = `that of ${name} is ${(skew / 1_000).toFixed(1)} s ${ahead > 0 ? "ahead of" : "behind"} ours`;
    findings.warn(summary, {
      cause:
        "the cluster does not mind, but logs cannot be compared and certificates may seem invalid",
      remedy: "timedatectl set-ntp true, on the one that is wrong",
    });
  }
  return findings.okIfNoProblems(`those of others agree with ours (asked of ${responses.size})`);
}

function checkMemberCounts(alive: number, responses: ReachResponses): FindingList {
  const findings = new FindingCollector("split", "what others see");
  const disagreeing = [...responses].filter(([, { response }]) => response.alive !== alive);
  if (disagreeing.length === 0) return findings.ok("as many members that are alive");
  const descriptions = disagreeing
    .slice(0, 5)
    .map(([name, { response }]) => `${name} sees ${response.alive}`);
  return findings.warn(
    `this agent sees ${alive} members that are alive, ${descriptions.join(", ")}`,
    {
      cause: "news is still spreading, or some members do not reach each other",
      remedy: "gossipd members --agree, or run this again in a moment",
    },
  );
}

/** Checks that every key is installed on every member. The keys themselves are never printed. */
async function checkKeys({ agent, encrypted }: ClusterCheckContext): Promise<FindingList> {
  const findings = new FindingCollector("keys", "keys of the members");
  if (!encrypted) return findings.skip("gossip is not encrypted");
  const response = await agent.keys("list").catch(asOperatorError);
  if (response instanceof Error)
    return findings.skip(`they could not be asked for: ${response.message}`);
  const { error, keys, messages, numNodes } = response;
  const partial = [...keys.values()].filter((count) => count < numNodes);
  if (partial.length > 0) {
    const summary = `of ${keys.size} keys ${partial.length} ${partial.length === 1 ? "is" : "are"} not on all ${numNodes} members`;
    return findings.fail(summary, {
      cause: "a change of keys was not finished, or a member was away",
      remedy: [
        "gossipd keys -list shows on how many each is",
        "gossipd keys -install KEY, for the one that is to stay; -remove KEY for the other",
      ],
    });
  }
  if (error === undefined) return findings.ok(`all ${numNodes} members have the same`);
  const memberErrors = [...messages].slice(0, 3).map(([name, text]) => `${name}: ${text}`);
  const cause = memberErrors.join("; ") || undefined;
  return findings.warn(`not all members told their keys: ${error}`, { cause });
}

function extractPort(address: string): string {
  return address.slice(address.lastIndexOf(":") + 1);
}

function formatAllowUdpRemedy(port: string): string {
  return `on this machine: iptables -I INPUT -p udp --dport ${port} -j ACCEPT (or the same in ufw, nftables, the cloud's rules)`;
}
