import type { Millis } from "../../base/units.ts";
import type { BalancerStatus } from "./status.ts";

/**
 * Returns `status` with a `last` that describes a whole one-shot sync. A sync can take several
 * reconciliations, and the final one often only verifies what an earlier one changed. The counters
 * cover exactly that sync, because a one-shot command creates new balancers for each sync.
 */
export function summarizeOneShot(status: BalancerStatus, tookMillis: Millis): BalancerStatus {
  const { counters, last } = status;
  if (last === null) return status;
  let { result, way } = last;
  if (counters.reloads > 0) way = "reload";
  else if (counters.runtimeSteps > 0 && way === "none") way = "runtime";
  if (result === "nothing to do" && (counters.changes > 0 || way !== "none")) result = "confirmed";
  return { ...status, last: { ...last, result, way, tookMillis } };
}
