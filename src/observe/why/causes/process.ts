import type { DiagnosisRule, PhraseFormatter } from "../diagnosis.js";
import type { Evidence } from "../evidence.js";
import { countFacts, getReporters, type SourcedFact } from "../member-report.js";

/** Matches a dead process on a live host, which refuses connections to the gossip port. */
export const diagnoseProcessDown: DiagnosisRule = (evidence, fmt, name) => {
  const refusals = evidence.all("probe").filter(({ deed }) => deed.tcp === "refused");
  const deadDeclarations = evidence.all("gone").filter(({ deed }) => deed.why === "refused");
  const reporters = getReporters([...refusals, ...deadDeclarations]);
  if (reporters.length === 0) return undefined;
  const because = [
    `its host refused the connections of ${fmt.names(reporters)}`,
    describeLastAck(evidence, fmt),
  ];
  if (ranThroughout(evidence)) {
    return {
      cause: "path",
      confidence: "likely",
      members: reporters,
      summary: `Something refuses TCP connections to ${name}, though its agent ran all the time.`,
      because: [...because, `its agent ran on, as it says itself`],
      advice: `Look for a firewall that rejects TCP to the gossip port of ${name}.`,
    };
  }
  const { over } = evidence.incident;
  const verb = over ? "was" : "is";
  return {
    cause: "process-gone",
    confidence: deadDeclarations.length > 0 ? "certain" : "likely",
    summary: `The agent of ${name} ${verb} not running; its host ${verb} there.`,
    because,
    advice: over
      ? undefined
      : `On the host of ${name}: see why the process ended (killed, out of memory, crashed), and start it.`,
  };
};

/**
 * Matches a foreign listener: the gossip port accepts connections but closes them without a reply.
 */
export const diagnoseForeignListener: DiagnosisRule = (evidence, fmt, name) => {
  const closed = evidence.failedProbes("closed");
  if (closed.length === 0 || closed.length * 2 < evidence.probes("lost").length) return undefined;
  return {
    cause: "stranger",
    confidence: "likely",
    summary: `Something else listens where ${name} was, or it has another key.`,
    because: [
      `connections of ${fmt.names(getReporters(closed))} were taken and closed without an answer`,
      describeLastAck(evidence, fmt),
    ],
    advice: `See on the host of ${name} what listens on its gossip port, and compare keys and labels.`,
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
    const { how, took } = longest.deed;
    const because = [
      `it says so itself: ${stallDescriptions[how]} for ${fmt.duration(took)}, until ${fmt.clock(longest.at)}`,
      describeSilentConnections(evidence, fmt),
    ];
    if (how === "busy") {
      const summary = `${name} was too busy to answer.`;
      const advice = `On the host of ${name}: look at the processor load, and at what the agent was doing (log).`;
      return { cause: "overloaded", confidence: "certain", summary, because, advice };
    }
    const summary = `${name} stood still: its process${how === "clock" ? " or machine" : ""} was paused.`;
    const advice = `On the host of ${name}: look for SIGSTOP, a suspended or migrated virtual machine, a frozen container, swapping.`;
    return { cause: "paused", confidence: "certain", summary, because, advice };
  }
  const silent = evidence.failedProbes("silent");
  if (silent.length === 0 || silent.length < evidence.failedProbes("unreachable").length)
    return undefined;
  return {
    cause: "paused",
    confidence: "likely",
    summary: evidence.incident.over
      ? `The process of ${name} stood still.`
      : `The process of ${name} is there and does nothing: stopped, frozen, or hanging.`,
    because: [describeSilentConnections(evidence, fmt), describeLastAck(evidence, fmt)],
    advice: `On the host of ${name}: look for SIGSTOP (state T), a frozen container, a debugger, a disk that hangs.`,
  };
};

/** Matches late acks without any worse symptom. */
export const diagnoseSlowAcks: DiagnosisRule = (evidence, fmt, name) => {
  const late = evidence.probes("late");
  if (late.length === 0) return undefined;
  const count = countFacts(late);
  const reporters = getReporters(late);
  const worst = Math.max(...late.map(({ deed }) => deed.took));
  return {
    cause: "overloaded",
    confidence: reporters.length > 1 ? "likely" : "possible",
    summary: `${name} answered late: overloaded, or a slow network.`,
    because: [
      `acks came late to ${fmt.names(reporters)}, ${fmt.times(count)}, after up to ${fmt.duration(worst)}`,
    ],
    advice: "Look at the processor load there, and at the network between these members.",
  };
};

/**
 * Returns true if the stalls cover at least half of the outage. Short stalls are common on a busy
 * host and do not explain a long outage.
 */
function stallsExplainOutage(
  stalls: readonly SourcedFact<"stalled">[],
  evidence: Evidence,
): boolean {
  const { outage } = evidence;
  if (outage === undefined) {
    // No probe failed completely. A stall delays acks, so it does not explain acks that were lost
    // on one path.
    return evidence.all("probe").every(({ deed }) => deed.outcome === "late");
  }
  const covered = stalls.reduce((total, { at, deed }) => {
    const begin = Math.max(outage.from, at - deed.took);
    return total + Math.max(0, Math.min(outage.until, at) - begin);
  }, 0);
  return covered * 2 >= outage.until - outage.from;
}

const stallDescriptions = {
  paused: "it got no processor time",
  busy: "it was at work and got to nothing else",
  clock: "its clock jumped, as after a suspend,",
} as const;

/**
 * Returns true if the subject's own report shows that its agent has been running since before the
 * incident.
 */
function ranThroughout({ incident, selfReport }: Evidence): boolean {
  if (selfReport === undefined) return false;
  const started = selfReport.facts.some(
    ({ at, deed }) => deed.kind === "started" && at >= incident.begin - 1_000,
  );
  return !started && selfReport.reach < incident.begin;
}

function describeSilentConnections(evidence: Evidence, fmt: PhraseFormatter): string | false {
  const reporters = getReporters(evidence.failedProbes("silent"));
  if (reporters.length === 0) return false;
  return `its kernel took the connections of ${fmt.names(reporters)}, and nothing answered on them`;
}

/**
 * Describes the subject's last ack before the first failed probe, or returns false if there is
 * none.
 */
export function describeLastAck(evidence: Evidence, fmt: PhraseFormatter): string | false {
  const missedAt = evidence.probes("lost")[0]?.at ?? evidence.incident.begin;
  const [last] = evidence.peerReports
    .flatMap(({ from, roundTrips }) => roundTrips.map((trip) => ({ ...trip, from })))
    .filter(({ at }) => at <= missedAt)
    .sort((a, b) => b.at - a.at);
  if (last === undefined) return false;
  return `its last answer to a ping was at ${fmt.clock(last.at)}, to ${fmt.name(last.from)} in ${fmt.duration(last.rtt)}`;
}
