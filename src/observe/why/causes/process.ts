import type { DiagnosisRule, ExplanationFormatter } from "../diagnosis.ts";
import type { IncidentEvidence } from "../evidence.ts";
import { countEventOccurrences, getReporterNames, type ReportedEvent } from "../member-report.ts";

/** Matches a dead process on a live host, which refuses connections to the gossip port. */
export const diagnoseProcessDown: DiagnosisRule = (evidence, fmt, name) => {
  const refusals = evidence.getEvents("probe").filter(({ deed: event }) => event.tcp === "refused");
  const deadDeclarations = evidence
    .getEvents("gone")
    .filter(({ deed: event }) => event.why === "refused");
  const reporters = getReporterNames([...refusals, ...deadDeclarations]);
  if (reporters.length === 0) return undefined;
  const reasons = [
    `its host refused connections from ${fmt.names(reporters)}`,
    describeLastAck(evidence, fmt),
  ];
  if (ranThroughout(evidence)) {
    return {
      cause: "path",
      confidence: "likely",
      members: reporters,
      summary: `TCP connections to ${name} are being refused even though its agent has not stopped.`,
      because: [...reasons, "it reports that its agent was running the whole time"],
      advice: `Check for a firewall rule that rejects TCP connections to the gossip port of ${name}.`,
    };
  }
  const { isResolved } = evidence.incident;
  const verb = isResolved ? "was" : "is";
  return {
    cause: "process-gone",
    confidence: deadDeclarations.length > 0 ? "certain" : "likely",
    summary: `The agent on ${name} ${verb} not running, but its host ${verb} up.`,
    because: reasons,
    advice: isResolved ? undefined : formatRestartAdvice(name),
  };
};

/** Matches a process that closed its connections before its address vanished, as in a container. */
export const diagnoseCrash: DiagnosisRule = (evidence, fmt, name) => {
  const verdicts = evidence.getEvents("gone").filter(({ deed: event }) => event.why === "closed");
  if (verdicts.length === 0 || ranThroughout(evidence)) return undefined;
  return {
    cause: "process-gone",
    confidence: "likely",
    summary: `The agent on ${name} exited, or its container was killed.`,
    because: [
      `it closed its connection to ${fmt.names(getReporterNames(verdicts))} and then stopped responding`,
      describeLastAck(evidence, fmt),
    ],
    advice: evidence.incident.isResolved ? undefined : formatRestartAdvice(name),
  };
};

/**
 * Matches another program listening on the gossip port, which accepts connections but closes them
 * without a reply.
 */
export const diagnoseForeignListener: DiagnosisRule = (evidence, fmt, name) => {
  const closed = evidence.getFailedProbes("closed");
  if (closed.length === 0 || closed.length * 2 < evidence.getProbes("lost").length)
    return undefined;
  return {
    cause: "stranger",
    confidence: "likely",
    summary: `Another program is listening at the address of ${name}, or its agent uses a different encryption key.`,
    because: [
      `connections from ${fmt.names(getReporterNames(closed))} were accepted and then closed without a response`,
      describeLastAck(evidence, fmt),
    ],
    advice: `Check which process is listening on the gossip port of ${name}, and verify that the encryption keys and labels match.`,
  };
};

/**
 * Matches a stalled process: it reports a stall itself, or its kernel accepted connections that
 * were never answered.
 */
export const diagnoseStall: DiagnosisRule = (evidence, fmt, name) => {
  const { selfReport } = evidence;
  const stalls = selfReport === undefined ? [] : evidence.getStalls(selfReport);
  const longest = stalls.toSorted((a, b) => b.deed.took - a.deed.took)[0];
  if (longest !== undefined && stallsExplainOutage(stalls, evidence)) {
    const { how: stallKind, took: duration } = longest.deed;
    const reasons = [
      `it reports that ${stallDescriptions[stallKind]} for ${fmt.duration(duration)}, until ${fmt.clock(longest.at)}`,
      describeSilentConnections(evidence, fmt),
    ];
    if (stallKind === "busy") {
      const summary = `${name} was too busy to respond.`;
      const advice = `Check the CPU load and the agent's log on ${name}.`;
      return { cause: "overloaded", confidence: "certain", summary, because: reasons, advice };
    }
    const summary = `${name} stalled because its process${stallKind === "clock" ? " or host" : ""} was paused.`;
    const advice = `Check whether the agent on ${name} received SIGSTOP, its virtual machine was suspended or migrated, its container was frozen or at its memory limit, or its host was swapping.`;
    return { cause: "paused", confidence: "certain", summary, because: reasons, advice };
  }
  const silent = evidence.getFailedProbes("silent");
  if (silent.length === 0 || silent.length < evidence.getFailedProbes("unreachable").length)
    return undefined;
  return {
    cause: "paused",
    confidence: "likely",
    summary: evidence.incident.isResolved
      ? `The agent process on ${name} stalled.`
      : `The agent process on ${name} exists but is not responding. It may be stopped, frozen or hung.`,
    because: [describeSilentConnections(evidence, fmt), describeLastAck(evidence, fmt)],
    advice: `Check ${name} for a stopped process (state T), a frozen container, an attached debugger or blocked disk I/O.`,
  };
};

/** Matches a member whose only symptom is that its acks arrived late. */
export const diagnoseSlowAcks: DiagnosisRule = (evidence, fmt, name) => {
  const late = evidence.getProbes("late");
  if (late.length === 0) return undefined;
  const count = countEventOccurrences(late);
  const reporters = getReporterNames(late);
  const worst = Math.max(...late.map(({ deed: event }) => event.took));
  return {
    cause: "overloaded",
    confidence: reporters.length > 1 ? "likely" : "possible",
    summary: `${name} responded slowly because of overload or network latency.`,
    because: [
      `${fmt.names(reporters)} received a late ack ${fmt.times(count)} (slowest response: ${fmt.duration(worst)})`,
    ],
    advice: `Check the CPU load on ${name} and the network latency between these members.`,
  };
};

/**
 * Returns true if the stalls cover at least half of the outage. Short stalls are common on a busy
 * host and do not explain a long outage.
 */
function stallsExplainOutage(
  stalls: readonly ReportedEvent<"stalled">[],
  evidence: IncidentEvidence,
): boolean {
  const { outage } = evidence;
  if (outage === undefined) {
    // No probe failed completely. A stall only delays acks, so it explains the incident only if
    // every probe was acked late.
    return evidence.getEvents("probe").every(({ deed: event }) => event.outcome === "late");
  }
  const covered = stalls.reduce((total, { at, deed: event }) => {
    const begin = Math.max(outage.from, at - event.took);
    return total + Math.max(0, Math.min(outage.until, at) - begin);
  }, 0);
  return covered * 2 >= outage.until - outage.from;
}

const stallDescriptions = {
  paused: "it was starved of CPU time",
  busy: "its event loop was blocked",
  clock: "it was suspended (or its clock jumped)",
} as const;

/**
 * Returns true if the subject's own report shows that its agent has been running since before the
 * incident.
 */
function ranThroughout({ incident, selfReport }: IncidentEvidence): boolean {
  if (selfReport === undefined) return false;
  const started = selfReport.events.some(
    ({ at, deed: event }) => event.kind === "started" && at >= incident.begin - 1_000,
  );
  return !started && selfReport.historyStart < incident.begin;
}

function formatRestartAdvice(name: string): string {
  return `Find out why the agent on ${name} exited (killed, out of memory or crashed), then restart it.`;
}

function describeSilentConnections(
  evidence: IncidentEvidence,
  fmt: ExplanationFormatter,
): string | false {
  const reporters = getReporterNames(evidence.getFailedProbes("silent"));
  if (reporters.length === 0) return false;
  return `its host accepted connections from ${fmt.names(reporters)}, but the agent did not respond`;
}

/**
 * Describes the diagnosed member's last ack before the first failed probe. Returns false if there
 * is none, so that the result can be used directly in `because`.
 */
export function describeLastAck(
  evidence: IncidentEvidence,
  fmt: ExplanationFormatter,
): string | false {
  const missedAt = evidence.getProbes("lost")[0]?.at ?? evidence.incident.begin;
  const [last] = evidence.peerReports
    .flatMap(({ from, roundTrips }) => roundTrips.map((trip) => ({ ...trip, from })))
    .filter(({ at }) => at <= missedAt)
    .sort((a, b) => b.at - a.at);
  if (last === undefined) return false;
  return `its last ack reached ${fmt.name(last.from)} at ${fmt.clock(last.at)} (round trip ${fmt.duration(last.rtt)})`;
}
