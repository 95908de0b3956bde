import { describeDegradation, getDegradation } from "./degraded.js";
import { getMemberServiceState } from "./member.js";

/** What an alive member's tags say about its application. */
export type MemberReadiness = "ready" | "slow" | "failing" | "unready" | "draining" | "maintenance";

export function getReadiness(tags: ReadonlyMap<string, string>): MemberReadiness {
  const state = getMemberServiceState(tags);
  if (state !== "starting") return state;
  const degradation = getDegradation(tags);
  if (degradation === undefined) return "unready";
  return describeDegradation(degradation);
}
