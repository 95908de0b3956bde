import type { WallTime } from "../../event-history.ts";
import type { DiagnosisRule, DiagnosisRuleResult } from "../diagnosis.ts";
import type { IncidentEvidence } from "../evidence.ts";
import { isJoinEvent, joinPropagationTime } from "../incident.ts";
import { getReporterNames, type ReportedEvent } from "../member-report.ts";

/**
 * A diagnosis rule for a member that rejoined. `departure` is the diagnosis of its earlier leave or
 * failure.
 */
type RejoinRule = (
  ...args: [...Parameters<DiagnosisRule>, departure: DiagnosisRuleResult | undefined]
) => ReturnType<DiagnosisRule>;

/** Maximum expected error when comparing the timestamps of two members. */
const clockTolerance = 300;

/**
 * Matches a name conflict: two addresses ack under the same name, or the member flaps between two
 * addresses.
 */
export const diagnoseNameConflict: DiagnosisRule = (evidence, fmt, name) => {
  const result = (firstAddress: string, secondAddress: string) => ({
    cause: "contested" as const,
    summary: `Two agents are using the name ${name}, at ${firstAddress} and ${secondAddress}.`,
    advice: "Give each agent a unique name with -node.",
  });
  const conflicts = evidence.getEvents("contested");
  if (conflicts[0] !== undefined) {
    const { claimed: claimedAddress, held: knownAddress } = conflicts[0].deed;
    const reason = `both addresses responded under that name to probes from ${fmt.names(getReporterNames(conflicts))}`;
    return { ...result(knownAddress, claimedAddress), confidence: "certain", because: [reason] };
  }
  const moves = evidence.getEvents("moved");
  const moveBack = moves.find(({ at, deed: event }) =>
    moves.some((earlier) => earlier.at < at && earlier.deed.from === event.to),
  );
  if (moveBack === undefined) return undefined;
  const { from, to } = moveBack.deed;
  const reason = `its address alternated between ${from} and ${to} (changed ${fmt.times(moves.length)})`;
  return { ...result(from, to), confidence: "likely", because: [reason] };
};

/**
 * Matches a host whose address changed while the agent was running. An address change accounts for
 * all other symptoms of the incident.
 */
export const diagnoseAddressChange: DiagnosisRule = (evidence, fmt, name) => {
  const { node } = evidence;
  const selfReported = evidence.getEvents("moved").findLast(({ from }) => from === node);
  if (selfReported !== undefined) {
    const { from, to } = selfReported.deed;
    const moves = [...evidence.getEvents("moved"), ...evidence.getEvents("appeared")];
    const observers = getReporterNames(
      moves.filter((move) => move.from !== node && getNewAddress(move) === to),
    );
    return {
      cause: "moved",
      confidence: "certain",
      summary: `The address of ${name} changed from ${from} to ${to} while the agent was running.`,
      because: [
        `it reported the change at ${fmt.clock(selfReported.at)}`,
        observers.length > 0 && `${fmt.names(observers)} saw it at the new address`,
      ],
    };
  }
  const addressMismatches = evidence.getEvents("strayed");
  const last = addressMismatches.at(-1);
  if (last === undefined || evidence.getEvents("moved").length > 0) return undefined;
  const { held: knownAddress, seen: observedAddress } = last.deed;
  const reporters = getReporterNames(addressMismatches);
  const isSelfReported = reporters.includes(node);
  return {
    cause: "moved",
    confidence: isSelfReported ? "certain" : "likely",
    summary: `${name} is at ${observedAddress} but advertises ${knownAddress}.`,
    because: [
      isSelfReported
        ? `it reported a change of host address at ${fmt.clock(last.at)}`
        : `${fmt.names(reporters)} received its packets from that address, so its host's address ` +
          "has changed or it is behind NAT",
      "it is still advertising its original address",
    ],
    advice:
      `Restart the agent on ${name} with a reachable address in -bind or -advertise, or omit ` +
      "the address so that the agent detects it automatically.",
  };
};

/** Matches an agent that restarted at a different address. */
export const diagnoseRestartAtNewAddress: RejoinRule = (evidence, fmt, name, departure) => {
  const reappearances = evidence
    .getEvents("appeared")
    .filter(({ deed: event }) => event.from !== undefined);
  const moves = [...evidence.getEvents("moved"), ...reappearances];
  const last = moves.toSorted((a, b) => a.at - b.at).at(-1);
  if (last === undefined) return undefined;
  const to = getNewAddress(last);
  const reporters = getReporterNames(moves.filter((move) => getNewAddress(move) === to));
  const timing =
    reappearances.length > 0 ? "after it had gone down" : "before any failure was detected";
  return {
    cause: "moved",
    confidence: "certain",
    summary: `${name} restarted at a new address, ${to} (previously ${last.deed.from}).`,
    because: [
      `${fmt.names(reporters)} saw it at ${to} ${timing}`,
      departure !== undefined && `before the restart: ${departure.summary.replace(/\.$/, "")}`,
      ...(departure?.because ?? []),
    ],
  };
};

/** Matches an agent that restarted at the same address. */
export const diagnoseRestart: RejoinRule = (evidence, fmt, name, departure) => {
  // The restart has replaced the tags that showed whether the leave was planned.
  const stopReason = departure?.cause === "left" ? "left the cluster" : "was stopped or killed";
  const result = (
    confidence: DiagnosisRuleResult["confidence"],
    reason: string,
  ): DiagnosisRuleResult => ({
    cause: "restarted",
    confidence,
    summary: `${name} ${stopReason}, then restarted at the same address.`,
    because: [reason, ...(departure?.because ?? [])],
  });
  const start = evidence.getEvents("started").at(-1);
  if (start !== undefined && wasKnownBeforeStart(evidence, start)) {
    return result("certain", `its agent started at ${fmt.clock(start.at)}`);
  }
  // A Serf agent does not report its own start, so infer the restart from its reappearance.
  const reappearances = evidence
    .getEvents("appeared")
    .filter(({ deed: event }) => event.before !== undefined);
  if (evidence.selfReport !== undefined || reappearances[0] === undefined) return undefined;
  if (departure?.cause !== "left" && departure?.cause !== "process-gone") return undefined;
  const reporters = fmt.names(getReporterNames(reappearances));
  return result("likely", `${reporters} saw it rejoin at ${fmt.clock(reappearances[0].at)}`);
};

/**
 * Matches a leave that the member announced. It is not called graceful, because `gossipd run` also
 * leaves when its application crashes.
 */
export const diagnoseLeave: DiagnosisRule = (evidence, fmt, name) => {
  const { node } = evidence;
  const observedLeaves = evidence
    .getEvents("gone")
    .filter(({ deed: event }) => event.state === "left" && event.by === node);
  const leaveEvents = [...evidence.getEvents("leaving"), ...observedLeaves];
  const [first] = leaveEvents;
  if (first === undefined) return undefined;
  const observers = new Set(getReporterNames(leaveEvents).filter((from) => from !== node));
  return {
    cause: "left",
    confidence: "certain",
    summary: `${name} left the cluster.`,
    because: [
      observers.size === 0
        ? `it began to leave at ${fmt.clock(first.at)}`
        : `${fmt.names(observers)} received its leave message at ${fmt.clock(first.at)}`,
    ],
  };
};

/** Matches a join without any other symptom. */
export const diagnoseJoin: DiagnosisRule = (evidence, fmt, name) => {
  const { incident } = evidence;
  if (!incident.events.every(isJoinEvent)) return undefined;
  const arrivals = evidence.getEvents("appeared");
  const isRejoin = arrivals.some(({ deed: event }) => event.before !== undefined);
  const reason =
    arrivals.length === 0
      ? "its agent started"
      : `${fmt.names(getReporterNames(arrivals))} saw it join`;
  return {
    cause: "joined",
    confidence: "certain",
    summary: `${name} ${isRejoin ? "rejoined" : "joined"} the cluster.`,
    because: [`${reason} at ${fmt.clock(incident.begin)}`],
  };
};

function getNewAddress({
  deed: event,
}: ReportedEvent<"moved"> | ReportedEvent<"appeared">): string {
  return event.kind === "moved" ? event.to : event.address;
}

/**
 * Returns true if other members already knew the diagnosed member before this agent start, which
 * means that it was a restart.
 */
function wasKnownBeforeStart(
  evidence: IncidentEvidence,
  { at: start }: ReportedEvent<"started">,
): boolean {
  const { incident, node, peerReports } = evidence;
  const hasEarlierEvents = incident.events.some(
    ({ at, from }) => from !== node && at < start - clockTolerance,
  );
  const hasEarlierAcks = peerReports.some(({ roundTrips }) =>
    roundTrips.some(({ at }) => at < start - clockTolerance),
  );
  if (hasEarlierEvents || hasEarlierAcks) return true;
  const isNearStart = (at: WallTime): boolean =>
    at >= start - clockTolerance && at <= start + joinPropagationTime;
  const arrivals = evidence.getEvents("appeared").filter(({ at }) => isNearStart(at));
  // Ignore peers that saw the member join for the first time. If they lose it and see it return
  // shortly after the start, that is not evidence of a restart.
  const firstTimeObservers = new Set(
    arrivals.flatMap(({ deed: event, from }) => (event.before === undefined ? from : [])),
  );
  if (arrivals.length > 0) return arrivals.some(({ from }) => !firstTimeObservers.has(from));
  // A restart resets the incarnation number, so peers that remember a higher one force the subject
  // to refute.
  return evidence.getEvents("accused").some(({ at }) => isNearStart(at));
}
