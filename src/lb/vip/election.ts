import { getMemberState, stateTag } from "../../base/member.js";
import { type Instant, type Millis, minutes, seconds } from "../../base/units.js";
import { ipOf, type LbConfig, type VirtualIpConfig } from "../config/config.js";
import type { LbMember, View } from "../model.js";
import type { VirtualIpStatus } from "../report/status.js";
import {
  type AddressClaim,
  claimTag,
  compareClaims,
  isHolding,
  parseClaim,
  termAfter,
} from "../vip-claim.js";
import { Electorate, isDoubted } from "./electorate.js";

/**
 * Number of consecutive failed checks before the address counts as down. A single failure may be
 * packet loss.
 */
const fall = 2;

/**
 * Takeover delay per rank. Standbys wait for those ahead of them, because their views are not
 * synchronised.
 */
const perRank: Millis = seconds(1);

/**
 * How long the old holder keeps the address after a newer claim appears. In-flight requests can
 * finish, and clients with a stale ARP cache are still served. Linux ignores non-gratuitous ARP
 * updates for 1 s after it last refreshed an entry.
 */
const overlap: Millis = 1_500;

/** Each loss of the address within this window doubles the hold-down, up to `maxHoldDown`. */
const lossMemory: Millis = minutes(5);
const longestHold: Millis = seconds(60);

/** Time after which an unfulfilled `prefer` command expires. */
const preferenceTime: Millis = seconds(30);

/** Backoff after a failure to add the address to the interface. */
const failurePause: Millis = seconds(10);

const cutOff = "fewer than half of the members are seen from here";

/** The inputs to one election decision. */
export interface ElectionInput {
  readonly view: View;
  /** Whether the local proxies are reachable. */
  readonly isFit: boolean;
  /** Whether the virtual IP is on a local interface. */
  readonly hasAddress: boolean;
  /** Number of consecutive failed checks of the virtual IP, or undefined before the first check. */
  readonly silence: number | undefined;
  /** Number of consecutive failed checks of the holder's own address, on the same port. */
  readonly holderSilence: number;
}

/**
 * The state that this node should be in. `taking` and `dropping` are actions that the caller must
 * perform.
 */
export interface ElectionVerdict extends Pick<VirtualIpStatus, "state" | "reason"> {
  /** The term of this node's claim. */
  readonly term: number;
}

export type ElectionConfig = VirtualIpConfig & Pick<LbConfig, "settleTime">;

/** A member together with its virtual IP claim. */
type Claimant = LbMember & AddressClaim;

/**
 * Elects the balancer that holds the virtual IP.
 *
 * The holder keeps the address for as long as it can. Gossip identifies the holder and its
 * successor, while health checks of the address show whether it is served. A false suspicion
 * therefore causes no failover, and a dead holder is replaced before gossip declares it dead.
 *
 * Each takeover uses a higher term. A holder that sees a newer claim releases the address after a
 * short overlap, so a planned handover briefly has two holders rather than none.
 */
export class Election {
  /** The peer that holds the address, or undefined if no peer claims it. */
  holder: Claimant | undefined;
  readonly electorate = new Electorate();
  readonly #config: ElectionConfig;
  /** Time since which membership has been known. */
  #joinedAt: Instant | undefined;
  /** The term of our latest claim. */
  #term = 0;
  /** Times at which we involuntarily lost the address, within the last {@link lossWindow}. */
  #losses: Instant[] = [];
  #preferredUntil: Instant = Number.NEGATIVE_INFINITY;
  /**
   * Until this time, losing the address is an operator-requested handover and causes no hold-down.
   */
  #partingUntil: Instant = Number.NEGATIVE_INFINITY;
  #failedUntil: Instant = Number.NEGATIVE_INFINITY;
  /** Time at which we first saw a claim that is newer than ours. */
  #supersededSince: Instant | undefined;
  /** Time at which the address became available for takeover. */
  #openSince: Instant | undefined;

  constructor(config: ElectionConfig) {
    this.#config = config;
  }

  /** Records the operator's preference for this node or for another. It applies to one takeover. */
  prefer(now: Instant, isHere: boolean): void {
    this.#preferredUntil = isHere ? now + preferenceTime : Number.NEGATIVE_INFINITY;
    this.#partingUntil = isHere ? Number.NEGATIVE_INFINITY : now + preferenceTime;
  }

  /** Called after the address was added to the local interface. */
  took(term: number): void {
    this.#term = term;
    this.#preferredUntil = Number.NEGATIVE_INFINITY;
    this.#openSince = undefined;
  }

  /** Called after adding the address to the local interface failed. */
  failed(now: Instant): void {
    this.#failedUntil = now + failurePause;
    this.#preferredUntil = Number.NEGATIVE_INFINITY;
  }

  decide(now: Instant, situation: ElectionInput): ElectionVerdict {
    const { view } = situation;
    this.electorate.look(now, view);
    this.#losses = this.#losses.filter((at) => now - at < lossMemory);
    const others = otherClaimants(view, ipOf(this.#config));
    this.holder = others.filter(isPresentHolder).sort(compareClaims)[0];
    if (view.joined) this.#joinedAt ??= now;
    // Without quorum our view of the peers is stale, so restart the settle time.
    if (this.electorate.isCutOff && this.#joinedAt !== undefined) this.#joinedAt = now;
    return situation.hasAddress
      ? this.#keep(now, situation, others)
      : this.#standBy(now, situation, others);
  }

  #keep(now: Instant, situation: ElectionInput, others: readonly Claimant[]): ElectionVerdict {
    const { self } = situation.view;
    this.#openSince = undefined;
    this.#adopt(situation.view, others);
    if (this.electorate.isCutOff) return this.#lose(now, cutOff);
    const rival = this.holder;
    const isNewer =
      rival !== undefined &&
      !rival.suspected &&
      compareClaims(rival, { name: self, term: this.#term }) < 0;
    if (isNewer) return this.#giveWay(now, situation, `${rival.name} has it by a newer claim`);
    this.#supersededSince = undefined;
    this.holder = undefined;
    const unwilling = reasonToYield(situation);
    if (unwilling === undefined) return this.#verdict("holds", "well");
    const isOther = others.some(mayTake);
    return isOther
      ? this.#verdict("yields", `${unwilling}, another is to take it`)
      : this.#verdict("holds", `${unwilling}, but nobody else can take it`);
  }

  /**
   * Adopts an address that was already on the interface at startup, left by our previous run or
   * added manually.
   */
  #adopt({ self, members, joined }: View, others: readonly Claimant[]): void {
    if (this.#term > 0 || !joined) return;
    const own = parseClaim(members.find(({ name }) => name === self)?.tags.get(claimTag));
    const isOwn = own?.address === ipOf(this.#config) && own.term > 0;
    // Do not outbid a peer that legitimately holds the address.
    const isFree = this.holder === undefined;
    if (isOwn) this.#term = own.term;
    else if (isFree) this.#term = termAfter(others.map(({ term }) => term));
  }

  #giveWay(now: Instant, situation: ElectionInput, reason: string): ElectionVerdict {
    this.#supersededSince ??= now;
    const isEarly = now - this.#supersededSince < overlap;
    if (isEarly) return this.#verdict("holds", `${reason}, what is under way here ends`);
    this.#supersededSince = undefined;
    const isAsked = now < this.#partingUntil;
    const isGlad = isAsked || this.#term === 0 || reasonToYield(situation) !== undefined;
    return isGlad ? this.#verdict("dropping", reason) : this.#lose(now, reason);
  }

  #lose(now: Instant, reason: string): ElectionVerdict {
    this.#losses.push(now);
    return this.#verdict("dropping", reason);
  }

  #standBy(now: Instant, situation: ElectionInput, others: readonly Claimant[]): ElectionVerdict {
    this.#supersededSince = undefined;
    const unsettled = "waits to know the members";
    if (this.#joinedAt === undefined) return this.#verdict("waiting", unsettled);
    const unfit = this.#reasonNotToTake(now, situation);
    if (unfit !== undefined) return this.#verdict("unfit", unfit);
    // Wait until the peers know about us too, or two nodes that start together would both take the
    // address.
    if (now - this.#joinedAt < this.#config.settleTime) return this.#verdict("ready", unsettled);
    const term = termAfter([this.#term, ...others.map((one) => one.term)]);
    if (now < this.#preferredUntil)
      return { state: "taking", term, reason: "it was asked for here" };
    const heldUntil = this.#heldUntil();
    const stand = now < heldUntil ? "held" : "ready";
    const open = this.#opening(situation, others, stand);
    if (open.reason === undefined) {
      this.#openSince = undefined;
      return this.#verdict(stand, open.instead);
    }
    this.#openSince ??= now;
    const rank = this.#rank(situation.view.self, stand, others);
    if (now - this.#openSince < rank * perRank) {
      return this.#verdict(stand, `${open.reason}, and others come before`);
    }
    return { state: "taking", term, reason: open.reason };
  }

  #reasonNotToTake(now: Instant, situation: ElectionInput): string | undefined {
    if (this.electorate.isCutOff) return cutOff;
    if (now < this.#failedUntil) return "the address could not be put on the interface";
    return reasonToYield(situation);
  }

  #heldUntil(): Instant {
    const last = this.#losses.at(-1);
    if (last === undefined) return Number.NEGATIVE_INFINITY;
    const { holdDown } = this.#config;
    return last + Math.min(longestHold, holdDown * 2 ** (this.#losses.length - 1));
  }

  /** Returns the `reason` why the address can be taken over, or in `instead` why it cannot. */
  #opening(
    { silence, holderSilence }: ElectionInput,
    others: readonly Claimant[],
    stand: "ready" | "held",
  ): { readonly reason: string } | { readonly reason: undefined; readonly instead: string } {
    const holder = this.holder;
    const no = (instead: string) => ({ reason: undefined, instead });
    const isSilent = silence !== undefined && silence >= fall;
    if (holder === undefined) {
      // The last holder has released the address, so there is no need to wait for failed checks.
      const last = others.toSorted(compareClaims)[0];
      if (last !== undefined && last.term > this.#term && last.status === "alive") {
        return { reason: `${last.name} has let it go` };
      }
      return isSilent
        ? { reason: "nobody has it" }
        : no(silence === 0 ? "it answers, but no member has it" : "asks whether it answers");
    }
    const { name, status, suspected } = holder;
    if (holder.stand === "yields") return { reason: `${name} wants to be rid of it` };
    if (!isSilent) {
      if (!isDoubted(holder)) return no(`${name} has it`);
      return no(`${name} is ${suspected ? "suspected" : status}, but it answers`);
    }
    if (isDoubted(holder)) return { reason: `${name} is gone` };
    if (holderSilence < fall) return no(`${name} has it, though it does not answer from here`);
    // If only this node cannot reach the holder, the address flaps. The growing hold-down slows
    // that down.
    if (stand === "held") return no(`${name} does not answer, but it was lost here just now`);
    return { reason: `${name} does not answer` };
  }

  /**
   * Returns the number of peers that are ahead of us for takeover. Members in hold-down come last.
   */
  #rank(self: string, stand: "ready" | "held", others: readonly Claimant[]): number {
    return others.filter((other) => {
      if (!mayTake(other)) return false;
      return other.stand === stand ? other.name < self : other.stand === "ready";
    }).length;
  }

  #verdict(state: ElectionVerdict["state"], reason: string): ElectionVerdict {
    return { state, reason, term: this.#term };
  }
}

/** Returns the peers that publish a claim for `address`. */
export function otherClaimants({ members, self }: View, address: string): readonly Claimant[] {
  return members.flatMap((member) => {
    const claim = parseClaim(member.tags.get(claimTag));
    return claim?.address === address && member.name !== self ? [{ ...member, ...claim }] : [];
  });
}

/**
 * Returns true if the member claims the address and has not left. A member that left may still have
 * the address on its interface, but has no agent to manage it.
 */
function isPresentHolder({ stand, status }: Claimant): boolean {
  return isHolding(stand) && status !== "left" && status !== "none";
}

function mayTake(claimant: Claimant): boolean {
  return (claimant.stand === "ready" || claimant.stand === "held") && !isDoubted(claimant);
}

/** Returns why this node should not hold the address, or undefined if it is eligible. */
function reasonToYield({ isFit, view }: ElectionInput): string | undefined {
  if (!isFit) return "the proxy here cannot be asked";
  const own = view.members.find(({ name }) => name === view.self);
  if (own === undefined || getMemberState(own.tags) === "ready") return undefined;
  return `is ${own.tags.get(stateTag)}`;
}
