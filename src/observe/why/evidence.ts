import type { Millis } from "../../base/units.ts";
import type { ProbeTimeoutObservation } from "../../swim/observation.ts";
import type { AgentEvent } from "../agent-event.ts";
import type { WallTime } from "../event-history.ts";
import { getEventStartTime, type Incident } from "./incident.ts";
import {
  getReportedEvents,
  getReporterNames,
  type MemberReport,
  type PeerFailure,
  type ReportedEvent,
} from "./member-report.ts";

/**
 * Maximum time between an incident and another member's failure for the two to be treated as
 * correlated.
 */
const correlationWindow: Millis = 15_000;

/** Time within which peers receive a suspect's refutation, if its packets reach them. */
const refutationTimeout: Millis = 3_000;

/** Maximum expected error when comparing the timestamps of two members. */
const clockTolerance: Millis = 500;

/**
 * A read-only view of everything that the members reported about one incident, with the lookups
 * that the diagnosis rules need. The "subject" is the member being explained.
 */
export class IncidentEvidence {
  readonly node: string;
  readonly incident: Incident;
  /** The subject's own report, if it responded. */
  readonly selfReport: MemberReport | undefined;
  /** The reports of all other members. */
  readonly peerReports: readonly MemberReport[];

  constructor(node: string, incident: Incident, reports: readonly MemberReport[]) {
    this.node = node;
    this.incident = incident;
    this.selfReport = reports.find(({ from }) => from === node);
    this.peerReports = reports.filter(({ from }) => from !== node);
  }

  /** Returns the incident's events of one kind, oldest first. */
  getEvents<const K extends AgentEvent["kind"]>(kind: K): ReportedEvent<K>[] {
    return filterByKind(kind, this.incident.events);
  }

  /** Returns the probes of the subject that had the given outcome. */
  getProbes(outcome: ProbeTimeoutObservation["outcome"]): ReportedEvent<"probe">[] {
    return this.getEvents("probe").filter(({ deed: event }) => event.outcome === outcome);
  }

  /** Returns the failed probes whose TCP fallback had one of the given outcomes. */
  getFailedProbes(...tcp: readonly ProbeTimeoutObservation["tcp"][]): ReportedEvent<"probe">[] {
    return this.getProbes("lost").filter(({ deed: event }) => tcp.includes(event.tcp));
  }

  /**
   * The members that raised a suspicion of the subject themselves, rather than learning of it
   * through gossip. Includes members that did not respond to the `why` query.
   */
  get accusers(): readonly string[] {
    const names = new Set<string>();
    for (const { deed: event } of this.getEvents("suspected"))
      if (event.exchanged !== true) names.add(event.by);
    for (const { deed: event } of this.getEvents("confirmed")) names.add(event.by);
    for (const { from } of this.getProbes("lost")) names.add(from);
    names.delete(this.node);
    return [...names];
  }

  /**
   * The reports of members whose own probe of the subject failed or whose suspicion timer expired.
   */
  get detectorReports(): readonly MemberReport[] {
    const names = new Set(getReporterNames(this.getProbes("lost")));
    for (const { deed: event, from } of this.getEvents("gone")) {
      if (event.by === from && event.state === "failed") names.add(from);
    }
    return this.peerReports.filter(({ from }) => names.has(from));
  }

  /** Returns the report of the named peer, or undefined if it did not respond. */
  findReport(name: string): MemberReport | undefined {
    return this.peerReports.find(({ from }) => from === name);
  }

  /**
   * Returns the failures of other members that the author of `report` observed around the time of
   * this incident.
   */
  getPeerFailures(report: MemberReport | undefined): readonly PeerFailure[] {
    const { begin, end } = this.incident;
    return (report?.peerFailures ?? []).filter(
      ({ at, node }) =>
        node !== this.node && at >= begin - correlationWindow && at <= end + correlationWindow,
    );
  }

  /**
   * Returns the names of the members in {@link getPeerFailures} whose failure has one of the
   * outcomes in `kinds`, grouped in that order.
   */
  getFailedPeerNames(
    report: MemberReport | undefined,
    ...kinds: readonly PeerFailure["outcome"][]
  ): string[] {
    const failures = this.getPeerFailures(report);
    return kinds.flatMap((outcome) =>
      failures.filter((failure) => failure.outcome === outcome).map(({ node }) => node),
    );
  }

  /** Returns the members that received a timely ack from the subject in the given interval. */
  getPeersAckedBySubject(from: WallTime, until: WallTime): readonly string[] {
    return this.peerReports
      .filter(({ roundTrips }) => roundTrips.some(({ at }) => at >= from && at <= until))
      .map((report) => report.from);
  }

  /** Returns the stalls of the author of `report` during or just before the incident. */
  getStalls(report: MemberReport): ReportedEvent<"stalled">[] {
    const { begin, end } = this.incident;
    return filterByKind("stalled", getReportedEvents(report)).filter(
      (stall) =>
        stall.deed.node === report.from &&
        stall.at >= begin - 2_000 &&
        getEventStartTime(stall) <= end,
    );
  }

  /**
   * The interval from the first failed probe or suspicion until a member saw the subject recover,
   * or else until the end of the incident. Undefined if there was no failed probe and no suspicion.
   * Suspicions received through a push/pull do not count.
   */
  get outage(): { readonly from: WallTime; readonly until: WallTime } | undefined {
    const [first] = this.getProbes("lost");
    const suspicion = this.getEvents("suspected").find(
      ({ deed: event }) => event.exchanged !== true,
    );
    const startTimes = [first && first.at - first.deed.took, suspicion?.at];
    const at = Math.min(...startTimes.filter((begin) => begin !== undefined));
    if (at === Number.POSITIVE_INFINITY) return undefined;
    return { from: at, until: this.findRecoveryTime(at) ?? this.incident.end };
  }

  /**
   * The members that received a suspicion of themselves from the subject during the outage, which
   * proves that the subject's outbound packets got through. Suspicions that arrived after the
   * subject last saw a peer fail are excluded, because they may have been delivered after a
   * partition healed.
   */
  get peersSuspectedBySubject(): readonly string[] {
    const { incident, selfReport, outage } = this;
    if (outage === undefined) return [];
    const lastFailureAt = Math.max(...this.getPeerFailures(selfReport).map(({ at }) => at));
    const until =
      selfReport === undefined && !incident.isResolved
        ? Number.POSITIVE_INFINITY
        : lastFailureAt - clockTolerance;
    return filterByKind("accused", this.peerReports.flatMap(getReportedEvents))
      .filter(({ at, deed: event }) => event.by === this.node && at >= outage.from && at <= until)
      .map(({ from }) => from);
  }

  /**
   * The first suspicion that the subject refuted without any member receiving the refutation in
   * time. Undefined unless the subject was later marked failed or left.
   */
  get lostRefutation(): ReportedEvent<"accused"> | undefined {
    const { goneAt } = this;
    if (goneAt === undefined) return undefined;
    return this.getEvents("accused").find(({ at, deed: event }) => {
      if (at > goneAt || event.by === this.node) return false;
      // A suspicion that a peer withdrew by itself does not show that the refutation arrived.
      const recoveredAt = this.findRecoveryTime(at, ({ why }) => why === "refuted");
      return recoveredAt === undefined || recoveredAt - at > refutationTimeout;
    });
  }

  /** Time at which the subject was first marked failed or left. */
  get goneAt(): WallTime | undefined {
    return this.getEvents("gone")[0]?.at;
  }

  /** Returns the first time at or after `time` at which a member saw the subject recover. */
  findRecoveryTime(
    time: WallTime,
    isRecovery: (cleared: ReportedEvent<"cleared">["deed"]) => boolean = () => true,
  ): WallTime | undefined {
    const cleared = this.getEvents("cleared").filter(({ deed: event }) => isRecovery(event));
    return [...cleared, ...this.getEvents("appeared"), ...this.getEvents("moved")]
      .map(({ at }) => at)
      .filter((at) => at >= time)
      .sort((a, b) => a - b)[0];
  }
}

function filterByKind<K extends AgentEvent["kind"]>(
  kind: K,
  events: readonly ReportedEvent[],
): ReportedEvent<K>[] {
  return events.filter(
    (reportedEvent): reportedEvent is ReportedEvent & ReportedEvent<K> =>
      reportedEvent.deed.kind === kind,
  );
}
