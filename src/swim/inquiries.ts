import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { lruSet } from "../base/collections.js";
import { type Instant, minutes } from "../base/units.js";
import type { Alive } from "../wire/swim-messages.js";
import { type Asking, askAtEach } from "./asking.js";
import type { SwimBaseContext } from "./base-context.js";
import type { KnownMember, SwimMember } from "./member.js";

/**
 * Maximum number of concurrent verifications. Further alive messages are dropped, and gossip
 * redelivers them.
 */
const maxInquiries = 64;

/** Maximum number of cached probe results. The oldest is evicted first. */
const maxFindings = 256;

/** Number of gossip intervals for which a "no response" result stays valid. */
const silentRounds = 10;

/**
 * Minimum time between reports of the same conflict, whose alive message is retransmitted many
 * times.
 */
const quietPeriod = minutes(1);

/**
 * Maximum number of conflicts reported per {@link conflictReportInterval}. An attacker could use a
 * new address in every packet.
 */
const maxPairs = 256;

/** Receives the outcome of an address verification. */
interface InquiryListener {
  /**
   * Called when `member` no longer responds at its old address, so the alive message should be
   * applied.
   */
  handleMove(now: Instant, known: KnownMember, claim: Alive): void;
  /**
   * Called when the member moved, left or was reaped during the verification, so the message must
   * be evaluated again.
   */
  reconsider(now: Instant, claim: Alive): void;
}

/** The cached result of probing a member's recorded address. */
interface InquiryResult {
  readonly address: Address;
  readonly answered: boolean;
  readonly until: Instant;
}

/**
 * Verifies address changes before applying them. This is an extension of SWIM.
 *
 * memberlist ignores any alive message that changes a known member's address, so a node that is
 * killed and restarts elsewhere cannot rejoin until it has been reaped. We probe the name at both
 * addresses instead:
 *
 * - If the old address responds, nothing changes. If both respond, it is a name conflict.
 * - If the old address does not respond, a newer incarnation is accepted. An older one is accepted
 *   if the new address responds, because a restarted stock agent begins again at incarnation 1.
 *
 * A live node that is unreachable for the duration of the probe can lose its name to a duplicate.
 * Setting `SwimConfig.verifyAddressChanges` to false disables the extension.
 */
export class Inquiries {
  readonly #ctx: SwimBaseContext;
  readonly #asking: Asking;
  readonly #conflicts = new Conflicts();
  /**
   * The alive message with the highest incarnation for each name being verified. Bounded by {@link
   * maxVerifications}.
   */
  readonly #open = new Map<string, Alive>();
  /** Cached probe results by name, oldest first. Bounded by {@link maxCachedResults}. */
  readonly #findings = new Map<string, InquiryResult>();

  constructor(ctx: SwimBaseContext, asking: Asking) {
    this.#ctx = ctx;
    this.#asking = asking;
  }

  /** Number of verifications in progress. */
  get size(): number {
    return this.#open.size;
  }

  /**
   * Verifies an alive message that gives `member` a new address. `member` must be a remote member
   * that has not left.
   */
  inquire(now: Instant, known: KnownMember, claim: Alive, listener: InquiryListener): void {
    const { counters, host, members } = this.#ctx;
    const finding = this.#findingAbout(now, known);
    if (finding?.answered === true) return;
    if (finding !== undefined && claim.incarnation > known.incarnation) {
      listener.handleMove(now, known, claim);
      return;
    }
    const open = this.#open.get(known.name);
    if (open !== undefined) {
      if (claim.incarnation > open.incarnation) this.#open.set(known.name, claim);
      return;
    }
    if (this.#open.size >= maxInquiries) {
      host.log.debug({ member: known.name }, "too many members are inquired for");
      return;
    }
    counters.inquiries += 1;
    // Use the mutable record, whose identity is stable, so that it can be compared with the table
    // entry afterwards.
    this.#begin(now, members.own(known), claim, listener);
  }

  #begin(now: Instant, known: KnownMember, first: Alive, listener: InquiryListener): void {
    const { host, members } = this.#ctx;
    const { address: heldAt, name } = known;
    const claimedAt = { ip: first.ip, port: first.port };
    this.#open.set(name, first);
    const addresses = { held: formatAddress(heldAt), claimed: formatAddress(claimedAt) };
    host.log.debug({ member: name, ...addresses }, "member is claimed to be elsewhere");
    askAtEach(this.#asking, now, name, [heldAt, claimedAt], (then, answers) => {
      const [heldAnswers = false, claimedAnswers] = answers;
      const claim = this.#open.get(name) ?? first;
      this.#open.delete(name);
      this.#remember(then, known, heldAt, heldAnswers);
      const isHeldThere = members.get(name) === known && sameAddress(known.address, heldAt);
      const isThere = claimedAnswers && sameAddress(claim, claimedAt);
      if (!isHeldThere || known.state === "left") {
        listener.reconsider(then, claim);
      } else if (heldAnswers) {
        if (isThere) this.#reportConflict(then, known, claim);
        else host.log.debug({ member: name }, "member answers where it is held, and nowhere else");
      } else if (isThere || claim.incarnation > known.incarnation) {
        listener.handleMove(then, known, claim);
      } else {
        host.log.debug({ member: name }, "member answers nowhere, and the claim is not newer");
      }
    });
  }

  #reportConflict(now: Instant, known: KnownMember, claim: Alive): void {
    const { counters, delegate, host } = this.#ctx;
    counters.conflicts += 1;
    if (!this.#conflicts.isNews(now, known, claim)) return;
    const mine = formatAddress(known.address);
    const theirs = formatAddress(claim);
    host.observe?.({ kind: "contested", node: known.name, held: mine, claimed: theirs });
    host.log.error(
      { member: known.name, mine, theirs },
      `Conflicting address for ${known.name}. Mine: ${mine} Theirs: ${theirs} Old state: ${known.state}`,
    );
    delegate.handleConflict(known, { ip: claim.ip, port: claim.port });
  }

  #remember(now: Instant, { name }: KnownMember, address: Address, answered: boolean): void {
    const { gossipInterval, probeInterval } = this.#ctx.config.timing;
    // Cache the result so that forged alive messages cannot trigger a probe each.
    const until = now + (answered ? probeInterval : silentRounds * gossipInterval);
    lruSet(this.#findings, name, { address, answered, until }, maxFindings);
  }

  #findingAbout(now: Instant, { address, name }: KnownMember): InquiryResult | undefined {
    const finding = this.#findings.get(name);
    if (finding === undefined) return undefined;
    if (now < finding.until && sameAddress(finding.address, address)) return finding;
    this.#findings.delete(name);
    return undefined;
  }
}

/** Rate-limits reports of name conflicts, in which two addresses use the same name. */
export class Conflicts {
  /**
   * Time at which each conflict was last reported, oldest first. Bounded by {@link
   * maxReportedConflicts}.
   */
  readonly #told = new Map<string, Instant>();

  /** Returns true if this conflict has not been reported recently, and records it as reported. */
  isNews(now: Instant, existing: SwimMember, claimed: Address): boolean {
    for (const [pair, since] of this.#told) {
      if (now - since < quietPeriod) break;
      this.#told.delete(pair);
    }
    const pair = `${formatAddress(existing.address)} ${formatAddress(claimed)} ${existing.name}`;
    if (this.#told.has(pair) || this.#told.size >= maxPairs) return false;
    this.#told.set(pair, now);
    return true;
  }
}
