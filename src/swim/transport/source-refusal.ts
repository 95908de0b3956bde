import { type Address, formatIp } from "../../base/cluster/address.ts";
import type { ErrorMessage, StreamMessage } from "../../wire/swim-messages.ts";

/** Agents recognise a refusal by this text, so it is part of the protocol and must not be reworded. */
const refusalPrefix = "refused gossip from the public address ";

/**
 * Returns the reply to a source that is not admitted. Serf and earlier releases show it as the reason
 * for a failed join. It names the source, which a host behind NAT does not know.
 */
export function createSourceRefusal({ ip }: Address): ErrorMessage {
  const remedy =
    "give every member the same encryption key, or add that address to trusted_networks on the agent that refused it";
  return { kind: "error", error: `${refusalPrefix}${formatIp(ip)}; ${remedy}` };
}

export function isSourceRefusal(message: StreamMessage): boolean {
  return message.kind === "error" && message.error.startsWith(refusalPrefix);
}
