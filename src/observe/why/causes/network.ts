import { countOccurrences } from "../../../base/collections.js";
import { compareStrings } from "../../../base/compare-strings.js";
import type { DiagnosisRule } from "../diagnosis.js";
import type { Evidence } from "../evidence.js";
import { countFacts, getReporters, type MemberReport } from "../member-report.js";
import { describeLastAck } from "./process.js";

/**
 * Matches outbound packet loss: the subject learned that it was suspected, but no member received
 * its refutation.
 */
export const diagnoseOutboundLoss: DiagnosisRule = (evidence, fmt, name) => {
  const refutation = evidence.lostRefutation;
  if (refutation === undefined) return undefined;
  return {
    cause: "one-way",
    confidence: "certain",
    summary: `Packets to ${name} arrived, packets from it did not: a one-way cut.`,
    because: [
      `it heard at ${fmt.clock(refutation.at)} that ${fmt.name(refutation.deed.by)} accused it, and answered`,
      "none of the others heard that answer",
    ],
    advice: `Look at what filters or routes packets from ${name}: firewall, address translation, security group.`,
  };
};

/**
 * Matches inbound packet loss: peers received packets from the subject while their pings to it
 * failed.
 */
export const diagnoseInboundLoss: DiagnosisRule = (evidence, fmt, name) => {
  const probesWithTraffic = evidence
    .failedProbes("unreachable", "untried")
    .filter(({ deed }) => deed.heard === true)
    // Ignore a ping that was in flight when the partition healed: it is lost although packets
    // arrive again.
    .filter(
      ({ at, deed }) =>
        (evidence.findRecoveryTime(at - deed.took) ?? Number.POSITIVE_INFINITY) > at,
    );
  const count = countFacts(probesWithTraffic);
  const suspectedPeers = evidence.peersSuspectedBySubject;
  const wasIsolated = evidence.getPeerLosses(evidence.selfReport).some(({ unheard }) => unheard);
  if (count < 2 && suspectedPeers.length === 0 && !(count > 0 && wasIsolated)) return undefined;
  const reporters = [...getReporters(probesWithTraffic), ...suspectedPeers];
  return {
    cause: "one-way",
    confidence: wasIsolated ? "certain" : "likely",
    summary: `Packets from ${name} arrive at the others, packets to it do not: a one-way cut.`,
    because: [
      `${fmt.names(reporters)} heard it while pings to it got lost`,
      wasIsolated && "it says itself that it heard nobody",
    ],
    advice: `Look at what filters or routes packets to ${name}: firewall, address translation, security group.`,
  };
};

/** Matches an isolated subject, which lost contact with the other members too. */
export const diagnoseIsolation: DiagnosisRule = (evidence, fmt, name) => {
  const { peerReports } = evidence;
  const losses = evidence.getPeerLosses(evidence.selfReport).filter(({ how }) => how === "lost");
  const wasIsolated = losses.some(({ unheard }) => unheard);
  const lost = new Set(losses.map((loss) => loss.node));
  const lostAll = lost.size > 1 && peerReports.every(({ from }) => lost.has(from));
  if (!wasIsolated && !lostAll) return undefined;
  const detectors = getReporters(evidence.probes("lost"));
  return {
    cause: "cut-off",
    confidence: lostAll ? "certain" : "likely",
    summary: `${name} was cut off from the network, on its side.`,
    because: [
      `it lost ${fmt.names(lost)} itself${wasIsolated ? ", and heard nobody at all" : ""}`,
      detectors.length > 0 && `${fmt.names(detectors)} got no answer of it either`,
    ],
    advice: `Look at the link, switch port and network settings of ${name}.`,
  };
};

/** Matches a partition: the same members lost the subject and some of its peers together. */
export const diagnosePartition: DiagnosisRule = (evidence, fmt) => {
  const { detectorReports, node } = evidence;
  const sameSide = findSameSideMembers(evidence, detectorReports);
  if (sameSide.length === 0) return undefined;
  const farSideReports = [
    evidence.selfReport,
    ...sameSide.map((peer) => evidence.findReport(peer)),
  ].filter((report) => report !== undefined);
  const confirmingReports = farSideReports.filter((report) => {
    const lost = report.losses.filter(({ how }) => how === "lost").map((loss) => loss.node);
    return detectorReports.some(({ from }) => lost.includes(from)) && !lost.includes(node);
  });
  const nearSide = fmt.names(getReporters(detectorReports));
  const farSide = fmt.names([node, ...sameSide]);
  return {
    cause: "partition",
    confidence: confirmingReports.length > 0 ? "certain" : "likely",
    members: sameSide,
    summary: `The network was split: ${farSide} on one side, ${nearSide} on the other.`,
    because: [
      `${nearSide} lost ${farSide} at about the same time`,
      confirmingReports.length > 0
        ? `${fmt.names(getReporters(confirmingReports))} lost ${detectorReports.length === 1 ? "it" : "them"} in turn, but not each other`
        : "none of those answered, so it may also be that they lost power or network together",
    ],
    advice: "Look at what connects the two sides: switch, router, tunnel, zone.",
  };
};

/** Matches a host that did not respond at all. */
export const diagnoseHostDown: DiagnosisRule = (evidence, fmt, name) => {
  const lost = evidence.failedProbes("unreachable", "untried");
  const reporters = getReporters(lost);
  const failures = evidence.all("gone").filter(({ deed }) => deed.state === "failed");
  if (reporters.length === 0 && failures.length === 0) return undefined;
  const { over } = evidence.incident;
  const relays = new Set(lost.flatMap(({ deed }) => deed.helpers));
  return {
    cause: "host-gone",
    confidence: reporters.length > 1 ? "likely" : "possible",
    summary: `Nothing ${over ? "was" : "is"} heard of the host of ${name}: off, hanging, or cut off.`,
    because: [
      reporters.length > 0
        ? `neither pings nor connections of ${fmt.names(reporters)} were answered`
        : `${fmt.names(failures.map(({ deed }) => deed.by))} declared it failed`,
      relays.size > 0 && `nor were pings of helpers (${fmt.names(relays)})`,
      describeLastAck(evidence, fmt),
    ],
    advice: over ? undefined : `See whether the host of ${name} is up, and its network.`,
  };
};

/** Returns the members that at least half of the detectors also lost at about the same time. */
function findSameSideMembers(
  evidence: Evidence,
  detectorReports: readonly MemberReport[],
): string[] {
  const counts = countOccurrences(
    detectorReports.flatMap((report) => evidence.getLostPeers(report, "lost", "told")),
  );
  const excluded = new Set(getReporters(detectorReports));
  // A member that the subject also lost was not on its side; each may have been isolated
  // separately.
  for (const node of evidence.getLostPeers(evidence.selfReport, "lost")) excluded.add(node);
  return [...counts]
    .filter(([name, count]) => !excluded.has(name) && count * 2 >= detectorReports.length)
    .map(([name]) => name)
    .sort(compareStrings);
}
