import { type Address, sameAddress } from "../base/address.js";
import type { Instant, Millis } from "../base/units.js";
import type { Suspect } from "../wire/swim-messages.js";
import { deadClaim, declareDead, handleSuspect, suspectClaim } from "./accusations.js";
import { pickOthers } from "./base-context.js";
import type { SwimContext } from "./context.js";
import type { MemberRecord } from "./member.js";
import { isConclusive, type Suspicion } from "./suspicion.js";

/**
 * Maximum number of suspects that are tracked. Any others are left to the normal Lifeguard timeout.
 */
const maxCases = 64;

/** Maximum number of suspects probed concurrently. Each probe opens a TCP connection. */
const maxLooks = 16;

/** Maximum number of rounds for which a suspect is probed without a new accusation. */
const maxRounds = 10;

/** Number of members that are sent our dead message directly, in addition to gossip. */
const maxAnnounced = 8;

/** The state of refusal detection for one suspect. */
interface Case {
  readonly suspect: MemberRecord;
  readonly address: Address;
  /** The check ends when this suspicion does. */
  readonly suspicion: Suspicion;
  /** Whether the local node has accused the suspect. */
  accused: boolean;
  /** See {@link CrashEvidence.rounds}. */
  rounds: number;
  /** Number of rounds since the last accusation by another member. */
  roundsInVain: number;
  looking: boolean;
}

/** The result of a TCP ping. */
type DialAnswer = "refusal" | "ack" | "none";

/**
 * Refusal detection: an extension of SWIM that uses "connection refused" as evidence of a crash.
 *
 * Problem. Lifeguard waits a long time for an unresponsive member, because it may only be stopped,
 * overloaded or partitioned. Serf therefore takes 5 to 9 s to detect a killed process. Yet the host
 * of a killed process refuses connections immediately, whereas the kernel still accepts them for a
 * stopped one.
 *
 * Mechanism. It uses only ordinary suspect and dead messages:
 *
 * - If a ping times out and two connections, half a probe timeout apart, are refused, the prober
 *   suspects the member immediately and notifies a few peers directly.
 * - Those peers, and a small random sample of the others, check for themselves after a random
 *   delay. They ping the suspect with the suspect message, so that it can refute, and open a
 *   connection. If there is no ack and the connection is refused, they confirm. The number of
 *   checkers does not depend on the cluster size.
 * - An accuser that was refused keeps probing in rounds, and declares the suspect dead once {@link
 *   isCrashConfirmed} returns true.
 *
 * How it can go wrong. A firewall that rejects TCP also produces refusals, so we remember members
 * that ack pings but refuse connections and ignore their refusals. Timeouts, resets and
 * "unreachable" errors are not evidence, and any response from the suspect resets the check.
 *
 * `-disable-refusal-detection` turns it off.
 */
export class Refusals {
  readonly #ctx: SwimContext;
  /** Checks by member name. Bounded by {@link maxChecks}. */
  readonly #cases = new Map<string, Case>();
  /** Suspicions for which the random sampling decision has already been made. */
  readonly #considered = new WeakSet<Suspicion>();
  /**
   * Members that ack pings but refuse TCP connections, and the address at which they did. Cleared
   * when a TCP ping succeeds.
   */
  readonly #deaf = new WeakMap<MemberRecord, Address>();
  readonly #hoped: number;
  /** Approximate number of members that check a suspect, independent of the cluster size. */
  readonly #handful: number;
  readonly #roundTime: Millis;
  #looks = 0;

  constructor(ctx: SwimContext) {
    this.#ctx = ctx;
    this.#hoped = Math.max(1, ctx.config.timing.suspicionMult - 2);
    this.#handful = 2 * this.#hoped + 1;
    this.#roundTime = ctx.config.timing.probeTimeout / 2;
  }

  /** Returns true if a refused connection to this member counts as evidence of a crash. */
  isMeaningful(member: MemberRecord): boolean {
    return this.#ctx.config.refusals === true && this.#deaf.get(member) !== member.address;
  }

  /** Suspects a member after a local probe's ping timed out and two connections were refused. */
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
    // Notify some peers directly, because gossip alone would take a few hundred milliseconds.
    sender.tell(pickOthers(this.#ctx, this.#handful, name), claim);
    this.#look(now, opened);
  }

  /** Called for each suspect message received from `from`, after it has been applied or ignored. */
  handleSuspicion(now: Instant, claim: Suspect, from: Address): void {
    if (this.#ctx.config.refusals !== true) return;
    const { host, local, members } = this.#ctx;
    const suspect = members.get(claim.node);
    if (suspect?.suspicion === undefined || suspect === local) return;
    const { suspicion } = suspect;
    const known = this.#caseOf(suspect);
    if (known !== undefined) {
      // This may be the last confirmation that we need. Probe again so that our own evidence is
      // fresh.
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
    // Add jitter so that the suspect's host is not probed by all members at once.
    const wait = (host.random.next() * this.#roundTime) / 2;
    host.timers.at(now + wait, (then) => {
      opened.looking = false;
      this.#look(then, opened);
    });
  }

  /**
   * Called when a member acks a ping after refusing a connection. Another TCP ping tells whether it
   * was restarting or always rejects TCP.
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

  /** Called when the member acks a TCP ping. */
  handleContact(member: MemberRecord): void {
    this.#deaf.delete(member);
  }

  /** Returns the active check for `suspect`. A check for an earlier suspicion is discarded. */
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
   * Runs one round: two UDP pings that carry the suspect message, then a TCP ping once they have
   * had time to be acked. The TCP ping comes last so that a verdict always rests on a fresh
   * refusal.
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

  /** Sends a TCP ping by name, with a timeout of half a round. */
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
      // Without an earlier refusal, a timeout tells us nothing new, so stop probing.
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

  /**
   * Confirms the suspicion and notifies the other accusers directly, because they may be waiting
   * for this confirmation.
   */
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
   * Declares the suspect dead and notifies some members directly. A normal timeout fires on many
   * nodes at about the same time, but this verdict comes from only one. In a cluster of fewer than
   * ten, the retransmit limit is so low that gossip alone could miss a member.
   */
  #convict(now: Instant, suspect: MemberRecord): void {
    const ctx = this.#ctx;
    ctx.counters.suspicionsShortened += 1;
    declareDead(ctx, now, suspect, "refused");
    ctx.sender.tell(pickOthers(ctx, maxAnnounced, suspect.name), deadClaim(ctx, suspect));
  }
}

/**
 * Returns false once the suspicion has ended for any reason or the member has changed its address.
 */
function isOpen({ address, suspect, suspicion }: Case): boolean {
  return suspect.suspicion === suspicion && suspect.address === address;
}

/** Discards the evidence collected so far, because the suspect has responded. */
function acquit(open: Case): void {
  open.accused = false;
  open.rounds = 0;
}
