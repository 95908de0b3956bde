import { type Address, formatAddress, sameAddress } from "../base/address.js";
import { setNewest } from "../base/collections.js";
import { type Instant, minutes } from "../base/units.js";
import type { Alive } from "../wire/swim-messages.js";
import { type Asking, askAtEach } from "./asking.js";
import type { SwimBaseContext } from "./base-context.js";
import type { KnownMember, SwimMember } from "./member.js";

/** Members that are asked for at one time; claims about more are dropped, and come again. */
const maxInquiries = 64;

/** Answers and silences that are remembered; beyond, the one that was found first is forgotten. */
const maxFindings = 256;

/** Gossip intervals for which the silence of an address is good for the claim that follows. */
const silentRounds = 10;

/** A claim comes again with every packet that carries it: each pair is news once in so long. */
const quietPeriod = minutes(1);

/** Pairs that are news in one {@link quietPeriod}; a forger could name a new address with every packet. */
const maxPairs = 256;

/** What becomes of a claim that was inquired into. */
interface InquiryListener {
  /** No member answers where `known` was held: the claim wins. */
  handleMove(now: Instant, known: KnownMember, claim: Alive): void;
  /** Meanwhile the member was learned to be elsewhere, to have left, or was forgotten. */
  reconsider(now: Instant, claim: Alive): void;
}

/** What an inquiry found at the address where a member was held. */
interface InquiryResult {
  readonly address: Address;
  readonly answered: boolean;
  readonly until: Instant;
}

/**
 * Asks before a name moves. memberlist believes no claim that gives a known member another address,
 * so that a member that was killed and returns elsewhere is not believed until it is forgotten. Here
 * the address where it was is asked for it, and so is the new one:
 *
 * - If the old one answers, nothing changes; if both do, two members use one name.
 * - If it is silent, a newer incarnation is believed, and an older one if it answers itself: a silent
 *   address cannot be the member, and a restarted stock agent begins again at 1.
 */
export class Inquiries {
  readonly #ctx: SwimBaseContext;
  readonly #asking: Asking;
  readonly #conflicts = new Conflicts();
  /** By name, the claim with the highest incarnation so far; at most {@link maxInquiries}. */
  readonly #open = new Map<string, Alive>();
  /** By name, oldest first; at most {@link maxFindings}. */
  readonly #findings = new Map<string, InquiryResult>();

  constructor(ctx: SwimBaseContext, asking: Asking) {
    this.#ctx = ctx;
    this.#asking = asking;
  }

  /** Members that are inquired for. */
  get size(): number {
    return this.#open.size;
  }

  /** Looks into a claim that puts `known`, which is not us and has not left, at another address. */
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
    // A record of our own: it is compared with what the table holds in the end.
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
    // Each claim could be forged to make us ask, so we ask only once in a while.
    const until = now + (answered ? probeInterval : silentRounds * gossipInterval);
    setNewest(this.#findings, name, { address, answered, until }, maxFindings);
  }

  #findingAbout(now: Instant, { address, name }: KnownMember): InquiryResult | undefined {
    const finding = this.#findings.get(name);
    if (finding === undefined) return undefined;
    if (now < finding.until && sameAddress(finding.address, address)) return finding;
    this.#findings.delete(name);
    return undefined;
  }
}

/** Which conflicts, two addresses that claim one name, are worth telling of. */
export class Conflicts {
  /** When each pair was news last, oldest first; at most {@link maxPairs}. */
  readonly #told = new Map<string, Instant>();

  /** True if nothing was told of this pair lately; it counts as told then. */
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
