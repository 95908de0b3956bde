import type { Broadcasts } from "./broadcasts.js";
import type { UserCoalescer } from "./coalescer.js";
import type { MemberEvents } from "./member-events.js";
import type { Membership } from "./membership.js";
import type { QueryFilters } from "./query-filter.js";
import type { SnapshotRecorder } from "./snapshot-recorder.js";
import type { Ground } from "./surroundings.js";

/** What the parts of one Serf machine share. A part that calls another one adds it to this type. */
export interface SerfParts extends Ground {
  readonly membership: Membership;
  readonly memberEvents: MemberEvents;
  readonly broadcasts: Broadcasts;
  readonly userCoalescer: UserCoalescer;
  readonly queryFilters: QueryFilters;
  /** Undefined without a snapshot. */
  readonly recorder: SnapshotRecorder | undefined;
}
