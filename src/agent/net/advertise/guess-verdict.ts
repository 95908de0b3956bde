import { isSameIp } from "../../../base/cluster/address.ts";
import type { Bytes } from "../../../base/units.ts";

/** What the probes of one agent on another host have shown. */
export interface ReturnPathEvidence {
  /** Whether the agents have met directly, as opposed to knowing each other from the member list. */
  readonly isContact: boolean;
  /** The source address of the route to that agent. */
  readonly source: Bytes;
  /** The local addresses at which its acks arrived, with one entry for each ack. */
  readonly acks: readonly Bytes[];
}

/**
 * The number of acks at another address that show that an agent cannot reach the guess. With fewer,
 * the agent may have started during the probes, and the acks for the guess may have been lost.
 */
const minReplacementAcks = 3;

/**
 * Returns the address that the agent should advertise, which may be the guess, or undefined if no
 * address is known to work. The first rule that applies decides.
 */
export function judgeGuess(
  guess: Bytes,
  evidence: readonly ReturnPathEvidence[],
): Bytes | undefined {
  const served = evidence.filter((agent) => countAcks(agent, guess) > 0);
  // The cluster was met on the guess's own network, so a member that cannot reach it is the exception.
  if (served.some(({ isContact, source }) => isContact && isSameIp(source, guess))) return guess;
  // A replacement must work for one more agent, and for all of those for which the guess works.
  const stranded = evidence.find(
    (agent) =>
      !served.includes(agent) &&
      countAcks(agent, agent.source) >= minReplacementAcks &&
      served.every((other) => countAcks(other, agent.source) > 0),
  );
  if (stranded !== undefined) return stranded.source;
  return served.length > 0 ? guess : undefined;
}

export function countAcks({ acks }: ReturnPathEvidence, ip: Bytes): number {
  return acks.filter((each) => isSameIp(each, ip)).length;
}
