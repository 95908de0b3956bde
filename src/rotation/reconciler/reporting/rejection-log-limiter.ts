import { type Instant, type Millis, minutes } from "../../../base/units.ts";
import type { MemberRejection } from "../../model/desired-state.ts";

/** Minimum interval between log lines about the same member. */
const logInterval: Millis = minutes(1);

/**
 * Maximum number of members to log per {@link logInterval}, because a peer can invent any number of
 * names.
 */
const maxLoggedPerInterval = 100;

/**
 * Rate-limits log lines about rejected members. Each rejection is logged once, and again only if
 * its reason changes, so a member that keeps changing its tags cannot fill the disk. The status
 * always lists all rejections.
 */
export class RejectionLogLimiter {
  /**
   * Logged rejections by pool and name. An entry is kept while the member is rejected, and for at
   * least {@link logInterval}.
   */
  readonly #logged = new Map<string, { readonly at: Instant; readonly reason: string }>();

  /** Returns the rejections that should be logged now, and marks them as logged. */
  selectToLog(now: Instant, rejections: readonly MemberRejection[]): readonly MemberRejection[] {
    const present = new Set(rejections.map(rejectionKey));
    let recent = 0;
    for (const [key, { at }] of this.#logged) {
      if (now - at < logInterval) recent += 1;
      else if (!present.has(key)) this.#logged.delete(key);
    }
    const selected: MemberRejection[] = [];
    for (const rejection of rejections) {
      if (recent + selected.length >= maxLoggedPerInterval) break;
      const last = this.#logged.get(rejectionKey(rejection));
      if (last && (last.reason === rejection.reason || now - last.at < logInterval)) continue;
      selected.push(rejection);
      this.#logged.set(rejectionKey(rejection), { at: now, reason: rejection.reason });
    }
    return selected;
  }
}

function rejectionKey({ pool, node }: MemberRejection): string {
  return `${pool}\n${node}`;
}
