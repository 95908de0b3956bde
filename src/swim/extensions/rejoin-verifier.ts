import { formatAddress } from "../../base/cluster/address.ts";
import type { Instant } from "../../base/units.ts";
import type { AliveMessage } from "../../wire/swim-messages.ts";
import type { SwimBaseContext } from "../base-context.ts";
import type { NameProbeCallback, NodeIdentityProbe } from "./address-change/name-probe.ts";

/** Maximum number of probes in flight. It limits the burst after a long partition has healed. */
const maxProbes = 64;

/** Maximum number of claims that wait for a probe. Further ones are redelivered by push/pull. */
const maxQueuedClaims = 4_096;

/** Called when the member has responded at the address in `alive`. */
type RejoinCallback = (now: Instant, alive: AliveMessage) => void;

interface RejoinClaim {
  /** The message with the highest incarnation for this name and address. */
  alive: AliveMessage;
  readonly onResponse: RejoinCallback;
}

/**
 * Checks that a member that departed long ago is running before it rejoins. This is an extension of
 * SWIM.
 *
 * Problem. A restarted node begins again at incarnation 1, so its alive message looks the same as a
 * stale one from a peer that was paused or partitioned. memberlist accepts both once it has reaped
 * the member, and join handlers then run for a dead server.
 *
 * Mechanism. Unless its incarnation is known to be newer, the message is applied only after the
 * member has acked a ping for its name, directly or through a relay.
 *
 * How it can go wrong. Such a rejoin takes one more round trip. A member that does not ack within a
 * probe interval stays failed until the next alive message, or until it pings this node. Serf agents
 * do not make this check, and neither does a node that never knew the member or has reaped it.
 *
 * Setting `SwimConfig.verifyRejoins` to false disables the extension.
 */
export class RejoinVerifier {
  readonly #ctx: SwimBaseContext;
  readonly #nameProbe: NodeIdentityProbe;
  /** Claims by address and name, oldest first. Bounded by {@link maxQueuedClaims}. */
  readonly #queued = new Map<string, RejoinClaim>();
  /** The claims whose probe is in flight. Bounded by {@link maxProbes}. */
  readonly #probing = new Map<string, RejoinClaim>();

  constructor(ctx: SwimBaseContext, nameProbe: NodeIdentityProbe) {
    this.#ctx = ctx;
    this.#nameProbe = nameProbe;
  }

  verify(now: Instant, alive: AliveMessage, onResponse: RejoinCallback): void {
    // The key includes the address, so that a stale claim cannot delay a restart at a new one.
    const key = `${formatAddress(alive)} ${alive.node}`;
    const claim = this.#probing.get(key) ?? this.#queued.get(key);
    if (claim !== undefined) {
      if (alive.incarnation > claim.alive.incarnation) claim.alive = alive;
      return;
    }
    if (this.#queued.size >= maxQueuedClaims) return;
    this.#queued.set(key, { alive, onResponse });
    this.#startProbes(now);
  }

  #startProbes(now: Instant): void {
    for (const [key, claim] of this.#queued) {
      if (this.#probing.size >= maxProbes) return;
      this.#queued.delete(key);
      this.#probe(now, key, claim);
    }
  }

  #probe(now: Instant, key: string, claim: RejoinClaim): void {
    const { config, host } = this.#ctx;
    const { ip, node, port } = claim.alive;
    const finish: NameProbeCallback = (time, responded) => {
      this.#probing.delete(key);
      if (responded) claim.onResponse(time, claim.alive);
      else host.log.debug({ member: node }, "ignoring alive message; member does not respond");
      this.#startProbes(time);
    };
    this.#probing.set(key, claim);
    // Any member that would pass the failure detector's probe must pass this one too.
    this.#nameProbe.probe(now, node, { ip, port }, finish, config.timing.probeInterval);
  }
}
