import type { Delegate } from "../swim/delegate.js";
import type { Swim } from "../swim/swim.js";
import { Announcements } from "./announcements.js";
import { Broadcasts } from "./broadcasts.js";
import { UserCoalescer } from "./coalescer.js";
import { ConflictLook } from "./conflict-look.js";
import { CoordinateClient } from "./coordinate-client.js";
import { KeyAnswers } from "./key-answers.js";
import { Keys } from "./keys.js";
import { LamportClock, successor } from "./lamport.js";
import { MemberEvents } from "./member-events.js";
import { Membership } from "./membership.js";
import { UserState } from "./merge.js";
import { NameContest } from "./name-contest.js";
import { NamePoll } from "./name-poll.js";
import type { SerfParts } from "./parts.js";
import { Queries } from "./queries.js";
import { QueryFilters } from "./query-filter.js";
import { QueryInbox } from "./query-inbox.js";
import { QueryReplies } from "./query-replies.js";
import { Reclaim } from "./reclaim.js";
import { Release } from "./release.js";
import { SnapshotRecorder } from "./snapshot-recorder.js";
import type { Clocks, Surroundings } from "./surroundings.js";
import { SwimDelegate } from "./swim-delegate.js";
import { UserEvents } from "./user-events.js";

/**
 * All parts of one Serf machine. Each is given this object, and its own type says which of them it may use. It
 * takes them when it handles an input: while it is made, the parts that are made after it are not there.
 */
export interface Assembly extends SerfParts {
  /** What SWIM asks and tells, shared out among the parts. */
  readonly delegate: Delegate;
  readonly announcements: Announcements;
  readonly userState: UserState;
  readonly userEvents: UserEvents;
  readonly queries: Queries;
  readonly inbox: QueryInbox;
  readonly replies: QueryReplies;
  readonly keys: Keys;
  readonly keyAnswers: KeyAnswers;
  readonly conflictLook: ConflictLook;
  readonly namePoll: NamePoll;
  readonly nameContest: NameContest;
  readonly release: Release;
  readonly reclaim: Reclaim;
}

/** `createSwim` makes what the parts stand on. */
export function assemble(
  surroundings: Surroundings,
  createSwim: (delegate: Delegate) => Swim,
): Assembly {
  const { config, emit, log, random, tags, timers } = surroundings;
  const { name, snapshot, stores } = config;
  const clocks: Clocks = {
    member: new LamportClock(),
    event: new LamportClock(),
    query: new LamportClock(),
  };
  // With the spread first, V8 gives each member's object a shape of its own, which slows the simulator by a fifth.
  const parts = { clocks, ...surroundings } as {
    -readonly [Part in keyof Assembly]: Assembly[Part];
  };
  parts.recorder = snapshot && new SnapshotRecorder(snapshot, parts);
  parts.coordinates = new CoordinateClient(name, random);
  parts.memberEvents = new MemberEvents(parts);
  parts.membership = new Membership(parts);
  parts.broadcasts = new Broadcasts(parts);
  parts.announcements = new Announcements(parts);
  const { userCoalescePeriod: coalesce, userQuiescentPeriod: quiescent } = config;
  parts.userCoalescer = new UserCoalescer(timers, { coalesce, quiescent }, emit);
  parts.userEvents = new UserEvents(parts);
  parts.userState = new UserState(parts);
  parts.queries = new Queries(parts);
  parts.inbox = new QueryInbox(parts);
  parts.queryFilters = new QueryFilters(name, tags, log);
  parts.replies = new QueryReplies(parts);
  parts.keys = new Keys(parts);
  parts.keyAnswers = new KeyAnswers(parts);
  parts.conflictLook = new ConflictLook(parts);
  parts.namePoll = new NamePoll(parts);
  parts.nameContest = new NameContest(parts);
  parts.release = new Release(parts);
  parts.reclaim = new Reclaim(parts);
  parts.delegate = new SwimDelegate(parts);
  parts.swim = createSwim(parts.delegate);
  if (snapshot !== undefined) {
    clocks.member.witness(snapshot.clock);
    clocks.event.witness(snapshot.eventClock);
    clocks.query.witness(snapshot.queryClock);
    parts.userEvents.ignoreBefore(successor(snapshot.eventClock));
    parts.inbox.ignoreBefore(successor(snapshot.queryClock));
  }
  if (stores !== undefined) clocks.member.witness(stores.time);
  return parts;
}
