import type { Instant } from "../base/units.ts";
import { createSwimBaseContext, type SwimBaseContext } from "./base-context.ts";
import type { SwimConfig } from "./config.ts";
import { AddressChangeVerifier } from "./extensions/address-change/address-change-verifier.ts";
import { NodeIdentityProbe } from "./extensions/address-change/name-probe.ts";
import { JoinStormSync } from "./extensions/join-storm-sync.ts";
import { RejoinVerifier } from "./extensions/rejoin-verifier.ts";
import type { SwimDelegate, SwimHost } from "./host.ts";
import { LocalStateBroadcaster } from "./local-state-broadcaster.ts";
import { PacketSender } from "./transport/packet-sender.ts";
import { StreamManager } from "./transport/stream-manager.ts";

/** The state and components shared by the protocol code of one SWIM node. */
export interface SwimContext extends SwimBaseContext {
  /** Sends UDP packets and piggybacks queued broadcasts on them. */
  readonly sender: PacketSender;
  /** The open TCP connections. */
  readonly streams: StreamManager;
  /** Checks whether a node responds to a given name at a given address. */
  readonly nameProbe: NodeIdentityProbe;
  /** Announces this node and refutes suspicions about it. */
  readonly self: LocalStateBroadcaster;
  /** Verifies a member's new address before it is accepted. */
  readonly addressVerifier: AddressChangeVerifier;
  /** Verifies that a departed member is running before it rejoins. */
  readonly rejoinVerifier: RejoinVerifier;
  /** Runs extra push/pulls after a join storm. Undefined if that extension is disabled. */
  readonly joinStormSync: JoinStormSync | undefined;
}

/**
 * Creates the context of one node.
 *
 * `pushPullWithRandomPeer` is passed in to avoid an import cycle with push-pull.ts.
 */
export function createSwimContext(
  config: SwimConfig,
  host: SwimHost,
  delegate: SwimDelegate,
  pushPullWithRandomPeer: (now: Instant) => void,
): SwimContext {
  // The base object is extended in place, so all components of a node share one context object.
  const base = createSwimBaseContext(config, host, delegate);
  const ctx = Object.assign(base, {
    sender: new PacketSender(base),
    streams: new StreamManager(base),
  });
  const nameProbe = new NodeIdentityProbe(ctx);
  return Object.assign(ctx, {
    nameProbe,
    self: new LocalStateBroadcaster(ctx),
    addressVerifier: new AddressChangeVerifier(ctx, nameProbe),
    rejoinVerifier: new RejoinVerifier(ctx, nameProbe),
    joinStormSync: ctx.gossipExtensions.joinStormSync
      ? new JoinStormSync(ctx, pushPullWithRandomPeer)
      : undefined,
  });
}
