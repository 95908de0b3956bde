import { stateOf, stateTag } from "../../base/member.js";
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

/** So many checks in a row have to fail: one may be lost with a packet. */
const fall = 2;

/** The second in line waits so long for the first, and so on: not all see the same at the same time. */
const perRank: Millis = seconds(1);

/**
 * How long a holder keeps the address when another has announced that it has it: what is under way ends,
 * and clients that have not heard the announcement are served. (Linux believes none that is no gratuitous ARP
 * for 1 s after it has last looked at its entry.)
 */
const overlap: Millis = 1_500;

/** Losses count so long, and each doubles the time until the next try, up to this. */
const lossMemory: Millis = minutes(5);
const longestHold: Millis = seconds(60);

/** A wish that could not be fulfilled by then is forgotten. */
const preferenceTime: Millis = seconds(30);

/** After the address could not be put on the interface. */
const failurePause: Millis = seconds(10);

const cutOff = "fewer than half of the members are seen from here";

/** What a node knows when it decides. */
export interface ElectionInput {
  readonly view: View;
  /** Its proxies can be asked. */
  readonly isFit: boolean;
  /** The address is on its interface. */
  readonly hasAddress: boolean;
  /** Checks in a row in which nothing answered at the address; undefined before the first. */
  readonly silence: number | undefined;
  /** The same of the holder's own address, at the same port. */
  readonly holderSilence: number;
}

/** How this node stands to the address; `taking` and `dropping` are still to be done. */
export interface ElectionVerdict extends Pick<VirtualIpStatus, "state" | "reason"> {
  /** Of our claim. */
  readonly term: number;
}

export type ElectionConfig = VirtualIpConfig & Pick<LbConfig, "settleTime">;

/** A member and what it claims. */
type Claimant = LbMember & AddressClaim;

/**
 * Which balancer has the address that moves.
 *
 * The member that has it keeps it while it can. Gossip says who that is and who comes next; the address itself
 * says whether it still serves, so that a false suspicion moves nothing, and a dead holder is replaced
 * before gossip is sure of its death. Each move has a higher term than the one before: a member that sees a
 * newer claim than its own lets go, a moment later, so that a planned move has two holders for a moment
 * rather than none.
 */
export class Election {
  /** The other member that has the address; undefined: none says so. */
  holder: Claimant | undefined;
  readonly electorate = new Electorate();
  readonly #config: ElectionConfig;
  /** Since when the members are known. */
  #joinedAt: Instant | undefined;
  /** Of our own last claim. */
  #term = 0;
  /** When we lost the address against our will; those of {@link lossMemory} ago are forgotten. */
  #losses: Instant[] = [];
  #preferredUntil: Instant = Number.NEGATIVE_INFINITY;
  /** An operator wants it elsewhere: that it goes is no loss. */
  #partingUntil: Instant = Number.NEGATIVE_INFINITY;
  #failedUntil: Instant = Number.NEGATIVE_INFINITY;
  /** Since when a newer claim than our own is known. */
  #supersededSince: Instant | undefined;
  /** Since when it is for us, or for one before us, to take the address. */
  #openSince: Instant | undefined;

  constructor(config: ElectionConfig) {
    this.#config = config;
  }

  /** An operator wants the address here, or somewhere else. Good for one move. */
  prefer(now: Instant, isHere: boolean): void {
    this.#preferredUntil = isHere ? now + preferenceTime : Number.NEGATIVE_INFINITY;
    this.#partingUntil = isHere ? Number.NEGATIVE_INFINITY : now + preferenceTime;
  }

  /** The address is on our interface. */
  took(term: number): void {
    this.#term = term;
    this.#preferredUntil = Number.NEGATIVE_INFINITY;
    this.#openSince = undefined;
  }

  /** It could not be put there. */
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
    // What is known of others is old until they have been heard again.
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

  /** The address was here before us: our own earlier run had it, or the operator put it there by hand. */
  #adopt({ self, members, joined }: View, others: readonly Claimant[]): void {
    if (this.#term > 0 || !joined) return;
    const own = parseClaim(members.find(({ name }) => name === self)?.tags.get(claimTag));
    const isOwn = own?.address === ipOf(this.#config) && own.term > 0;
    // Not a newer claim than that of another: that one has it by right.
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
    // Others have to know of us as well, or two take it that begin together.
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

  /** Why the address is free to be taken, or else why it is not. */
  #opening(
    { silence, holderSilence }: ElectionInput,
    others: readonly Claimant[],
    stand: "ready" | "held",
  ): { readonly reason: string } | { readonly reason: undefined; readonly instead: string } {
    const holder = this.holder;
    const no = (instead: string) => ({ reason: undefined, instead });
    const isSilent = silence !== undefined && silence >= fall;
    if (holder === undefined) {
      // Its last holder says that it let go: nothing is to be waited for.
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
    // If it is only from here that it cannot be reached, it moves to and fro, ever more slowly.
    if (stand === "held") return no(`${name} does not answer, but it was lost here just now`);
    return { reason: `${name} does not answer` };
  }

  /** How many come before us. Members that lost it lately come last. */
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

/** The members that say how they stand to `address`, but for our own. */
export function otherClaimants({ members, self }: View, address: string): readonly Claimant[] {
  return members.flatMap((member) => {
    const claim = parseClaim(member.tags.get(claimTag));
    return claim?.address === address && member.name !== self ? [{ ...member, ...claim }] : [];
  });
}

/** A member that left with the address still on its interface has taken its agent away, not the address. */
function isPresentHolder({ stand, status }: Claimant): boolean {
  return isHolding(stand) && status !== "left" && status !== "none";
}

function mayTake(claimant: Claimant): boolean {
  return (claimant.stand === "ready" || claimant.stand === "held") && !isDoubted(claimant);
}

/** Why this node should not have the address; undefined if it may. */
function reasonToYield({ isFit, view }: ElectionInput): string | undefined {
  if (!isFit) return "the proxy here cannot be asked";
  const own = view.members.find(({ name }) => name === view.self);
  if (own === undefined || stateOf(own.tags) === "ready") return undefined;
  return `is ${own.tags.get(stateTag)}`;
}
