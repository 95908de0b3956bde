import type { Address } from "../../../base/cluster/address.ts";
import { type Instant, type Millis, seconds } from "../../../base/units.ts";
import type { PingMessage } from "../../../wire/swim-messages.ts";
import type { SwimBaseContext } from "../../base-context.ts";
import type { PacketSender } from "../../transport/packet-sender.ts";

/** The path from the node at `target` back to a local address, which need not be the advertised one. */
export interface ReturnPath {
  readonly target: Address;
  readonly replyTo: Address;
}

/** Called once, with the source address of the ack, or with undefined if none arrived in time. */
export type ReturnPathCallback = (ackSource: Address | undefined) => void;

/** The timeout does not depend on the timing profile, because a `join` command may wait for it. */
const timeout: Millis = seconds(1);

/**
 * Tests a return path with a ping whose ack must go to `replyTo` (memberlist net.go, handlePing).
 * The ping names no node and no broadcasts are exchanged, so it can precede a join without making
 * either side a member of the other's cluster.
 */
export function probeReturnPath(
  { acks, host, sender }: SwimBaseContext & { readonly sender: PacketSender },
  now: Instant,
  { replyTo, target }: ReturnPath,
  done: ReturnPathCallback,
): void {
  const seq = acks.register({
    handleAck: (_time, _payload, from) => {
      cancelTimeout();
      done(from);
    },
    ignoresPiggyback: true,
  });
  const cancelTimeout = host.timers.cancellableAt(now + timeout, () => {
    acks.unregister(seq);
    done(undefined);
  });
  const source = { sourceIp: replyTo.ip, sourcePort: replyTo.port };
  sender.sendBare(target, { ...sender.anonymousPing(seq, ""), ...source });
}

export function isReturnPathPing({ node, sourceNode, sourcePort }: PingMessage): boolean {
  return node === "" && sourceNode === "" && sourcePort > 0;
}
