import { type Address, formatAddress, isSameAddress } from "../../../base/cluster/address.ts";
import { setLruEntry } from "../../../base/collections.ts";
import { type Instant, minutes } from "../../../base/units.ts";
import type { AliveMessage } from "../../../wire/swim-messages.ts";
import type { SwimBaseContext } from "../../base-context.ts";
import type { ReadonlyMemberRecord, SwimMember } from "../../members/member.ts";
import { type NodeIdentityProbe, probeNameAtAddresses } from "./name-probe.ts";

/**
 * Maximum number of concurrent address verifications. Further alive messages that change an address
 * are dropped, and have to be redelivered by gossip.
 */
const maxVerifications = 64;

/** Maximum number of cached probe results. The oldest is evicted first. */
const maxCachedResults = 256;

/** Number of gossip intervals for which a "no response" result stays valid. */
const noResponseTtlIntervals = 10;

/**
 * Minimum time between reports of the same conflict, whose alive message is retransmitted many
 * times.
 */
const conflictReportInterval = minutes(1);

/**
 * Maximum number of conflicts reported per {@link conflictReportInterval}. It bounds memory use if
 * an attacker sends a new address in every packet.
 */
const maxReportedConflicts = 256;

/** Receives the outcome of an address verification. */
interface VerificationListener {
  /**
   * Called when `member` no longer responds at its old address, so the alive message should be
   * applied.
   */
  handleMove(now: Instant, member: ReadonlyMemberRecord, alive: AliveMessage): void;
  /**
   * Called when the member moved, left or was reaped during the verification, so the message must
   * be evaluated again.
   */
  reevaluate(now: Instant, alive: AliveMessage): void;
}

/** The cached result of probing a member's recorded address. */
interface VerificationResult {
  readonly address: Address;
  readonly answered: boolean;
  readonly expiresAt: Instant;
}

/**
 * Verifies address changes before applying them. This is an extension of SWIM.
 *
 * Problem. memberlist ignores any alive message that changes a known member's address, so a node
 * that is killed and restarts elsewhere cannot rejoin until it has been reaped.
 *
 * Mechanism. We probe the name at both addresses. If the old address responds, nothing changes, and
 * if both respond, it is a name conflict. If the old address does not respond, a newer incarnation
 * is accepted. An older one is accepted if the new address responds, because a restarted Serf agent
 * begins again at incarnation 1. A newer incarnation is also accepted if either address acks both
 * pings, because there is then only one node.
 *
 * How it can go wrong. A live node that is unreachable for the duration of the probe can lose its
 * name to a duplicate.
 *
 * Setting `SwimConfig.verifyAddressChanges` to false disables the extension.
 */
export class AddressChangeVerifier {
  readonly #ctx: SwimBaseContext;
  readonly #nameProbe: NodeIdentityProbe;
  readonly #conflictLimiter = new NameConflictRateLimiter();
  /**
   * The alive message with the highest incarnation for each name being verified. Bounded by {@link
   * maxVerifications}.
   */
  readonly #pending = new Map<string, AliveMessage>();
  /** Cached probe results by name, oldest first. Bounded by {@link maxCachedResults}. */
  readonly #results = new Map<string, VerificationResult>();

  constructor(ctx: SwimBaseContext, nameProbe: NodeIdentityProbe) {
    this.#ctx = ctx;
    this.#nameProbe = nameProbe;
  }

  /** Number of verifications in progress. */
  get size(): number {
    return this.#pending.size;
  }

  /**
   * Verifies an alive message that gives `member` a new address. `member` must be a remote member
   * that has not left.
   */
  verify(
    now: Instant,
    member: ReadonlyMemberRecord,
    alive: AliveMessage,
    listener: VerificationListener,
  ): void {
    const { counters, host, members } = this.#ctx;
    const cached = this.#getCachedResult(now, member);
    if (cached?.answered === true) return;
    if (cached !== undefined && alive.incarnation > member.incarnation) {
      listener.handleMove(now, member, alive);
      return;
    }
    const pending = this.#pending.get(member.name);
    if (pending !== undefined) {
      if (alive.incarnation > pending.incarnation) this.#pending.set(member.name, alive);
      return;
    }
    if (this.#pending.size >= maxVerifications) {
      host.log.debug(
        { member: member.name },
        "ignoring address change; too many verifications are in progress",
      );
      return;
    }
    counters.inquiries += 1;
    // Use the mutable record, whose identity is stable, so that it can be compared with the table
    // entry afterwards.
    this.#startVerification(now, members.getMutable(member), alive, listener);
  }

  #startVerification(
    now: Instant,
    member: ReadonlyMemberRecord,
    first: AliveMessage,
    listener: VerificationListener,
  ): void {
    const { host, members } = this.#ctx;
    const { address: oldAddress, name } = member;
    const newAddress = { ip: first.ip, port: first.port };
    this.#pending.set(name, first);
    const addresses = { current: formatAddress(oldAddress), claimed: formatAddress(newAddress) };
    host.log.debug({ member: name, ...addresses }, "verifying member address change");
    const probed = [oldAddress, newAddress];
    probeNameAtAddresses(this.#nameProbe, now, name, probed, (time, results, ackSources) => {
      const [oldAckSource, newAckSource] = ackSources;
      const [oldAcked = false, newResponded] = results;
      const alive = this.#pending.get(name) ?? first;
      // A node that listens on all of its host's addresses still gets the ping at the old one. It
      // sends both acks from the address that its route to us uses.
      const isSameNode =
        (oldAckSource !== undefined && isSameAddress(oldAckSource, alive)) ||
        (newAckSource !== undefined && isSameAddress(newAckSource, oldAddress));
      const hasMovedWithinHost =
        isSameNode && newResponded && alive.incarnation > member.incarnation;
      const oldResponded = oldAcked && !hasMovedWithinHost;
      this.#pending.delete(name);
      this.#cacheResult(time, member, oldAddress, oldResponded);
      const isUnchanged = members.get(name) === member && isSameAddress(member.address, oldAddress);
      const isAtNewAddress = newResponded && isSameAddress(alive, newAddress);
      if (!isUnchanged || member.state === "left") {
        listener.reevaluate(time, alive);
      } else if (oldResponded) {
        // A relay does not tell where its ack came from, so it may have been the same node too.
        const isRelayed = ackSources.some((source) => this.#isRelay(source, name));
        if (isAtNewAddress && !isSameNode && !isRelayed) this.#reportConflict(time, member, alive);
        else
          host.log.debug(
            { member: name },
            "ignoring address change; member still responds at its current address",
          );
      } else if (isAtNewAddress || alive.incarnation > member.incarnation) {
        listener.handleMove(time, member, alive);
      } else {
        host.log.debug(
          { member: name },
          "ignoring address change; member is unreachable and the incarnation is not newer",
        );
      }
    });
  }

  #isRelay(ackSource: Address | undefined, target: string): boolean {
    if (ackSource === undefined) return false;
    return [...this.#ctx.members.all()].some(
      ({ address, name, state }) =>
        name !== target && state === "alive" && isSameAddress(address, ackSource),
    );
  }

  #reportConflict(now: Instant, member: ReadonlyMemberRecord, alive: AliveMessage): void {
    const { counters, delegate, host } = this.#ctx;
    counters.conflicts += 1;
    if (!this.#conflictLimiter.tryAcquire(now, member, alive)) return;
    const currentAddress = formatAddress(member.address);
    const claimedAddress = formatAddress(alive);
    host.observe?.({
      kind: "contested",
      node: member.name,
      held: currentAddress,
      claimed: claimedAddress,
    });
    host.log.error(
      { member: member.name, mine: currentAddress, theirs: claimedAddress },
      `Conflicting address for ${member.name}. Mine: ${currentAddress} Theirs: ${claimedAddress} Old state: ${member.state}`,
    );
    delegate.handleConflict(member, { ip: alive.ip, port: alive.port });
  }

  #cacheResult(
    now: Instant,
    { name }: ReadonlyMemberRecord,
    address: Address,
    answered: boolean,
  ): void {
    const { gossipInterval, probeInterval } = this.#ctx.config.timing;
    // Cache the result, so that a stream of forged alive messages does not trigger one probe per
    // message.
    const expiresAt = now + (answered ? probeInterval : noResponseTtlIntervals * gossipInterval);
    setLruEntry(this.#results, name, { address, answered, expiresAt }, maxCachedResults);
  }

  #getCachedResult(
    now: Instant,
    { address, name }: ReadonlyMemberRecord,
  ): VerificationResult | undefined {
    const cached = this.#results.get(name);
    if (cached === undefined) return undefined;
    if (now < cached.expiresAt && isSameAddress(cached.address, address)) return cached;
    this.#results.delete(name);
    return undefined;
  }
}

/** Rate-limits reports of name conflicts, in which two addresses use the same name. */
export class NameConflictRateLimiter {
  /**
   * Time at which each conflict was last reported, oldest first. Bounded by {@link
   * maxReportedConflicts}.
   */
  readonly #reportedAt = new Map<string, Instant>();

  /**
   * Records the conflict and returns true if it may be reported now. Returns false if it was
   * reported recently or the limit is reached.
   */
  tryAcquire(now: Instant, existing: SwimMember, claimed: Address): boolean {
    for (const [pair, reportedAt] of this.#reportedAt) {
      if (now - reportedAt < conflictReportInterval) break;
      this.#reportedAt.delete(pair);
    }
    const pair = `${formatAddress(existing.address)} ${formatAddress(claimed)} ${existing.name}`;
    if (this.#reportedAt.has(pair) || this.#reportedAt.size >= maxReportedConflicts) return false;
    this.#reportedAt.set(pair, now);
    return true;
  }
}
