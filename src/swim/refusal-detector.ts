import { type Address, isSameAddress } from "../base/address.js";
import type { Instant, Millis } from "../base/units.js";
import type { SuspectMessage } from "../wire/swim-messages.js";
import { pickEstablishedPeers, pickRandomAlivePeers } from "./base-context.js";
import type { SwimContext } from "./context.js";
import type { MemberRecord } from "./member.js";
import {
  createCrashMessage,
  createSuspectMessage,
  declareDead,
  handleSuspectMessage,
} from "./suspect-dead.js";
import { isCrashConfirmed, type Suspicion } from "./suspicion.js";

/**
 * Maximum number of suspects for which refusal detection keeps state. Any further suspects are
 * handled by the normal Lifeguard timeout.
 */
const maxChecks = 64;

/** Maximum number of suspects with a refusal probe in flight. Each probe opens a TCP connection. */
const maxConcurrentProbes = 16;

/** Maximum number of rounds for which a suspect is probed without a new accusation. */
const maxRounds = 10;

/** Number of members that are sent our dead message directly, in addition to gossip. */
const maxDirectNotifications = 8;

/** The state of refusal detection for one suspect. */
interface SuspectCheck {
  readonly suspect: MemberRecord;
  readonly address: Address;
  /** The check ends when this suspicion does. */
  readonly suspicion: Suspicion;
  /** Whether the local node has accused the suspect. */
  accused: boolean;
  /**
   * Number of rounds since our own accusation in which a connection was refused and no ping was
   * acked.
   */
  rounds: number;
  /** Number of rounds since the last accusation by another member. */
  roundsSinceAccusation: number;
  probing: boolean;
}

/** The result of a TCP ping. */
type TcpPingResult = "refusal" | "ack" | "none";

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
export class RefusalDetector {
  readonly #ctx: SwimContext;
  /** Checks by member name. Bounded by {@link maxChecks}. */
  readonly #checks = new Map<string, SuspectCheck>();
  /**
   * Suspicions for which the local node has already decided whether it is in the random sample of
   * members that check the suspect.
   */
  readonly #considered = new WeakSet<Suspicion>();
  /**
   * Members that ack pings but refuse TCP connections, and the address at which they did. Cleared
   * when a TCP ping succeeds.
   */
  readonly #rejectsTcp = new WeakMap<MemberRecord, Address>();
  readonly #expectedConfirmations: number;
  /** Approximate number of members that check a suspect, independent of the cluster size. */
  readonly #sampleSize: number;
  readonly #roundDuration: Millis;
  #activeProbes = 0;

  constructor(ctx: SwimContext) {
    this.#ctx = ctx;
    this.#expectedConfirmations = Math.max(1, ctx.config.timing.suspicionMult - 2);
    this.#sampleSize = 2 * this.#expectedConfirmations + 1;
    this.#roundDuration = ctx.config.timing.probeTimeout / 2;
  }

  /** Returns true if a refused connection to this member counts as evidence of a crash. */
  trustsRefusals(member: MemberRecord): boolean {
    return this.#ctx.config.refusals === true && this.#rejectsTcp.get(member) !== member.address;
  }

  /** Suspects a member after a local probe's ping timed out and two connections were refused. */
  accuse(now: Instant, suspect: MemberRecord, incarnation: number): void {
    const { host, sender } = this.#ctx;
    const { name } = suspect;
    const existing = this.#getCheck(suspect);
    if (existing?.accused === true) {
      this.#reprobe(now, existing);
      return;
    }
    host.log.info({ member: name }, `Suspect ${name} has failed, connection refused`);
    const message = createSuspectMessage(this.#ctx, name, incarnation);
    handleSuspectMessage(this.#ctx, now, message);
    const { suspicion } = suspect;
    if (suspicion === undefined) return;
    const check = existing ?? this.#createCheck(suspect, suspicion);
    if (check === undefined) return;
    check.accused = true;
    // Notify some peers directly, because gossip alone would take a few hundred milliseconds.
    sender.sendToEach(pickEstablishedPeers(this.#ctx, now, this.#sampleSize, name), message);
    this.#reprobe(now, check);
  }

  /** Called for each suspect message received from `from`, after it has been applied or ignored. */
  handleSuspicion(now: Instant, message: SuspectMessage, from: Address): void {
    if (this.#ctx.config.refusals !== true) return;
    const { host, local, members } = this.#ctx;
    const suspect = members.get(message.node);
    if (suspect?.suspicion === undefined || suspect === local) return;
    const { suspicion } = suspect;
    const existing = this.#getCheck(suspect);
    if (existing !== undefined) {
      // This may be the last confirmation that we need. Probe again so that our own evidence is
      // fresh.
      existing.roundsSinceAccusation = 0;
      if (existing.accused && !existing.probing) this.#reprobe(now, existing);
      return;
    }
    if (!this.trustsRefusals(suspect)) return;
    const accuser = members.get(message.from);
    const isFromAccuser = accuser !== undefined && isSameAddress(accuser.address, from);
    if (!isFromAccuser) {
      if (this.#considered.has(suspicion)) return;
      this.#considered.add(suspicion);
      if (host.random.next() * members.activeCount >= this.#sampleSize) return;
    }
    const check = this.#createCheck(suspect, suspicion);
    if (check === undefined) return;
    check.probing = true;
    // Add jitter so that the suspect's host is not probed by all members at once.
    const jitter = (host.random.next() * this.#roundDuration) / 2;
    host.timers.at(now + jitter, (time) => {
      check.probing = false;
      this.#reprobe(time, check);
    });
  }

  /**
   * Called when a member acks a ping after refusing a connection. Another TCP ping tells whether it
   * was restarting or always rejects TCP.
   */
  handleAckAfterRefusal(now: Instant, member: MemberRecord): void {
    if (!this.trustsRefusals(member)) return;
    const existing = this.#getCheck(member);
    if (existing !== undefined) resetCheck(existing);
    const { address } = member;
    this.#pingOverTcp(now, member, (_time, result) => {
      if (result === "refusal" && member.address === address) this.#rejectsTcp.set(member, address);
    });
  }

  /** Called when the member acks a TCP ping. */
  handleTcpAck(member: MemberRecord): void {
    this.#rejectsTcp.delete(member);
  }

  /** Returns the active check for `suspect`. A check for an earlier suspicion is discarded. */
  #getCheck(suspect: MemberRecord): SuspectCheck | undefined {
    const existing = this.#checks.get(suspect.name);
    if (existing === undefined || isActive(existing)) return existing;
    this.#checks.delete(suspect.name);
    return undefined;
  }

  #createCheck(suspect: MemberRecord, suspicion: Suspicion): SuspectCheck | undefined {
    if (this.#checks.size >= maxChecks) {
      for (const [name, check] of this.#checks) {
        if (!isActive(check) || !(check.accused || check.probing)) this.#checks.delete(name);
      }
      if (this.#checks.size >= maxChecks) return undefined;
    }
    const check: SuspectCheck = {
      suspect,
      address: suspect.address,
      suspicion,
      accused: false,
      rounds: 0,
      roundsSinceAccusation: 0,
      probing: false,
    };
    this.#checks.set(suspect.name, check);
    return check;
  }

  /**
   * Runs one round: two UDP pings that carry the suspect message, then a TCP ping once they have
   * had time to be acked. The TCP ping comes last so that a verdict always rests on a fresh
   * refusal.
   */
  #reprobe(now: Instant, check: SuspectCheck): void {
    if (!isActive(check) || check.probing || this.#activeProbes >= maxConcurrentProbes) return;
    const { acks, host, sender } = this.#ctx;
    const { suspect } = check;
    check.probing = true;
    this.#activeProbes += 1;
    let acked = false;
    const seq = acks.register({
      handleAck: () => {
        acked = true;
      },
    });
    const ping = (): void => {
      if (acked || !isActive(check)) return;
      const message = createSuspectMessage(this.#ctx, suspect.name, suspect.incarnation);
      sender.sendToEach([suspect], sender.ping(seq, suspect.name), message);
    };
    const finish = (time: Instant, result: TcpPingResult): void => {
      acks.unregister(seq);
      check.probing = false;
      this.#activeProbes -= 1;
      // A process that restarted after the UDP pings has not seen the accusation that it must refute.
      if (result === "ack") ping();
      this.#finishRound(time, check, acked, result);
    };
    const roundDuration = this.#roundDuration;
    ping();
    host.timers.at(now + roundDuration / 4, ping);
    host.timers.at(now + roundDuration / 2, (time) => {
      if (isActive(check)) this.#pingOverTcp(time, suspect, finish);
      else finish(time, "none");
    });
  }

  /** Sends a TCP ping by name, with a timeout of half a round. */
  #pingOverTcp(
    now: Instant,
    { address, name }: MemberRecord,
    done: (now: Instant, result: TcpPingResult) => void,
  ): void {
    const ping = this.#ctx.sender.ping(0, name);
    this.#ctx.streams.dial(address, ping, now + this.#roundDuration / 2, (time, outcome) => {
      if (outcome.kind === "failure" && outcome.refused === true) {
        this.#ctx.counters.refusalsSeen += 1;
        done(time, "refusal");
      } else done(time, outcome.kind === "ack" ? "ack" : "none");
    });
  }

  #finishRound(now: Instant, check: SuspectCheck, acked: boolean, result: TcpPingResult): void {
    if (!isActive(check)) return;
    const { suspect } = check;
    if (result === "ack") this.#rejectsTcp.delete(suspect);
    if (acked && result === "refusal") this.#rejectsTcp.set(suspect, suspect.address);
    if (acked || result === "ack") {
      resetCheck(check);
      return;
    }
    if (result === "none") {
      // If we have not accused the suspect after an earlier refusal, a timeout is no evidence of a
      // crash, so stop probing.
      if (check.accused) this.#scheduleNextRound(now, check);
      return;
    }
    if (!check.accused) {
      check.accused = true;
      this.#confirm(now, check);
    } else {
      check.rounds += 1;
      const { members } = this.#ctx;
      const accusers = check.suspicion.countAccusersExcept(this.#ctx.local.name);
      const quorum = { expected: this.#expectedConfirmations, available: members.activeCount - 2 };
      if (isCrashConfirmed({ rounds: check.rounds, accusers }, quorum)) {
        this.#declareDead(now, suspect);
        return;
      }
    }
    this.#scheduleNextRound(now, check);
  }

  #scheduleNextRound(now: Instant, check: SuspectCheck): void {
    check.roundsSinceAccusation += 1;
    if (check.roundsSinceAccusation >= maxRounds) return;
    this.#ctx.host.timers.at(now + this.#roundDuration / 2, (time) => this.#reprobe(time, check));
  }

  /**
   * Confirms the suspicion and notifies the other accusers directly, because they may be waiting
   * for this confirmation.
   */
  #confirm(now: Instant, { suspect, suspicion }: SuspectCheck): void {
    const { host, local, members, sender } = this.#ctx;
    const { incarnation, name } = suspect;
    host.log.debug({ member: name }, "suspect refuses connections");
    const message = createSuspectMessage(this.#ctx, name, incarnation);
    handleSuspectMessage(this.#ctx, now, message);
    const accusers = [...suspicion.accusers]
      .flatMap((accuser) => members.get(accuser) ?? [])
      .filter((member) => member !== local && member !== suspect);
    sender.sendToEach(
      new Set([...accusers, ...pickRandomAlivePeers(this.#ctx, this.#expectedConfirmations, name)]),
      message,
    );
  }

  /**
   * Declares the suspect dead and notifies some members directly. A normal timeout fires on many
   * nodes at about the same time, but this verdict comes from only one. In a cluster of fewer than
   * ten, the retransmit limit is so low that gossip alone could miss a member.
   */
  #declareDead(now: Instant, suspect: MemberRecord): void {
    const ctx = this.#ctx;
    ctx.counters.suspicionsShortened += 1;
    declareDead(ctx, now, suspect, "refused");
    ctx.sender.sendToEach(
      pickEstablishedPeers(ctx, now, maxDirectNotifications, suspect.name),
      createCrashMessage(ctx, suspect),
    );
  }
}

/**
 * Returns false once the suspicion has ended for any reason or the member has changed its address.
 */
function isActive({ address, suspect, suspicion }: SuspectCheck): boolean {
  return suspect.suspicion === suspicion && suspect.address === address;
}

/** Discards the evidence collected so far, because the suspect has responded. */
function resetCheck(check: SuspectCheck): void {
  check.accused = false;
  check.rounds = 0;
}
