import type { Reachability } from "../observe/reachability.js";
import { type Finding, FindingCollector, type FindingDetails } from "./finding.js";

export const keyMismatchDetails: FindingDetails = {
  cause:
    "the agents probably use different encryption keys, or only one of them has encryption enabled",
  remedy: [
    "compare the keys on both hosts: gossipd keys -list",
    "start all agents with the same -encrypt KEY or keyring_file",
  ],
};

/**
 * Whether a peer accepted the TCP connection but answered neither ping. The connection shows that
 * the network path is open, and an agent ignores pings that it cannot decrypt.
 */
export function isKeyMismatch(reachability: Reachability | undefined): boolean {
  return reachability?.tcp === "mute" && reachability.udp !== "answers";
}

export function reportKeyMismatch(name: string, { address }: Reachability): readonly Finding[] {
  return new FindingCollector("keys", `member ${name} at ${address}`).fail(
    "accepts connections but does not reply to this agent's pings",
    {
      ...keyMismatchDetails,
      cause: `${keyMismatchDetails.cause}; otherwise its agent is paused, or another program is using the port`,
    },
  );
}
