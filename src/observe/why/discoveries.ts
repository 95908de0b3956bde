import type { WallTime } from "../event-history.ts";
import { isJoinEvent, joinPropagationTime } from "./incident.ts";
import type { MemberReport, MergedHistoryEntry } from "./member-report.ts";

/**
 * Omits the events in which a newcomer learnt of `node`. An agent records its first sight of a member in
 * the same way as a join, so only the other reports can show that the member was there before it.
 */
export function omitDiscoveries(
  node: string,
  reports: readonly MemberReport[],
): readonly MemberReport[] {
  return reports.map((report) => {
    const isDiscovery = (entry: MergedHistoryEntry): boolean =>
      isFirstObservation(entry, node) &&
      reports.some((witness) => hasKnownThroughout(witness, node, report.historyStart, entry.at));
    return { ...report, events: report.events.filter((entry) => !isDiscovery(entry)) };
  });
}

function isFirstObservation({ deed: event }: MergedHistoryEntry, node: string): boolean {
  return event.kind === "appeared" && event.node === node && event.before === undefined;
}

/** Whether `witness` knew `node` before `from`, and saw no join that it could have noticed at `to`. */
function hasKnownThroughout(
  witness: MemberReport,
  node: string,
  from: WallTime,
  to: WallTime,
): boolean {
  // The missing pages of an incomplete report may have a join.
  if (witness.historyStart >= from || !witness.isComplete) return false;
  const events = witness.events.filter(({ deed: event }) => "node" in event && event.node === node);
  const isKnown = witness.from === node || events.length > 0 || witness.roundTrips.length > 0;
  const contradicts = (entry: MergedHistoryEntry): boolean =>
    entry.until >= from &&
    (isFirstObservation(entry, node) ||
      (isJoinEvent(entry) && entry.at <= to + joinPropagationTime));
  return isKnown && !events.some(contradicts);
}
