/** The number of ticks in a probe timeout. With the `lan` profile, a tick lasts 125 ms. */
export const ticksPerProbeTimeout = 4;

/** A relay sends its nack after one probe timeout, so a round allows one more tick for it to arrive. */
export const ticksPerRound = ticksPerProbeTimeout + 1;

/** The number of relays that must fail to reach the member too. */
const wantedNacks = 2;

/** The length of a check that gets too few nacks. It allows for three rounds of ping-reqs. */
const maxTicks = 3 * ticksPerRound;

/** What is known about a member that closed its connection and has not responded since. */
export interface CrashEvidence {
  /** Number of ticks since the connection was closed. The member was pinged in each of them. */
  readonly ticks: number;
  /** Number of different relays that have sent a nack. */
  readonly nacks: number;
  /** Number of members that could act as a relay. */
  readonly availableRelays: number;
}

/** `inconclusive` leaves the member to the regular probes and the suspicion timeout. */
export type CrashVerdict = "pending" | "crashed" | "inconclusive";

/**
 * Decides whether a member has crashed. The nacks show that the local network works and that the
 * member is unreachable for others too. For each nack that the cluster is too small to supply, the
 * member gets another probe timeout to respond.
 */
export function evaluateCrashEvidence(evidence: CrashEvidence): CrashVerdict {
  const { availableRelays, nacks, ticks } = evidence;
  const missingNacks = Math.max(0, wantedNacks - nacks);
  const hasEnoughNacks = nacks >= Math.min(wantedNacks, availableRelays);
  if (hasEnoughNacks && ticks >= ticksPerRound + missingNacks * ticksPerProbeTimeout)
    return "crashed";
  return ticks < maxTicks ? "pending" : "inconclusive";
}
