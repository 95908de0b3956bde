import { type Address, sameAddress } from "../base/address.js";
import type { Instant, Millis } from "../base/units.js";
import type { Suspect } from "../wire/swim-messages.js";
import { deadClaim, declareDead, handleSuspect, suspectClaim } from "./accusations.js";
import { pickOthers } from "./base-context.js";
import type { SwimContext } from "./context.js";
import type { MemberRecord } from "./member.js";
import { isConclusive, type Suspicion } from "./suspicion.js";

/** Suspects that are looked at, or were and may be again; beyond, others are left to Lifeguard. */
const maxCases = 64;

/** Of these, so many are looked at at one time: each look is a connection. */
const maxLooks = 16;

/** Rounds in which a suspect is looked at without a new accusation in between. */
const maxRounds = 10;

/** Members that are told of our verdict at once, besides those that gossip tells. */
const maxAnnounced = 8;

/** A suspect that we look at. */
interface Case {
  readonly suspect: MemberRecord;
  readonly address: Address;
  /** The case is over when this is. */
  readonly suspicion: Suspicion;
  /** True once we accuse it ourselves. */
  accused: boolean;
  /** As in {@link CrashEvidence}. */
  rounds: number;
  /** Rounds since the last accusation by another member. */
  roundsInVain: number;
  looking: boolean;
}

/** What came of a connection. */
type DialAnswer = "refusal" | "ack" | "none";

/**
 * Weighs evidence against suspects. To Lifeguard all silence is the same, and it has much patience with
 * it, rightly: a stopped, overloaded or cut off process is silent. But of a process that was killed the
 * host is left, which answers connections with a refusal at once, while the kernel of a process that is
 * only stopped takes them. Serf does not use that, and its members need 5 to 9 s to see a kill.
 *
 * - A member whose ping was not answered in time and which refused two connections of the prober, half
 *   a timeout apart, is accused at once, and some others are told at once: an ordinary suspect claim.
 * - A member that hears of a suspicion from its accuser, or by chance from another, looks for itself:
 *   a ping that tells the suspect, so that it can refute, and a connection. If that is refused, and the
 *   ping not answered, it accuses as well: an ordinary confirmation. So a handful looks, in a group of
 *   any size, and each once, after a random wait.
 * - An accuser that was refused looks on, round by round, and declares the suspect dead as soon as
 *   {@link isConclusive} says so. All others, and all memberlists, simply hear that dead claim.
 *
 * Whatever else a connection comes to (a timeout, a reset, "unreachable") is silence. Any answer of the
 * suspect clears it with us: Lifeguard goes on. And a member that answers pings but refuses connections,
 * as behind a firewall that rejects TCP, has refusals that mean nothing: we remember that of it.
 */
export class Refusals {
  readonly #ctx: SwimContext;
  /** By name; at most {@link maxCases}. */
  readonly #cases = new Map<string, Case>();
  /** Suspicions of which we have decided once whether to look. */
  readonly #considered = new WeakSet<Suspicion>();
  /** Where members refused connections that were there; until a connection comes to be. */
  readonly #deaf = new WeakMap<MemberRecord, Address>();
  readonly #hoped: number;
  /** So many members look at a suspect, in a group of any size. */
  readonly #handful: number;
  readonly #roundTime: Millis;
  #looks = 0;

  constructor(ctx: SwimContext) {
    this.#ctx = ctx;
    this.#hoped = Math.max(1, ctx.config.timing.suspicionMult - 2);
    this.#handful = 2 * this.#hoped + 1;
    this.#roundTime = ctx.config.timing.probeTimeout / 2;
  }

  /** True if refusals of this member mean anything. */
  isMeaningful(member: MemberRecord): boolean {
    return this.#ctx.config.refusals === true && this.#deaf.get(member) !== member.address;
  }

  /** A probe of ours was refused twice, and its ping not answered in time. */
  accuse(now: Instant, suspect: MemberRecord, incarnation: number): void {
    const { host, sender } = this.#ctx;
    const { name } = suspect;
    const known = this.#caseOf(suspect);
    if (known?.accused === true) {
      this.#look(now, known);
      return;
    }
    host.log.info({ member: name }, `Suspect ${name} has failed, connection refused`);
    const claim = suspectClaim(this.#ctx, name, incarnation);
    handleSuspect(this.#ctx, now, claim);
    const { suspicion } = suspect;
    if (suspicion === undefined) return;
    const opened = known ?? this.#open(suspect, suspicion);
    if (opened === undefined) return;
    opened.accused = true;
    // Told at once: gossip alone would take them a few hundred milliseconds.
    sender.tell(pickOthers(this.#ctx, this.#handful, name), claim);
    this.#look(now, opened);
  }

  /** A suspicion that came from `from`, after it was believed or not. */
  handleSuspicion(now: Instant, claim: Suspect, from: Address): void {
    if (this.#ctx.config.refusals !== true) return;
    const { host, local, members } = this.#ctx;
    const suspect = members.get(claim.node);
    if (suspect?.suspicion === undefined || suspect === local) return;
    const { suspicion } = suspect;
    const known = this.#caseOf(suspect);
    if (known !== undefined) {
      // A new voice, perhaps the one that was missing: but our own evidence must not be old.
      known.roundsInVain = 0;
      if (known.accused && !known.looking) this.#look(now, known);
      return;
    }
    if (!this.isMeaningful(suspect)) return;
    const accuser = members.get(claim.from);
    const firstHand = accuser !== undefined && sameAddress(accuser.address, from);
    if (!firstHand) {
      if (this.#considered.has(suspicion)) return;
      this.#considered.add(suspicion);
      if (host.random.next() * members.here >= this.#handful) return;
    }
    const opened = this.#open(suspect, suspicion);
    if (opened === undefined) return;
    opened.looking = true;
    // Not all at once: the suspect's host has to answer them.
    const wait = (host.random.next() * this.#roundTime) / 2;
    host.timers.at(now + wait, (then) => {
      opened.looking = false;
      this.#look(then, opened);
    });
  }

  /**
   * A member that refused a connection answered a ping after all. If it was only restarted, it takes
   * connections now; if not, it never does.
   */
  handleAnswer(now: Instant, member: MemberRecord): void {
    if (!this.isMeaningful(member)) return;
    const known = this.#caseOf(member);
    if (known !== undefined) acquit(known);
    const { address } = member;
    this.#dial(now, member, (_then, answer) => {
      if (answer === "refusal" && member.address === address) this.#deaf.set(member, address);
    });
  }

  /** A connection to the member came to be. */
  handleContact(member: MemberRecord): void {
    this.#deaf.delete(member);
  }

  /** Undefined as well if the case was about an earlier suspicion. */
  #caseOf(suspect: MemberRecord): Case | undefined {
    const known = this.#cases.get(suspect.name);
    if (known === undefined || isOpen(known)) return known;
    this.#cases.delete(suspect.name);
    return undefined;
  }

  #open(suspect: MemberRecord, suspicion: Suspicion): Case | undefined {
    if (this.#cases.size >= maxCases) {
      for (const [name, one] of this.#cases) {
        if (!isOpen(one) || !(one.accused || one.looking)) this.#cases.delete(name);
      }
      if (this.#cases.size >= maxCases) return undefined;
    }
    const opened: Case = {
      suspect,
      address: suspect.address,
      suspicion,
      accused: false,
      rounds: 0,
      roundsInVain: 0,
      looking: false,
    };
    this.#cases.set(suspect.name, opened);
    return opened;
  }

  /**
   * One round: two pings that tell the suspect that it is one; then, when there was time to answer
   * them, a connection, so that a refusal is never older than what follows from it.
   */
  #look(now: Instant, open: Case): void {
    if (!isOpen(open) || open.looking || this.#looks >= maxLooks) return;
    const { acks, host, sender } = this.#ctx;
    const { suspect } = open;
    open.looking = true;
    this.#looks += 1;
    let acked = false;
    const seq = acks.expect({
      handleAck: () => {
        acked = true;
      },
    });
    const ping = (): void => {
      if (acked || !isOpen(open)) return;
      const claim = suspectClaim(this.#ctx, suspect.name, suspect.incarnation);
      sender.tell([suspect], sender.ping(seq, suspect.name), claim);
    };
    const end = (then: Instant, answer: DialAnswer): void => {
      acks.forget(seq);
      open.looking = false;
      this.#looks -= 1;
      this.#conclude(then, open, acked, answer);
    };
    const round = this.#roundTime;
    ping();
    host.timers.at(now + round / 4, ping);
    host.timers.at(now + round / 2, (then) => {
      if (isOpen(open)) this.#dial(then, suspect, end);
      else end(then, "none");
    });
  }

  /** Connects and asks by name; waits half a round. */
  #dial(
    now: Instant,
    { address, name }: MemberRecord,
    done: (now: Instant, answer: DialAnswer) => void,
  ): void {
    const ping = this.#ctx.sender.ping(0, name);
    this.#ctx.streams.dial(address, ping, now + this.#roundTime / 2, (then, outcome) => {
      if (outcome.kind === "failure" && outcome.refused === true) {
        this.#ctx.counters.refusalsSeen += 1;
        done(then, "refusal");
      } else done(then, outcome.kind === "ack" ? "ack" : "none");
    });
  }

  #conclude(now: Instant, open: Case, acked: boolean, answer: DialAnswer): void {
    if (!isOpen(open)) return;
    const { suspect } = open;
    if (answer === "ack") this.#deaf.delete(suspect);
    if (acked && answer === "refusal") this.#deaf.set(suspect, suspect.address);
    if (acked || answer === "ack") {
      acquit(open);
      return;
    }
    if (answer === "none") {
      // Of a member that never refused, silence is all there is to know.
      if (open.accused) this.#again(now, open);
      return;
    }
    if (!open.accused) {
      open.accused = true;
      this.#confirm(now, open);
    } else {
      open.rounds += 1;
      const { members } = this.#ctx;
      const accusers = open.suspicion.accusersBesides(this.#ctx.local.name);
      const witnesses = { hoped: this.#hoped, available: members.here - 2 };
      if (isConclusive({ rounds: open.rounds, accusers }, witnesses)) {
        this.#convict(now, suspect);
        return;
      }
    }
    this.#again(now, open);
  }

  #again(now: Instant, open: Case): void {
    open.roundsInVain += 1;
    if (open.roundsInVain >= maxRounds) return;
    this.#ctx.host.timers.at(now + this.#roundTime / 2, (then) => this.#look(then, open));
  }

  /** Accuses, and tells the other accusers at once: they may wait for it. */
  #confirm(now: Instant, { suspect, suspicion }: Case): void {
    const { host, local, members, sender } = this.#ctx;
    const { incarnation, name } = suspect;
    host.log.debug({ member: name }, "suspect refuses connections");
    const claim = suspectClaim(this.#ctx, name, incarnation);
    handleSuspect(this.#ctx, now, claim);
    const accusers = [...suspicion.accusers]
      .flatMap((accuser) => members.get(accuser) ?? [])
      .filter((member) => member !== local && member !== suspect);
    sender.tell(new Set([...accusers, ...pickOthers(this.#ctx, this.#hoped, name)]), claim);
  }

  /**
   * When many timers run out, many say so at about the same time; here it is one member. In a group of
   * less than ten a claim has so few copies that a member might get none, and keep its own patience:
   * such a group is told directly.
   */
  #convict(now: Instant, suspect: MemberRecord): void {
    const ctx = this.#ctx;
    ctx.counters.suspicionsShortened += 1;
    declareDead(ctx, now, suspect, "refused");
    ctx.sender.tell(pickOthers(ctx, maxAnnounced, suspect.name), deadClaim(ctx, suspect));
  }
}

/** False once the suspicion is over, however that came, or the member is elsewhere. */
function isOpen({ address, suspect, suspicion }: Case): boolean {
  return suspect.suspicion === suspicion && suspect.address === address;
}

/** Whatever we found before, it was there meanwhile. */
function acquit(open: Case): void {
  open.accused = false;
  open.rounds = 0;
}
