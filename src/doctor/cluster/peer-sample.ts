import type { Member } from "../../base/cluster/member.ts";
import { pluralize } from "../../base/text/format-text.ts";
import type { Reachability } from "../../observe/reachability.ts";
import {
  createHostRemediationStep,
  type Finding,
  FindingCollector,
  formatNameList,
  type RemediationStep,
} from "../finding.ts";
import type { PeerDiagnosticsClient, ReachabilityResponses } from "../peer-client.ts";
import { ignoredPingsDetails, isIgnoringPings, keyMismatchDetails } from "./key-mismatch.ts";
import { suggestPublishing } from "./nat.ts";

/** Maximum number of peers to query. A small sample is enough to reveal network problems. */
const maxQueriedPeers = 16;

/**
 * Maximum tolerated clock skew in milliseconds. A larger skew makes it hard to correlate the logs
 * of two machines.
 */
const maxClockSkew = 1_000;

/** The explanation for an agent that responds over TCP but not over UDP. */
export const udpBlockedCause =
  "the address works for TCP, so the port is published or forwarded only for TCP, or a firewall is blocking UDP, which is required for gossip and probes";

export type MemberFilter = (member: Member) => boolean;

interface KnownPeers {
  readonly alive: readonly Member[];
  /** The alive peers that did not ack a query. */
  readonly unresponsive: readonly Member[];
}

/**
 * Checks connectivity in both directions with a sample of the eligible peers, and compares clocks
 * and member counts.
 */
export async function checkPeerSample(
  peers: PeerDiagnosticsClient,
  self: string,
  known: KnownPeers,
  isEligible: MemberFilter,
): Promise<readonly Finding[]> {
  const sample = known.alive.filter(isEligible).slice(0, maxQueriedPeers);
  if (sample.length === 0) return [];
  const names = sample.map(({ name }) => name);
  const responsive = sample.filter((peer) => !known.unresponsive.includes(peer));
  const responses = await peers.queryInboundReachability(responsive.map(({ name }) => name));
  const inbound = new FindingCollector("reach", "inbound connectivity");
  if (responses.size === 0) {
    return inbound.skip("not checked: no peer responded (Serf agents do not support this check)");
  }
  const outbound = await checkOutbound(peers, names);
  const connectivity = [...checkInbound(self, responses, inbound), ...outbound];
  return [...connectivity, ...checkClockSkew(responses), ...checkMemberCounts(known, responses)];
}

function checkInbound(
  self: string,
  responses: ReachabilityResponses,
  findings: FindingCollector,
): readonly Finding[] {
  const all = [...responses].flatMap(([name, { response }]) =>
    response.reach === null ? [] : [{ name, reach: response.reach }],
  );
  const mismatched = all.filter(({ reach }) => isIgnoringPings(reach));
  if (mismatched.length > 0) {
    const summary = `${self} does not reply to the pings of ${formatNameList(mismatched, 5)}`;
    findings.forSubject("inbound connectivity", "keys").fail(summary, keyMismatchDetails);
  }
  const results = all.filter(({ reach }) => !isIgnoringPings(reach));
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
        `or allow TCP and UDP port ${port}, and publish it if the agent is in a container`,
      ],
    });
  }
  if (noUdp.length > 0) {
    findings.fail(`${address} is unreachable over UDP from ${formatNameList(noUdp, 5)}`, {
      cause: noUdp.every(({ reach: reachability }) => reachability.tcp === "answers")
        ? udpBlockedCause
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
      remedy: [
        createHostRemediationStep(
          "this host",
          `iptables -I INPUT -p tcp --dport ${port} -j ACCEPT`,
        ),
        suggestPublishing(port, "tcp"),
      ],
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
    if (isIgnoringPings(reachability)) {
      const summary = `${name} at ${reachability.address}: accepts connections but does not reply`;
      findings.fail(summary, ignoredPingsDetails);
      continue;
    }
    let problem = "unreachable over TCP and UDP";
    if (reachability.tcp === "answers") problem = "unreachable over UDP";
    if (reachability.udp === "answers") problem = "unreachable over TCP";
    findings.fail(`${name} at ${reachability.address}: ${problem}`, {
      cause:
        "the member advertises the wrong address, or probes or their replies are being dropped",
      remedy: createHostRemediationStep(
        name,
        `check -advertise, and allow TCP and UDP port ${extractPort(reachability.address)} in both directions`,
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

function checkMemberCounts(
  known: KnownPeers,
  responses: ReachabilityResponses,
): readonly Finding[] {
  const findings = new FindingCollector("split", "member count");
  const alive = known.alive.length + 1;
  // The unresponsive members may have been marked as failed while the checks waited for them.
  const minAlive = alive - known.unresponsive.length;
  const disagreeing = [...responses].filter(
    ([, { response }]) => response.alive < minAlive || response.alive > alive,
  );
  if (disagreeing.length === 0) return findings.ok("peers report the same number of live members");
  const descriptions = disagreeing
    .slice(0, 5)
    .map(([name, { response }]) => `${name} sees ${response.alive}`);
  return findings.warn(
    `this agent sees ${pluralize(alive, "live member")}, but ${descriptions.join(", ")}`,
    {
      cause: "gossip has not converged yet, or some members cannot reach each other",
      remedy: (gossipd) =>
        `run gossipd doctor again in a few seconds, or compare the member lists: ${gossipd("members")} -agree`,
    },
  );
}

export function respondsOnTcpAndUdp(reachability: Reachability | undefined): boolean {
  return reachability?.tcp === "answers" && reachability.udp === "answers";
}

function extractPort(address: string): string {
  return address.slice(address.lastIndexOf(":") + 1);
}

export function formatAllowUdpRemedy(port: string): readonly RemediationStep[] {
  return [
    createHostRemediationStep(
      "this host",
      `iptables -I INPUT -p udp --dport ${port} -j ACCEPT (or the equivalent ufw, nftables or cloud firewall rule)`,
    ),
    suggestPublishing(port, "udp"),
  ];
}
