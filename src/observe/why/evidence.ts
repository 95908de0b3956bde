import type { Millis } from "../../base/units.js";
import type { ProbeReport } from "../../swim/observation.js";
import type { AgentEvent } from "../agent-event.js";
import type { WallTime } from "../event-history.js";
import { getStartTime, type Incident } from "./incident.js";
import {
  getReporters,
  getSourcedFacts,
  type MemberReport,
  type PeerLoss,
  type SourcedFact,
} from "./member-report.js";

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
export class Evidence {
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
  all<const K extends AgentEvent["kind"]>(kind: K): SourcedFact<K>[] {
    return filterByKind(kind, this.incident.facts);
  }

  /** Returns the probes of the subject that had the given outcome. */
  probes(outcome: ProbeReport["outcome"]): SourcedFact<"probe">[] {
    return this.all("probe").filter(({ deed }) => deed.outcome === outcome);
  }

  /** Returns the failed probes whose TCP fallback had one of the given outcomes. */
  failedProbes(...tcp: readonly ProbeReport["tcp"][]): SourcedFact<"probe">[] {
    return this.probes("lost").filter(({ deed }) => tcp.includes(deed.tcp));
  }

  /**
   * The members that suspected the subject first-hand, including those that did not respond to the
   * query.
   */
  get accusers(): readonly string[] {
    const names = new Set<string>();
    for (const { deed } of this.all("suspected")) if (deed.exchanged !== true) names.add(deed.by);
    for (const { deed } of this.all("confirmed")) names.add(deed.by);
    for (const { from } of this.probes("lost")) names.add(from);
    names.delete(this.node);
    return [...names];
  }

  /**
   * The reports of members whose own probe of the subject failed or whose suspicion timer expired.
   */
  get detectorReports(): readonly MemberReport[] {
    const names = new Set(getReporters(this.probes("lost")));
    for (const { deed, from } of this.all("gone")) {
      if (deed.by === from && deed.state === "failed") names.add(from);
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
  getPeerLosses(report: MemberReport | undefined): readonly PeerLoss[] {
    const { begin, end } = this.incident;
    return (report?.losses ?? []).filter(
      ({ at, node }) =>
        node !== this.node && at >= begin - correlationWindow && at <= end + correlationWindow,
    );
  }

  /**
   * Returns the names of the members in {@link getPeerFailures} whose failure has one of the
   * outcomes in `kinds`, grouped in that order.
   */
  getLostPeers(report: MemberReport | undefined, ...kinds: readonly PeerLoss["how"][]): string[] {
    const losses = this.getPeerLosses(report);
    return kinds.flatMap((how) =>
      losses.filter((loss) => loss.how === how).map(({ node }) => node),
    );
  }

  /** Returns the members that received a timely ack from the subject in the given interval. */
  getAckedPeers(from: WallTime, until: WallTime): readonly string[] {
    return this.peerReports
      .filter(({ roundTrips }) => roundTrips.some(({ at }) => at >= from && at <= until))
      .map((report) => report.from);
  }

  /** Returns the stalls of the author of `report` during or just before the incident. */
  getStalls(report: MemberReport): SourcedFact<"stalled">[] {
    const { begin, end } = this.incident;
    return filterByKind("stalled", getSourcedFacts(report)).filter(
      (stall) =>
        stall.deed.node === report.from && stall.at >= begin - 2_000 && getStartTime(stall) <= end,
    );
  }

  /**
   * The interval from the first failed probe or suspicion until a member saw the subject recover,
   * or else until the end of the incident. Undefined if no probe failed and no member suspected the
   * subject, except through a push/pull.
   */
  get outage(): { readonly from: WallTime; readonly until: WallTime } | undefined {
    const [first] = this.probes("lost");
    const suspicion = this.all("suspected").find(({ deed }) => deed.exchanged !== true);
    const startTimes = [first && first.at - first.deed.took, suspicion?.at];
    const at = Math.min(...startTimes.filter((begin) => begin !== undefined));
    if (at === Number.POSITIVE_INFINITY) return undefined;
    return { from: at, until: this.findRecoveryTime(at) ?? this.incident.end };
  }

  /**
   * The members that the subject suspected during the outage and that received this suspicion,
   * which proves that the subject's outbound packets got through. Suspicions that arrive after the
   * subject's last peer failure are excluded, because they may have been delivered after a
   * partition healed.
   */
  get peersSuspectedBySubject(): readonly string[] {
    const { incident, selfReport, outage } = this;
    if (outage === undefined) return [];
    const lastLoss = Math.max(
      ...this.getPeerLosses(selfReport).map(({ at }) => at),
      Number.NEGATIVE_INFINITY,
    );
    const until =
      selfReport === undefined && !incident.over
        ? Number.POSITIVE_INFINITY
        : lastLoss - clockTolerance;
    return filterByKind("accused", this.peerReports.flatMap(getSourcedFacts))
      .filter(({ at, deed }) => deed.by === this.node && at >= outage.from && at <= until)
      .map(({ from }) => from);
  }

  /**
   * The first suspicion that the subject refuted without any member receiving the refutation in
   * time. Undefined unless the subject was later marked failed or left.
   */
  get lostRefutation(): SourcedFact<"accused"> | undefined {
    const { goneAt } = this;
    if (goneAt === undefined) return undefined;
    return this.all("accused").find(({ at, deed }) => {
      if (at > goneAt || deed.by === this.node) return false;
      const recoveredAt = this.findRecoveryTime(at);
      return recoveredAt === undefined || recoveredAt - at > refutationTimeout;
    });
  }

  /** Time at which the subject was first marked failed or left. */
  get goneAt(): WallTime | undefined {
    return this.all("gone")[0]?.at;
  }

  /** Returns the first time at or after `time` at which a member saw the subject recover. */
  findRecoveryTime(time: WallTime): WallTime | undefined {
    return [...this.all("cleared"), ...this.all("appeared"), ...this.all("moved")]
      .map(({ at }) => at)
      .filter((at) => at >= time)
      .sort((a, b) => a - b)[0];
  }
}

function filterByKind<K extends AgentEvent["kind"]>(
  kind: K,
  facts: readonly SourcedFact[],
): SourcedFact<K>[] {
  return facts.filter((fact): fact is SourcedFact & SourcedFact<K> => fact.deed.kind === kind);
}
