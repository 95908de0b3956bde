import { compareTexts } from "../../base/compare-texts.js";
import type { PoolConfig } from "../config/config.js";
import type { ServiceInquiry } from "./inquiry.js";
import type { Look } from "./pool-decision.js";
import type { PoolEntry } from "./pool-entries.js";

/**
 * Lifeguard's awareness above which not even a probe of our own counts against a suspect. One silent
 * member makes it 3 without any fault of ours: so many helpers could not say that they tried (memberlist
 * state.go, probeNode).
 */
const mostAwareness = 3;

/**
 * The keys of those `ready` servers that are taken out because their members are suspected.
 *
 * Never more than the share `maxSuspects` of them, rounded down; of two or more one may go all the same, or small
 * pools would gain nothing; one always stays, whatever is suspected. Those that are out already come
 * first, so that a new suspicion moves nobody but its own member.
 */
export function takenOut(
  ready: readonly PoolEntry[],
  pool: PoolConfig,
  look: Look,
  inquiry: ServiceInquiry,
): ReadonlySet<string> {
  const { awareness, candidates, isolated } = look;
  const { maxSuspects, onSuspect, probe } = pool;
  // An agent that is slow or alone finds all others silent.
  if (onSuspect === "none" || isolated) return new Set();
  const isUnwell = awareness > (probe === undefined ? 0 : mostAwareness);
  const suspects = ready.filter((entry) => {
    if (entry.forced || candidates.byKey.get(entry.key)?.suspected !== true) return false;
    // The silence of the very member that is out makes us doubt ourselves: that brings it not back.
    if (isUnwell && !entry.suspended) return false;
    if (probe === undefined) return true;
    const answer = inquiry.service(entry.endpoint);
    if (answer === "no") entry.silent = true;
    return answer === "no" || (answer === "unknown" && entry.suspended);
  });
  suspects.sort(
    (one, other) =>
      Number(other.suspended) - Number(one.suspended) || compareTexts(one.key, other.key),
  );
  return new Set(suspects.slice(0, mostSuspects(ready.length, maxSuspects)).map(({ key }) => key));
}

/** How many of `ready` servers suspicion may take out. */
export function mostSuspects(ready: number, share: number): number {
  if (ready < 2 || share <= 0) return 0;
  return Math.min(ready - 1, Math.max(1, Math.floor(share * ready + 1e-9)));
}
