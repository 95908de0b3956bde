import type { Reachability } from "../../observe/reachability.ts";
import type { FindingDetails, RemediationStep } from "../finding.ts";

const keyRemedy: readonly RemediationStep[] = [
  (gossipd) => `compare the keys on both hosts: ${gossipd("keys")} -list`,
  "start all agents with the same keyring_file or GOSSIPD_ENCRYPT_KEY",
];

/** The explanation for messages that the agent failed to decrypt. */
export const keyMismatchDetails: FindingDetails = {
  cause:
    "the agents probably use different encryption keys, or only one of them has encryption enabled",
  remedy: keyRemedy,
};

/** The explanation for a peer for which {@link isIgnoringPings} is true. */
export const ignoredPingsDetails: FindingDetails = {
  cause:
    "the network path is open, so the agents use different encryption keys, the agent is paused or overloaded, or another program is using the port",
  remedy: keyRemedy,
};

/**
 * Whether a peer accepted the TCP connection but answered neither ping, as an agent does if it
 * cannot decrypt them.
 */
export function isIgnoringPings(reachability: Reachability | undefined): boolean {
  return reachability?.tcp === "mute" && reachability.udp !== "answers";
}
