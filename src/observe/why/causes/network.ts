import { countOccurrences } from "../../../base/collections.ts";
import { compareStrings } from "../../../base/text/compare-strings.ts";
import type { DiagnosisRule } from "../diagnosis.ts";
import type { IncidentEvidence } from "../evidence.ts";
import { countEventOccurrences, getReporterNames, type MemberReport } from "../member-report.ts";
import { describeLastAck } from "./process.ts";

/**
 * Matches outbound packet loss: the diagnosed member learned that it was suspected, but no peer
 * received its refutation.
 */
export const diagnoseOutboundLoss: DiagnosisRule = (evidence, fmt, name) => {
  const refutation = evidence.lostRefutation;
  if (refutation === undefined) return undefined;
  return {
    cause: "one-way",
    confidence: "certain",
    summary: `One-way network failure: ${name} could receive packets, but its outgoing packets were lost.`,
    because: [
      `at ${fmt.clock(refutation.at)} it learned that ${fmt.name(refutation.deed.by)} suspected ` +
        "it, and sent a refutation",
      "no other member received the refutation",
    ],
    advice: `Check the firewall, NAT and security group rules for traffic from ${name}.`,
  };
};

/**
 * Matches inbound packet loss: peers received packets from the diagnosed member while their pings
 * to it failed.
 */
export const diagnoseInboundLoss: DiagnosisRule = (evidence, fmt, name) => {
  const probesWithTraffic = evidence
    .getFailedProbes("unreachable", "untried")
    .filter(({ deed: event }) => event.heard === true)
    // Ignore a ping that was in flight when a partition healed. It failed because of the partition,
    // and is not evidence of one-way loss.
    .filter(
      ({ at, deed: event }) =>
        (evidence.findRecoveryTime(at - event.took) ?? Number.POSITIVE_INFINITY) > at,
    );
  const count = countEventOccurrences(probesWithTraffic);
  const suspectedPeers = evidence.peersSuspectedBySubject;
  const wasIsolated = evidence
    .getPeerFailures(evidence.selfReport)
    .some(({ wasIsolated: isIsolated }) => isIsolated);
  if (count < 2 && suspectedPeers.length === 0 && !(count > 0 && wasIsolated)) return undefined;
  const reporters = [...getReporterNames(probesWithTraffic), ...suspectedPeers];
  return {
    cause: "one-way",
    confidence: wasIsolated ? "certain" : "likely",
    summary: `One-way network failure: ${name} can send packets, but packets sent to it are lost.`,
    because: [
      `${fmt.names(reporters)} received packets from the member, but probes sent to it failed`,
      wasIsolated && "it reports that it received no packets from any member",
    ],
    advice: `Check the firewall, NAT and security group rules for traffic to ${name}.`,
  };
};

/** Matches isolation: the diagnosed member itself reports that it lost contact with its peers. */
export const diagnoseIsolation: DiagnosisRule = (evidence, fmt, name) => {
  const { peerReports } = evidence;
  const peerFailures = evidence
    .getPeerFailures(evidence.selfReport)
    .filter(({ outcome }) => outcome === "lost");
  const wasIsolated = peerFailures.some(({ wasIsolated: isIsolated }) => isIsolated);
  const lost = new Set(peerFailures.map((failure) => failure.node));
  const lostAll = lost.size > 1 && peerReports.every(({ from }) => lost.has(from));
  if (!wasIsolated && !lostAll) return undefined;
  const detectors = getReporterNames(evidence.getProbes("lost"));
  return {
    cause: "cut-off",
    confidence: lostAll ? "certain" : "likely",
    summary: `${name} was isolated from the network.`,
    because: [
      `it lost contact with ${fmt.names(lost)}${wasIsolated ? " and received no packets from any member" : ""}`,
      detectors.length > 0 && `${fmt.names(detectors)} also failed to reach it`,
    ],
    advice: `Check the network connection, switch port and network settings for ${name}.`,
  };
};

/**
 * Matches a partition: the peers that lost contact with the diagnosed member lost contact with some
 * other members at the same time.
 */
export const diagnosePartition: DiagnosisRule = (evidence, fmt) => {
  const { detectorReports, node } = evidence;
  const sameSide = findSameSideMembers(evidence, detectorReports);
  if (sameSide.length === 0) return undefined;
  const farSideReports = [
    evidence.selfReport,
    ...sameSide.map((peer) => evidence.findReport(peer)),
  ].filter((report) => report !== undefined);
  const confirmingReports = farSideReports.filter((report) => {
    const lost = report.peerFailures
      .filter(({ outcome }) => outcome === "lost")
      .map((failure) => failure.node);
    return detectorReports.some(({ from }) => lost.includes(from)) && !lost.includes(node);
  });
  const nearSide = fmt.names(getReporterNames(detectorReports));
  const farSide = fmt.names([node, ...sameSide]);
  return {
    cause: "partition",
    confidence: confirmingReports.length > 0 ? "certain" : "likely",
    members: sameSide,
    summary: `A network partition separated ${farSide} from ${nearSide}.`,
    because: [
      `${nearSide} lost contact with ${farSide} at about the same time`,
      confirmingReports.length > 0
        ? `${fmt.names(getReporterNames(confirmingReports))} lost contact with the other side but not with each other`
        : "none of the unreachable members confirmed the partition, so the cause may also be a power or network outage",
    ],
    advice: "Check the switches, routers and tunnels between the two sides.",
  };
};

/** Matches a host that did not respond at all. */
export const diagnoseHostDown: DiagnosisRule = (evidence, fmt, name) => {
  const lost = evidence.getFailedProbes("unreachable", "untried");
  const reporters = getReporterNames(lost);
  const failures = evidence.getEvents("gone").filter(({ deed: event }) => event.state === "failed");
  if (reporters.length === 0 && failures.length === 0) return undefined;
  const { isResolved } = evidence.incident;
  const relays = new Set(lost.flatMap(({ deed: event }) => event.helpers));
  return {
    cause: "host-gone",
    confidence: reporters.length > 1 ? "likely" : "possible",
    summary: `The host of ${name} ${isResolved ? "was" : "is"} unreachable. It may have been powered off, hung or disconnected.`,
    because: [
      reporters.length > 0
        ? `UDP probes and TCP connections from ${fmt.names(reporters)} received no response`
        : `${fmt.names(failures.map(({ deed: event }) => event.by))} declared it failed`,
      relays.size > 0 && `indirect probes via ${fmt.names(relays)} also failed`,
      describeLastAck(evidence, fmt),
    ],
    advice: isResolved
      ? undefined
      : `Check that the host running ${name} is up and connected to the network.`,
  };
};

/**
 * Returns the members on the same side of a partition as the diagnosed member: those that at least
 * half of the authors of `detectorReports` lost contact with at about the same time.
 */
function findSameSideMembers(
  evidence: IncidentEvidence,
  detectorReports: readonly MemberReport[],
): string[] {
  const counts = countOccurrences(
    detectorReports.flatMap((report) => evidence.getFailedPeerNames(report, "lost", "told")),
  );
  const excluded = new Set(getReporterNames(detectorReports));
  // A member that the subject could not reach either was not on its side. The two may have been
  // isolated independently.
  for (const node of evidence.getFailedPeerNames(evidence.selfReport, "lost")) excluded.add(node);
  return [...counts]
    .filter(([name, count]) => !excluded.has(name) && count * 2 >= detectorReports.length)
    .map(([name]) => name)
    .sort(compareStrings);
}
