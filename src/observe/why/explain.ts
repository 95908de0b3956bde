import {
  diagnoseAddressChange,
  diagnoseJoin,
  diagnoseLeave,
  diagnoseNameConflict,
  diagnoseRestart,
  diagnoseRestartAtNewAddress,
} from "./causes/lifecycle.ts";
import {
  diagnoseHostDown,
  diagnoseInboundLoss,
  diagnoseIsolation,
  diagnoseOutboundLoss,
  diagnosePartition,
} from "./causes/network.ts";
import {
  diagnoseLossyPaths,
  diagnosePairwiseLoss,
  diagnoseRefutedSuspicion,
  diagnoseUdpBlocked,
  diagnoseUnhealthyProber,
} from "./causes/paths.ts";
import {
  diagnoseCrash,
  diagnoseForeignListener,
  diagnoseProcessDown,
  diagnoseSlowAcks,
  diagnoseStall,
} from "./causes/process.ts";
import type {
  Diagnosis,
  DiagnosisRule,
  DiagnosisRuleResult,
  ExplanationFormatter,
} from "./diagnosis.ts";
import { omitDiscoveries } from "./discoveries.ts";
import { IncidentEvidence } from "./evidence.ts";
import {
  findIncidents,
  type Incident,
  splitAfterLastReturn,
  splitBeforeLoss,
  splitBeforeUdpLoss,
} from "./incident.ts";
import type { MemberReport } from "./member-report.ts";
import { buildTimeline, type TimelineRow } from "./timeline.ts";

/**
 * Rules that explain why a member left or failed. The first match wins, so rules based on direct
 * evidence come before those based on inference.
 */
const departureRules: readonly DiagnosisRule[] = [
  diagnoseLeave,
  diagnoseProcessDown,
  diagnoseCrash,
  diagnoseStall,
  diagnoseForeignListener,
  diagnoseUnhealthyProber,
  diagnosePairwiseLoss,
  diagnosePartition,
  diagnoseOutboundLoss,
  diagnoseInboundLoss,
  diagnoseIsolation,
  diagnoseUdpBlocked,
  diagnoseLossyPaths,
  diagnoseRefutedSuspicion,
  diagnoseHostDown,
  diagnoseSlowAcks,
];

/**
 * Causes that are a single event, so that symptoms from which the member had recovered are no part of
 * them. The others, such as packet loss, account for repeated failures, and need the evidence of all.
 */
const singleEventCauses: ReadonlySet<Diagnosis["cause"]> = new Set([
  "left",
  "restarted",
  "process-gone",
  "stranger",
  "paused",
  "host-gone",
]);

/**
 * Time before and after an incident in which members' stalls and health changes are included in the
 * timeline.
 */
const timelineMargin = 5_000;

/** An incident with its diagnosis. */
export interface ExplainedIncident {
  readonly incident: Incident;
  readonly diagnosis: Diagnosis;
}

export interface MemberExplanation {
  /** The incidents, newest first. */
  readonly incidents: readonly ExplainedIncident[];
  /** The timeline, oldest first. */
  readonly rows: readonly TimelineRow[];
}

/** Combines the members' reports into diagnosed incidents and a timeline for `node`. */
export function explainMemberHistory(
  node: string,
  allReports: readonly MemberReport[],
  fmt: ExplanationFormatter,
): MemberExplanation {
  const reports = omitDiscoveries(node, allReports);
  const explain = (incident: Incident): readonly ExplainedIncident[] => {
    const diagnosis = diagnoseIncident(new IncidentEvidence(node, incident, reports), fmt);
    const parts = splitIncident(incident, diagnosis, reports);
    return parts?.flatMap(explain) ?? [{ incident, diagnosis }];
  };
  const incidents = findIncidents(node, reports).flatMap(explain).reverse();
  return {
    incidents,
    rows: buildTimeline(reports).filter((row) => isRelevant(row, node, incidents)),
  };
}

/** Returns the parts of an incident that is more than one, oldest first. */
function splitIncident(
  incident: Incident,
  { cause }: Diagnosis,
  reports: readonly MemberReport[],
): readonly Incident[] | undefined {
  // A return does not explain why the member is absent again.
  const isReturn = cause === "restarted" || cause === "moved";
  const parts = isReturn ? splitAfterLastReturn(incident) : undefined;
  if (parts !== undefined || !singleEventCauses.has(cause)) return parts;
  return splitBeforeLoss(incident, reports) ?? splitBeforeUdpLoss(incident);
}

function isRelevant(
  { at, deed: event, until }: TimelineRow,
  node: string,
  incidents: readonly ExplainedIncident[],
): boolean {
  const isTransient = event.kind === "stalled" || event.kind === "health";
  if (!isTransient && (!("node" in event) || event.node === node)) return true;
  return incidents.some(
    ({ incident }) =>
      until >= incident.begin - timelineMargin && at <= incident.end + timelineMargin,
  );
}

function diagnoseIncident(evidence: IncidentEvidence, fmt: ExplanationFormatter): Diagnosis {
  const name = fmt.name(evidence.node);
  const departure = diagnoseDeparture(evidence, fmt, name);
  const match =
    diagnoseNameConflict(evidence, fmt, name) ??
    diagnoseAddressChange(evidence, fmt, name) ??
    diagnoseRestartAtNewAddress(evidence, fmt, name, departure) ??
    diagnoseRestart(evidence, fmt, name, departure) ??
    diagnoseJoin(evidence, fmt, name) ??
    departure;
  const summary = `The observations of ${name} do not match a known cause.`;
  const unknown: DiagnosisRuleResult = {
    cause: "unknown",
    confidence: "possible",
    summary,
    because: [],
  };
  const { cause, confidence, members = [], ...details } = match ?? unknown;
  const reasons = details.because.filter((reason) => reason !== false);
  return { cause, confidence, members, ...details, because: reasons };
}

function diagnoseDeparture(
  evidence: IncidentEvidence,
  fmt: ExplanationFormatter,
  name: string,
): DiagnosisRuleResult | undefined {
  for (const rule of departureRules) {
    const result = rule(evidence, fmt, name);
    if (result !== undefined) return result;
  }
  return undefined;
}
