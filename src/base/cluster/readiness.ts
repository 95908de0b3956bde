import { describeDegradation, getDegradation } from "./degraded.ts";
import { getMemberServiceState } from "./member.ts";

export const memberReadinessKinds = [
  "ready",
  "slow",
  "failing",
  "unready",
  "draining",
  "maintenance",
] as const;

/** What an alive member's tags say about its application. */
export type MemberReadiness = (typeof memberReadinessKinds)[number];

/** Each label completes a sentence that starts with "the member is". */
export const readinessLabels: Readonly<Record<MemberReadiness, string>> = {
  ready: "ready",
  slow: "slow",
  failing: "not ready, and used only as a last resort",
  unready: "not ready",
  draining: "draining",
  maintenance: "in maintenance",
};

export function getReadiness(tags: ReadonlyMap<string, string>): MemberReadiness {
  const state = getMemberServiceState(tags);
  if (state !== "starting") return state;
  const degradation = getDegradation(tags);
  if (degradation === undefined) return "unready";
  return describeDegradation(degradation);
}
