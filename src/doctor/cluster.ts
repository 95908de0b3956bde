import { formatAddress } from "../base/address.js";
import { asOperatorError } from "../base/errors.js";
import type { Member } from "../base/member.js";
import type { Reachability } from "../observe/reach.js";
import type { RpcClient } from "../rpc/client.js";
import { type CheckName, Findings, type Found, nameList, operand } from "./finding.js";
import type { Peers, ReachAnswers } from "./peers.js";

export interface ClusterQuestion {
  readonly agent: RpcClient;
  readonly self: string;
  readonly members: readonly Member[];
  readonly peers: Peers;
  /** Whether gossip is encrypted. */
  readonly encrypted: boolean;
  /** Seed addresses, as written in the configuration. */
  readonly seeds: readonly string[];
}

/** Maximum number of peers to query. A small sample is enough to reveal network problems. */
const mostPeers = 16;

/** Maximum number of failed members to probe, all concurrently. The rest are only listed. */
const mostLost = 64;

/** Maximum clock skew. With more, the logs of two machines cannot be correlated. */
const clockTolerance = 1_000;

/** Checks membership, connectivity between members, clock skew and encryption keys. */
export async function examineCluster(question: ClusterQuestion): Promise<Found> {
  const checks = [examineMembers, examineFailed, examineAcks, examinePeers, examineKeys];
  return (await Promise.all(checks.map((check) => check(question)))).flat();
}

function liveOthers({ members, self }: ClusterQuestion): readonly Member[] {
  return members.filter(({ name, status }) => status === "alive" && name !== self);
}

async function examineMembers(question: ClusterQuestion): Promise<Found> {
  const { members, seeds, self } = question;
  const findings = new Findings("members", "members");
  const others = liveOthers(question).length;
  if (others > 0) return findings.ok(`${members.length} members, ${others + 1} of them alive`);
  if (seeds.length > 0) {
    const found = `the agent is alone, though it is to join ${seeds.slice(0, 5).join(", ")}`;
    return findings.fail(found, { remedy: `gossipd join ${operand(seeds[0] ?? "")} says why` });
  }
  const own = members.find(({ name }) => name === self);
  const address = own === undefined ? "ADDRESS" : formatAddress(own.address);
  return findings.warn("the agent is alone", {
    cause: "nobody has told it whom to join",
    remedy: [
      `on another member: gossipd join ${address}`,
      `for good, a flag of the agents there: -retry-join ${address}`,
    ],
  });
}

/** Checks whether the members that are marked failed are really down. */
async function examineFailed({ members, peers }: ClusterQuestion): Promise<Found> {
  const failed = members.filter(({ status }) => status === "failed");
  const findings = new Findings("members", "other members");
  const looks = failed.slice(0, mostLost).map((member) => examineLost(member, peers));
  findings.include((await Promise.all(looks)).flat());
  const more = failed.slice(mostLost);
  if (more[0] === undefined) return findings.all;
  const remedy = `gossipd why ${operand(more[0].name)}`;
  return findings.warn(`${more.length} more are taken for failed: ${nameList(more)}`, { remedy });
}

async function examineLost(member: Member, peers: Peers): Promise<Found> {
  const { name } = member;
  const address = formatAddress(member.address);
  const findingsOf = (check: CheckName) => new Findings(check, `member ${name} at ${address}`);
  const findings = findingsOf("members");
  const reach = await peers.reach(name);
  if (reach === undefined) {
    return findings.warn("is taken for failed", { remedy: `gossipd why ${operand(name)}` });
  }
  if (answersBothWays(reach)) {
    return findingsOf("split").fail("is taken for failed, but an agent answers there", {
      cause: "the cluster is in two parts that do not know each other, or it has just come back",
      remedy: [
        `gossipd join ${operand(address)}`,
        `for good, a flag of every agent: -retry-join ${address}`,
      ],
    });
  }
  if (reach.tcp === "answers") {
    return findingsOf("reach").fail("answers over TCP, but not over UDP, and is taken for failed", {
      cause: "a firewall lets only TCP through; gossip and pings are UDP",
      remedy: `let UDP through in both directions on ${name}: iptables -I INPUT -p udp --dport ${member.address.port} -j ACCEPT`,
    });
  }
  const seenAt = await peers.seenAt(name);
  if (seenAt !== undefined) {
    return findings.warn(`is taken for failed, since it is at ${seenAt}`, {
      cause: "its host has got another address, or there is address translation on the way",
      remedy: `on ${name}: start the agent with ${seenAt} in -bind or -advertise`,
    });
  }
  const remedy = `start its agent again, or if it is gone for good: gossipd force-leave ${operand(name)}`;
  const gone = reach.tcp === "refused";
  const found = `is taken for failed, and ${gone ? "no agent listens there" : `does not answer (${reach.tcp})`}`;
  const cause = gone
    ? "its agent has ended without leaving"
    : "its machine is gone, or a firewall or the network is in between";
  return findings.warn(found, { cause, remedy });
}

function answersBothWays(reach: Reachability | undefined): boolean {
  return reach?.tcp === "answers" && reach.udp === "answers";
}

/** Checks that every alive member acks Serf's built-in ping query. */
async function examineAcks(question: ClusterQuestion): Promise<Found> {
  const others = liveOthers(question);
  const findings = new Findings("reach", "answers of the members to a query");
  if (others.length === 0) return [];
  const silent = await question.peers.silent(others.map(({ name }) => name));
  if (silent.length === 0) return findings.ok(`all others confirm it (${others.length})`);
  const listed = silent.slice(0, 8).join(", ");
  const reached = await Promise.all(silent.slice(0, 4).map((name) => question.peers.reach(name)));
  if (reached.some(answersBothWays) && silent.length === others.length) {
    // The peers respond to pings sent from another local port, so the problem must be inbound
    // traffic to the gossip port.
    const port = question.members.find(({ name }) => name === question.self)?.address.port;
    const found = `none of ${listed} is heard, though they answer when they are asked directly`;
    const cause =
      "UDP packets to the gossip port of this machine do not arrive: a firewall here drops them";
    return findings.fail(found, { cause, remedy: letUdpIn(`${port}`) });
  }
  return findings.fail(`no confirmation from ${listed}`, {
    cause: reached.some((one) => one?.tcp === "answers" && one.udp !== "answers")
      ? "TCP to them gets through, UDP does not: a firewall lets only TCP through"
      : "packets to or from them are lost, or they have just failed",
    remedy: silent.slice(0, 2).map((name) => `gossipd why ${operand(name)}`),
  });
}

/**
 * Checks connectivity in both directions with a sample of peers, and compares clocks and member
 * counts.
 */
async function examinePeers(question: ClusterQuestion): Promise<Found> {
  const { members, peers, self } = question;
  const others = liveOthers(question).slice(0, mostPeers);
  if (others.length === 0) return [];
  const names = others.map(({ name }) => name);
  const answers = await peers.howWeAreReached(names);
  const inward = new Findings("reach", "this agent, as others reach it");
  if (answers.size === 0) {
    return inward.skip("nobody of them can be asked: Serf's agents do not answer");
  }
  const outward = await examineOutward(peers, names);
  const alive = members.filter(({ status }) => status === "alive").length;
  const reached = [...examineInward(self, answers, inward), ...outward];
  return [...reached, ...examineClocks(answers), ...examineViews(alive, answers)];
}

function examineInward(self: string, answers: ReachAnswers, findings: Findings): Found {
  const seen = [...answers].flatMap(([name, { answer }]) =>
    answer.reach === null ? [] : [{ name, reach: answer.reach }],
  );
  const lost = (way: "tcp" | "udp") => seen.filter(({ reach }) => reach[way] !== "answers");
  const [noTcp, noUdp] = [lost("tcp"), lost("udp")];
  const address = seen[0]?.reach.address ?? "";
  const port = portText(address);
  if (seen.length > 0 && noTcp.length === seen.length && noUdp.length === seen.length) {
    return findings.fail(`nobody reaches ${self} at ${address}, the address that it advertises`, {
      cause: "the address leads to another machine, or a firewall drops all",
      remedy: [
        `start the agent with -advertise and an address at which others reach it`,
        `or let TCP and UDP port ${port} through`,
      ],
    });
  }
  if (noUdp.length > 0) {
    findings.fail(`UDP to ${address} does not get through from ${nameList(noUdp, 5)}`, {
      cause: noUdp.every(({ reach }) => reach.tcp === "answers")
        ? "TCP does, so a firewall lets only that through; gossip and pings are UDP"
        : undefined,
      remedy: letUdpIn(port),
    });
  }
  if (noTcp.length > 0) {
    const refused = noTcp.every(({ reach }) => reach.tcp === "refused");
    findings.fail(`TCP to ${address} does not get through from ${nameList(noTcp, 5)}`, {
      cause: refused ? "connections are refused: the address may be another machine's" : undefined,
      remedy: `on this machine: iptables -I INPUT -p tcp --dport ${port} -j ACCEPT`,
    });
  }
  return findings.orOk(`${address} is reached over TCP and UDP (asked of ${seen.length})`);
}

async function examineOutward(peers: Peers, names: readonly string[]): Promise<Found> {
  const findings = new Findings("reach", "others, as this agent reaches them");
  const reached = await Promise.all(
    names.slice(0, 4).map(async (name) => ({ name, reach: await peers.reach(name) })),
  );
  for (const { name, reach } of reached) {
    if (reach === undefined || answersBothWays(reach)) continue;
    let lost = "neither TCP nor UDP get through";
    if (reach.tcp === "answers") lost = "UDP does not get through";
    if (reach.udp === "answers") lost = "TCP does not get through";
    findings.fail(`${name} at ${reach.address}: ${lost}`, {
      cause: "its answers, or the pings to it, are dropped on the way",
      remedy: `on ${name}: let TCP and UDP port ${portText(reach.address)} through, and here the answers`,
    });
  }
  return findings.orOk("TCP and UDP get through");
}

function examineClocks(answers: ReachAnswers): Found {
  const findings = new Findings("clock", "clocks");
  for (const [name, { answer, askedAt, heardAt }] of answers) {
    // The peer read its clock at some point between our request and its response.
    const ahead = answer.now - heardAt;
    const difference = Math.max(ahead, askedAt - answer.now);
    if (difference <= clockTolerance) continue;
    const found = `that of ${name} is ${(difference / 1_000).toFixed(1)} s ${ahead > 0 ? "ahead of" : "behind"} ours`;
    findings.warn(found, {
      cause:
        "the cluster does not mind, but logs cannot be compared and certificates may seem invalid",
      remedy: "timedatectl set-ntp true, on the one that is wrong",
    });
  }
  return findings.orOk(`those of others agree with ours (asked of ${answers.size})`);
}

function examineViews(alive: number, answers: ReachAnswers): Found {
  const findings = new Findings("split", "what others see");
  const odd = [...answers].filter(([, { answer }]) => answer.alive !== alive);
  if (odd.length === 0) return findings.ok("as many members that are alive");
  const seen = odd.slice(0, 5).map(([name, { answer }]) => `${name} sees ${answer.alive}`);
  return findings.warn(`this agent sees ${alive} members that are alive, ${seen.join(", ")}`, {
    cause: "news is still spreading, or some members do not reach each other",
    remedy: "gossipd members --agree, or run this again in a moment",
  });
}

/** Checks that every key is installed on every member. The keys themselves are never printed. */
async function examineKeys({ agent, encrypted }: ClusterQuestion): Promise<Found> {
  const findings = new Findings("keys", "keys of the members");
  if (!encrypted) return findings.skip("gossip is not encrypted");
  const answer = await agent.keys("list").catch(asOperatorError);
  if (answer instanceof Error)
    return findings.skip(`they could not be asked for: ${answer.message}`);
  const { error, keys, messages, numNodes } = answer;
  const partial = [...keys.values()].filter((count) => count < numNodes);
  if (partial.length > 0) {
    const found = `of ${keys.size} keys ${partial.length} ${partial.length === 1 ? "is" : "are"} not on all ${numNodes} members`;
    return findings.fail(found, {
      cause: "a change of keys was not finished, or a member was away",
      remedy: [
        "gossipd keys -list shows on how many each is",
        "gossipd keys -install KEY, for the one that is to stay; -remove KEY for the other",
      ],
    });
  }
  if (error === undefined) return findings.ok(`all ${numNodes} members have the same`);
  const said = [...messages].slice(0, 3).map(([name, text]) => `${name}: ${text}`);
  const cause = said.join("; ") || undefined;
  return findings.warn(`not all members told their keys: ${error}`, { cause });
}

function portText(address: string): string {
  return address.slice(address.lastIndexOf(":") + 1);
}

function letUdpIn(port: string): string {
  return `on this machine: iptables -I INPUT -p udp --dport ${port} -j ACCEPT (or the same in ufw, nftables, the cloud's rules)`;
}
