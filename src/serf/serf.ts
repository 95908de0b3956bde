import type { Address } from "../base/address.js";
import { byName } from "../base/compare-texts.js";
import { assert } from "../base/errors.js";
import type { KeyOperation, KeyReport } from "../base/key-report.js";
import type { Member } from "../base/member.js";
import { repeat, type TimerQueue } from "../base/timers.js";
import type { Bytes, Instant, Millis } from "../base/units.js";
import type { SwimCounters } from "../swim/counters.js";
import type { StreamId } from "../swim/host.js";
import type { JoinResult } from "../swim/join.js";
import type { SwimMember } from "../swim/member.js";
import type { OpenSuspicion, Swim } from "../swim/swim.js";
import type { RemoteState } from "../wire/swim-messages.js";
import { announceLeave, joinGroups, leaveGroup } from "./announcements.js";
import type { OwnState, SerfHost, SerfState } from "./base-context.js";
import type { SerfConfig } from "./config.js";
import { createSerfContext, type SerfContext } from "./context.js";
import type { Coordinate, CoordinateCounters } from "./coordinate.js";
import type { SerfCounters } from "./counters.js";
import type { SerfOutput } from "./events.js";
import { refuseInternal } from "./internal-queries.js";
import { Keys } from "./keys.js";
import type { QueryListener, QueryQuestion, RunningQuery } from "./queries.js";
import { startReaper } from "./reaper.js";
import { startRejoin } from "./rejoin.js";
import { type SeedPlan, Seeds } from "./seeds.js";
import { type Holdings, holdingsOf, type SerfStats, statsOf } from "./stats.js";
import { SwimDelegate } from "./swim-delegate.js";
import { encodeOwnTags } from "./tags.js";
import { checkUserEventLimit } from "./user-events.js";

/** Learns what went wrong, if anything. */
type CommandDone = (error: string | undefined) => void;

export interface Health {
  /** There should be others, and we hear none of them. */
  readonly isolated: boolean;
  /** Lifeguard's local health: 0 is well; above, we are slow ourselves. */
  readonly awareness: number;
}

/**
 * The whole of a member, without I/O: bytes, commands and time go in, outputs come out.
 *
 * A driver feeds one input, carries out what {@link drain} gives, and arms one timer for
 * {@link deadline}. Nothing that a peer sends makes a call throw; what an operator asks for and cannot
 * have throws {@link OperatorError}.
 */
export class Serf {
  readonly counters: SerfCounters;

  readonly #ctx: SerfContext;
  readonly #keys: Keys;
  /** Of {@link #ctx}, for what is called with each packet: a simulation has thousands of members. */
  readonly #timers: TimerQueue;
  readonly #swim: Swim;
  readonly #own: OwnState;

  /** Throws {@link OperatorError} if the tags are too long or a limit is more than there can be. */
  constructor(config: SerfConfig, host: SerfHost) {
    checkUserEventLimit(config.userEventSizeLimit);
    encodeOwnTags(config.tags, config.delegateVersion);
    const ctx = createSerfContext(config, host, (all) => new SwimDelegate(all));
    this.counters = ctx.counters;
    this.#ctx = ctx;
    this.#keys = new Keys(ctx);
    this.#timers = ctx.timers;
    this.#swim = ctx.swim;
    this.#own = ctx.own;
  }

  /** Begins to be a member; alone at first. */
  start(now: Instant): void {
    const { broadcasts, config, meter, recorder, swim, timers } = this.#at(now);
    swim.start(now);
    startReaper(this.#ctx, now);
    recorder?.start(timers, now);
    startRejoin(this.#ctx, now);
    repeat(timers, now, config.queueCheckInterval, () => {
      broadcasts.checkDepth();
      meter.sample("memberlist.queue.broadcasts", swim.queuedClaims);
    });
  }

  receivePacket(now: Instant, from: Address, datagram: Bytes): void {
    this.#own.now = now;
    this.#swim.receivePacket(now, from, datagram);
  }

  /** A peer connected; undefined if it is refused and to be closed at once. */
  acceptStream(now: Instant, from: Address): StreamId | undefined {
    return this.#at(now).swim.streams.accept(now, from);
  }

  receiveStream(now: Instant, stream: StreamId, chunk: Bytes): void {
    this.#at(now).swim.receiveStream(now, stream, chunk);
  }

  /** A connection that we asked for stands. */
  streamStands(stream: StreamId): void {
    this.#swim.streams.stands(stream);
  }

  /** A stream is over: `reason` is undefined if the other side just closed it. */
  streamClosed(now: Instant, stream: StreamId, reason: string | undefined, refused = false): void {
    this.#at(now).swim.streams.closed(now, stream, reason, refused);
  }

  /** Runs what is due; to be called at {@link deadline}. */
  handleTimeout(now: Instant): void {
    this.#own.now = now;
    this.#timers.runDue(now);
  }

  /** When {@link handleTimeout} has something to do next. */
  deadline(): Instant | undefined {
    return this.#timers.deadline();
  }

  /** What is to be done now, in order; each output is given once. */
  drain(): SerfOutput[] {
    const outputs = this.#own.outbox;
    this.#own.outbox = [];
    return outputs;
  }

  /**
   * Joins the groups of `targets`. User events from before are delivered only if `replay` is true.
   * Throws {@link OperatorError} after a leave.
   */
  join(
    now: Instant,
    targets: readonly Address[],
    replay: boolean,
    done: (result: JoinResult) => void,
  ): void {
    joinGroups(this.#ctx, now, targets, replay, done);
  }

  /** Joins seeds, and keeps us together with them; to be called once. */
  joinSeeds(now: Instant, plan: SeedPlan): void {
    const seeds = new Seeds(plan, this.#at(now));
    this.#own.seeds = seeds;
    seeds.start(now);
  }

  /** Others reach us at `address` from now on: tells all, also members that let no name move (see `Reclaim`). */
  move(now: Instant, address: Address): void {
    this.#at(now).swim.self.move(now, address);
  }

  /** Leaves the group; afterwards every member has been told. Throws if it leaves already. */
  leave(now: Instant, done: () => void): void {
    leaveGroup(this.#at(now), now, done);
  }

  /**
   * Declares that `node` has left: a failed member counts as left, with `prune` it is forgotten. An
   * unknown name is no error.
   */
  forceLeave(now: Instant, node: string, prune: boolean, done: CommandDone): void {
    announceLeave(this.#at(now), now, { node, prune }, (_then, inTime) =>
      done(inTime ? undefined : "timed out broadcasting node removal"),
    );
  }

  /** Replaces our tags. Throws {@link OperatorError} if they are too long. */
  setTags(now: Instant, tags: ReadonlyMap<string, string>, done: CommandDone): void {
    const { config, own, swim, timers } = this.#at(now);
    encodeOwnTags(tags, config.delegateVersion);
    own.tags = new Map(tags);
    swim.updateMeta(now, config.broadcastTimeout, (inTime) => {
      const error = inTime ? undefined : "timeout waiting for update broadcast";
      timers.at(own.now, () => done(error));
    });
  }

  /** Says something to all members, us included. Throws {@link OperatorError} if it is too long. */
  userEvent(now: Instant, name: string, payload: Bytes, coalesce: boolean): void {
    this.#at(now).userEvents.originate(now, name, payload, coalesce);
  }

  /**
   * Asks all members, us included; nothing reaches `listener` during the call. Throws
   * {@link OperatorError} if the question is too long or bears a name of Serf's own.
   */
  query(now: Instant, question: QueryQuestion, listener: QueryListener): RunningQuery {
    refuseInternal(question);
    return this.#at(now).queries.start(now, question, listener);
  }

  /**
   * Has all members install, use or remove `key`, or say which they have. `done` comes when all have
   * answered, or at the deadline. Throws {@link OperatorError} if too many operations wait already.
   */
  keys(
    now: Instant,
    operation: KeyOperation,
    key: Bytes | undefined,
    done: (report: KeyReport) => void,
  ): void {
    this.#own.now = now;
    this.#keys.ask(now, { operation, key, done });
  }

  /** Answers a delivered query. Throws {@link OperatorError} if it is over, answered, or too long. */
  respond(now: Instant, id: number, payload: Bytes): void {
    this.#at(now).inbox.respond(now, id, payload);
  }

  get state(): SerfState {
    return this.#own.state;
  }

  /** Ourselves, from the start on. */
  get local(): Member {
    const member = this.#ctx.membership.get(this.#ctx.config.name);
    assert(member !== undefined, "a member knows itself once it was started");
    return member;
  }

  /** A member that is remembered; undefined if there is none of that name. */
  member(name: string): Member | undefined {
    return this.#ctx.membership.get(name);
  }

  /** How many members are remembered. */
  get memberCount(): number {
    return this.#ctx.membership.size;
  }

  /** All members that are remembered, sorted by name. */
  members(): Member[] {
    const members = Array.from(this.#ctx.membership.records(), ({ member }) => member);
    return members.sort(byName);
  }

  /** True while a member suspects `node` of having failed and that is not refuted. */
  suspects(node: string): boolean {
    return this.#swim.suspects(node);
  }

  /** All members of which {@link suspects} is true; to be read before the next input. */
  suspicions(): Iterable<OpenSuspicion> {
    return this.#swim.suspicions();
  }

  /** What we have to think of ourselves before we believe what we think of others. */
  health(now: Instant): Health {
    return { isolated: this.#swim.isIsolated(now), awareness: this.#swim.health };
  }

  /** The coordinate that `node` last had; undefined if it was never heard. */
  coordinate(node: string): Coordinate | undefined {
    return this.#ctx.coordinates.known(node);
  }

  /** The estimated round-trip time between two members; undefined unless both are known. */
  rtt(one: string, other: string): Millis | undefined {
    return this.#ctx.coordinates.rtt(one, other);
  }

  /** What became of the coordinates that others sent. */
  get coordinateCounters(): CoordinateCounters {
    return this.#ctx.coordinates.counters;
  }

  /** What SWIM counted. */
  get swimCounters(): SwimCounters {
    return this.#swim.counters;
  }

  /** All members as SWIM holds them, in no particular order; to be read before the next input. */
  swimMembers(): Iterable<SwimMember> {
    return this.#swim.members.all();
  }

  /** Claims that wait to be gossiped. */
  get queuedClaims(): number {
    return this.#swim.queuedClaims;
  }

  /** How many members are in each state of SWIM. */
  instances(): Readonly<Record<RemoteState, number>> {
    return this.#swim.instances();
  }

  holdings(): Holdings {
    return holdingsOf(this.#ctx);
  }

  stats(): SerfStats {
    return statsOf(this.#ctx);
  }

  /** Begins to handle an input. */
  #at(now: Instant): SerfContext {
    this.#own.now = now;
    return this.#ctx;
  }
}
