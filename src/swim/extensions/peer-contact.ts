import { isSameAddress } from "../../base/cluster/address.ts";
import type { PacketMessage, PingMessage, StreamMessage } from "../../wire/swim-messages.ts";
import { isValidAliveMessage } from "../alive.ts";
import type { SwimBaseContext } from "../base-context.ts";

/*
 * Decides which messages show that another member can reach this node, and so end an isolation (see
 * isolation.ts). Port scanners, health checks, diagnostic pings, other clusters and the node's own
 * messages must not count, or a partitioned node would believe its own verdicts.
 *
 * A message is attributed by its content, because NAT and multi-homed hosts make the source address
 * differ from the advertised one.
 */

type ContactDeps = Pick<SwimBaseContext, "acks" | "local" | "members">;

/**
 * Returns true if a decoded message comes from another member. It is always false for a user
 * message, because only the delegate can tell whether its payload is valid.
 */
export function isPeerMessage(ctx: ContactDeps, message: PacketMessage | StreamMessage): boolean {
  const { acks, local, members } = ctx;
  switch (message.kind) {
    case "ping":
      return isPingFor(local.name, message) && isPeerName(ctx, message.sourceNode);
    case "indirect-ping":
      return isPeerName(ctx, message.sourceNode);
    case "ack":
    case "nack":
      return acks.isRecent(message.seq);
    case "alive":
      return isValidAliveMessage(message);
    case "suspect":
    case "dead":
      return members.get(message.node) !== undefined;
    case "push-pull": {
      // A node lists itself first. This identifies a push/pull with ourselves, which happens if a
      // seed address leads back to this host.
      const [first] = message.members;
      return (
        first !== undefined && !(first.node === local.name && isSameAddress(first, local.address))
      );
    }
    case "user":
    case "error":
      return false;
  }
}

/** Returns true if the node called `name` must ack the ping. Any node acks a ping without a name. */
export function isPingFor(name: string, { node }: PingMessage): boolean {
  return node === "" || node === name;
}

function isPeerName({ local, members }: ContactDeps, name: string): boolean {
  return name !== local.name && members.get(name) !== undefined;
}
