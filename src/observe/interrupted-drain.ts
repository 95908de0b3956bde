import { getMemberServiceState, type Member } from "../base/cluster/member.js";

/**
 * A further cause for a member for which {@link hasFailedWhileDraining} holds. It never replaces the
 * others, because a member that was drained by hand and then lost its network looks the same.
 */
export const interruptedDrainCause = "was draining, so its grace period may have ended";

export const interruptedDrainRemedy =
  "raise its grace period (Docker's stop_grace_period, systemd's TimeoutStopSec) above the drain timeout plus the stop timeout";

/** Returns true if a member's last state was `draining`, as after a SIGKILL during its shutdown. */
export function hasFailedWhileDraining({ status, tags }: Pick<Member, "status" | "tags">): boolean {
  return status === "failed" && getMemberServiceState(tags) === "draining";
}
