import type { DiagnosisRule, DiagnosisRuleResult, ExplanationFormatter } from "../diagnosis.ts";
import type { IncidentEvidence } from "../evidence.ts";
import { countEventOccurrences, getReporterNames, type ReportedEvent } from "../member-report.ts";

/**
 * Matches a false positive: only one peer suspected the diagnosed member, and that peer was itself
 * stalled or isolated.
 */
export const diagnoseUnhealthyProber: DiagnosisRule = (evidence, fmt, name) => {
  const accusers = evidence.accusers;
  const [accuserName] = accusers;
  if (accuserName === undefined || accusers.length > 1) return undefined;
  const report = evidence.findReport(accuserName);
  if (report === undefined) return undefined;
  const accuser = fmt.name(accuserName);
  const [stall] = evidence.getStalls(report);
  const base = { cause: "accuser", members: [accuserName] } as const;
  if (stall !== undefined) {
    return {
      ...base,
      confidence: "certain",
      summary: `${accuser} wrongly suspected ${name} because ${accuser} itself was stalled.`,
      because: [
        `${accuser} reports that it ${stall.deed.how === "busy" ? "was busy" : "was starved of CPU time"} ` +
          `for ${fmt.duration(stall.deed.took)}, until ${fmt.clock(stall.at)}`,
        `no other member suspected ${name}`,
      ],
      advice: `Check whether the host running ${accuser} is starved of CPU time, is at its memory limit or is being paused.`,
    };
  }
  const late = evidence
    .getProbes("lost")
    .find(({ deed: event }) => (event.delay ?? 0) * 2 >= event.took);
  if (late?.deed.delay !== undefined) {
    return {
      ...base,
      confidence: "likely",
      summary: `${accuser} wrongly suspected ${name} because ${accuser} itself was running slowly.`,
      because: [
        `its timers fired ${fmt.duration(late.deed.delay)} late, so it may not have processed the ack in time`,
        `no other member suspected ${name}`,
      ],
      advice: `Check the CPU load on ${accuser}.`,
    };
  }
  const peerFailures = evidence.getPeerFailures(report).filter(({ outcome }) => outcome === "lost");
  const wasIsolated =
    peerFailures.some(({ wasIsolated: isIsolated }) => isIsolated) ||
    evidence.getProbes("lost").some(({ deed: event }) => event.unheard);
  const otherReports = evidence.peerReports.filter(({ from }) => from !== accuserName);
  if (!wasIsolated && peerFailures.length < 2) return undefined;
  // The last remaining member cannot distinguish its own isolation from the failure of all its
  // peers.
  if (
    otherReports.length === 0 &&
    evidence.selfReport === undefined &&
    !evidence.incident.isResolved
  )
    return undefined;
  return {
    ...base,
    confidence: wasIsolated ? "certain" : "likely",
    summary: `${accuser} could not reach ${name} because ${accuser} itself was isolated.`,
    because: [
      wasIsolated
        ? `${accuser} received no packets from any member at the time`
        : `${accuser} also lost contact with ${fmt.names(peerFailures.map((failure) => failure.node))}`,
      `no other member suspected ${name}`,
    ],
    advice: `Check the network connection on ${accuser}.`,
  };
};

/**
 * Matches a suspicion that the diagnosed member refuted, when there is no evidence of a more
 * specific cause.
 */
export const diagnoseRefutedSuspicion: DiagnosisRule = (evidence, fmt, name) => {
  const { accusers, incident } = evidence;
  if (accusers.length === 0 || !incident.isResolved || evidence.goneAt !== undefined)
    return undefined;
  return {
    cause: accusers.length === 1 ? "path" : "unknown",
    confidence: "possible",
    members: accusers,
    summary:
      accusers.length === 1
        ? `There was brief packet loss between ${fmt.names(accusers)} and ${name}.`
        : `${name} was briefly unresponsive.`,
    because: [`${fmt.names(accusers)} suspected it, and it refuted the suspicion`],
  };
};

/**
 * Matches a faulty path between two members: one member's probes failed while those of others
 * succeeded.
 */
export const diagnosePairwiseLoss: DiagnosisRule = (evidence, fmt, name) => {
  const { goneAt } = evidence;
  const failedProbes = [...evidence.getProbes("lost"), ...evidence.getProbes("helped")];
  const [first] = failedProbes.toSorted((a, b) => a.at - b.at);
  if (goneAt !== undefined || first === undefined || getReporterNames(failedProbes).length > 1)
    return undefined;
  const prober = first.from;
  const ackedPeers = evidence
    .getPeersAckedBySubject(first.at - first.deed.took, evidence.incident.end)
    .filter((peer) => peer !== prober);
  if (ackedPeers.length === 0) return undefined;
  const result = diagnoseSinglePath(evidence, fmt, prober, failedProbes);
  if (result.cause === "accuser") return result;
  const meanwhile = `${fmt.names(ackedPeers)} received acks from ${name} during that time`;
  return { ...result, because: [...result.because, meanwhile] };
};

/** Matches lossy paths: direct pings fail but indirect pings through relays succeed. */
export const diagnoseLossyPaths: DiagnosisRule = (evidence, fmt, name) => {
  const indirectProbes = evidence.getProbes("helped");
  if (
    indirectProbes.length === 0 ||
    countEventOccurrences(indirectProbes) <
      countEventOccurrences(evidence.getFailedProbes("unreachable", "refused"))
  ) {
    return undefined;
  }
  const reporters = getReporterNames(indirectProbes);
  const [prober] = reporters;
  if (reporters.length === 1 && prober !== undefined)
    return diagnoseSinglePath(evidence, fmt, prober, indirectProbes);
  const isWidespread = reporters.length > 2 && reporters.length * 2 > evidence.peerReports.length;
  return {
    cause: "path",
    confidence: countEventOccurrences(indirectProbes) > reporters.length ? "likely" : "possible",
    members: isWidespread ? [] : reporters,
    summary: isWidespread
      ? `There is intermittent packet loss to or from ${name}.`
      : `There is packet loss between ${fmt.names(reporters)} and ${name}; other members are unaffected.`,
    because: describeProbeFailures(indirectProbes, fmt),
    advice: isWidespread
      ? `Check the network connection on ${name}.`
      : `Check the routes, firewalls and links between ${fmt.names(reporters)} and ${name}.`,
  };
};

/** Matches blocked UDP: only the TCP fallback ping succeeded. */
export const diagnoseUdpBlocked: DiagnosisRule = (evidence, fmt, name) => {
  const tcpOnlyProbes = evidence.getProbes("tcp");
  const count = countEventOccurrences(tcpOnlyProbes);
  if (count === 0 || count < countEventOccurrences(evidence.getProbes("lost"))) return undefined;
  const reporters = getReporterNames(tcpOnlyProbes);
  const { begin, end } = evidence.incident;
  const ackedPeers = evidence
    .getPeersAckedBySubject(begin, end + 60_000)
    .filter((peer) => !reporters.includes(peer));
  const reasons = [
    `UDP probes from ${fmt.names(reporters)} failed ${fmt.times(count)}, but TCP probes succeeded`,
    ackedPeers.length > 0 && `${fmt.names(ackedPeers)} could still reach it over UDP`,
  ];
  const [prober] = reporters;
  const otherLostPeers =
    prober === undefined ? [] : evidence.getFailedPeerNames(evidence.findReport(prober), "tcp");
  if (reporters.length === 1 && prober !== undefined && otherLostPeers.length > 1) {
    return {
      cause: "accuser",
      confidence: "likely",
      members: [prober],
      summary: `UDP is blocked at ${fmt.name(prober)}, not at ${name}.`,
      because: [
        ...reasons,
        `${fmt.name(prober)} has the same problem with ${fmt.names(otherLostPeers)}`,
      ],
      advice: `Allow inbound and outbound UDP traffic on the gossip port of ${fmt.name(prober)}.`,
    };
  }
  const between =
    ackedPeers.length > 0 ? `between ${fmt.names(reporters)} and ${name}` : `to or from ${name}`;
  return {
    cause: "udp-blocked",
    confidence: count > 1 ? "certain" : "likely",
    members: ackedPeers.length > 0 ? reporters : [],
    summary: `UDP is blocked ${between}; TCP works.`,
    because: reasons,
    advice:
      "Configure firewalls and security groups to allow inbound and outbound UDP and TCP traffic on the gossip port.",
  };
};

/** Diagnoses the case in which `prober` is the only member whose probes of the subject failed. */
function diagnoseSinglePath(
  evidence: IncidentEvidence,
  fmt: ExplanationFormatter,
  prober: string,
  failedProbes: readonly ReportedEvent<"probe">[],
): DiagnosisRuleResult {
  const [name, proberName] = [fmt.name(evidence.node), fmt.name(prober)];
  const reasons = describeProbeFailures(failedProbes, fmt);
  const otherLostPeers = evidence.getFailedPeerNames(evidence.findReport(prober), "helped", "lost");
  if (otherLostPeers.length > 1) {
    return {
      cause: "accuser",
      confidence: "likely",
      members: [prober],
      summary: `The packet loss is occurring at ${proberName}, not at ${name}.`,
      because: [...reasons, `${proberName} has the same problem with ${fmt.names(otherLostPeers)}`],
      advice: `Check the network connection on ${proberName}.`,
    };
  }
  return {
    cause: "path",
    confidence: countEventOccurrences(failedProbes) > 1 ? "likely" : "possible",
    members: [prober],
    summary: `There is packet loss between ${proberName} and ${name}, in one or both directions.`,
    because: reasons,
    advice: `Check the routes, firewalls and links between ${proberName} and ${name}.`,
  };
}

function describeProbeFailures(
  failedProbes: readonly ReportedEvent<"probe">[],
  fmt: ExplanationFormatter,
): DiagnosisRuleResult["because"] {
  const reporters = fmt.names(getReporterNames(failedProbes));
  const indirectProbes = failedProbes.filter(({ deed: event }) => event.outcome === "helped");
  const relays = indirectProbes.flatMap(({ deed: event }) => event.helpers);
  const probesWithTraffic = failedProbes.filter(({ deed: event }) => event.heard === true);
  return [
    `direct probes from ${reporters} failed ${fmt.times(countEventOccurrences(failedProbes))}`,
    relays.length > 0 &&
      `indirect probes via ${fmt.names(relays)} succeeded ${fmt.times(countEventOccurrences(indirectProbes))}`,
    failedProbes.some(({ deed: event }) => event.tcp === "acked") &&
      "TCP probes succeeded, so only UDP is affected",
    probesWithTraffic.length > 0 &&
      `${fmt.names(getReporterNames(probesWithTraffic))} still received packets from it`,
  ];
}
