import type { MemberReadiness } from "../../base/cluster/readiness.ts";
import type { WallTime } from "../event-history.ts";
import type { MemberReport } from "./member-report.ts";

/** A time during which a member advertised one readiness other than `ready`. */
export interface UnreadyPeriod {
  readonly begin: WallTime;
  /** Undefined if it has not ended. */
  readonly end: WallTime | undefined;
  readonly readiness: MemberReadiness;
  readonly reason: string | undefined;
}

/** Returns the periods that `node` itself reports, newest first. */
export function findUnreadyPeriods(
  node: string,
  reports: readonly MemberReport[],
): readonly UnreadyPeriod[] {
  const events = reports.find(({ from }) => from === node)?.events ?? [];
  const changes = events.flatMap(({ at, deed: event }) =>
    event.kind === "readiness" ? { ...event, at } : [],
  );
  return changes
    .map(({ at, readiness, reason }, index) => ({
      begin: at,
      end: changes[index + 1]?.at,
      readiness,
      reason,
    }))
    .filter(({ readiness }) => readiness !== "ready")
    .reverse();
}
