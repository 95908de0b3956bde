import { byName } from "../../base/compare-texts.js";
import type { Member } from "../../base/member.js";
import type { Instant } from "../../base/units.js";
import type { MemberEvent, QueryEvent, SerfEvent, UserEvent } from "../../serf/events.js";
import { isLoss } from "../journal/run-record.js";

export const queueLimits = {
  /** User events and queries that wait; Serf's own queues come to about 3,100. */
  messages: 4_096,
  /** Payload bytes of these together. */
  payloadBytes: 8 * 1024 * 1024,
  /** Members of which something is to be told. */
  members: 65_536,
};

export type QueueCounts = Readonly<Pick<HandlerQueue, "dropped" | "expired" | "merged">>;

/** One thing to tell of one member. */
interface QueuedChange {
  readonly kind: MemberEvent["kind"];
  readonly member: Member;
  /** For updates: the member as the handler knows it. */
  readonly before?: Member | undefined;
}

type Message = UserEvent | QueryEvent;

interface Waiting<T> {
  readonly place: number;
  readonly item: T;
}

/**
 * What waits for a handler that is busy.
 *
 * Member events do not pile up, they are merged: of each member only what takes a handler from what
 * it was told to how the member is now is kept ({@link mergeChange}), with the newest data, and at
 * the place of the first. Changes of one kind are then told together. User events and queries keep
 * their order; beyond the limits the oldest is dropped and counted.
 *
 * A change of members waits for one message at most: behind a flood of user events a balancer would
 * go on with members that are long gone. Nor does flapping hold up messages: one follows each change.
 */
export class HandlerQueue {
  /** Member changes that a newer one replaced or made pointless. Nothing is lost by these. */
  merged = 0;
  /** User events, queries and members that found no room. */
  dropped = 0;
  /** Queries whose time was over before their turn came. */
  expired = 0;
  readonly #limits: typeof queueLimits;
  /** By member name, in the order of their places. At most {@link queueLimits.members}. */
  readonly #changes = new Map<string, Waiting<readonly QueuedChange[]>>();
  /** At most {@link queueLimits.messages}. */
  readonly #messages: Waiting<Message>[] = [];
  #payloadBytes = 0;
  #nextPlace = 0;
  /** True if members have already waited for a message. */
  #yielded = false;

  constructor(limits = queueLimits) {
    this.#limits = limits;
  }

  /** Members and messages that wait. */
  get length(): number {
    return this.#changes.size + this.#messages.length;
  }

  /** `wanted`: a script behind this queue is to be run for the event. */
  push(event: SerfEvent, wanted: boolean): void {
    if (event.kind !== "user" && event.kind !== "query") this.#pushChanges(event, wanted);
    else if (wanted) this.#pushMessage(event);
  }

  /** Removes and returns what comes next; undefined if nothing waits. */
  take(now: Instant): SerfEvent | undefined {
    for (;;) {
      const [message] = this.#messages;
      const [change] = this.#changes.values();
      const inOrder = message === undefined || (change?.place ?? 0) < message.place;
      if (change !== undefined && (inOrder || this.#yielded)) {
        this.#yielded = false;
        return this.#takeChanges(change.item);
      }
      if (message === undefined) return undefined;
      this.#yielded = change !== undefined;
      this.#dropFirstMessage();
      const { item } = message;
      if (item.kind === "user" || now < item.deadline) return item;
      this.expired += 1;
    }
  }

  /**
   * `event`, which a script is to be told again, without the members for which something waits that makes it
   * pointless; undefined if no member is left. Call it once for each repetition.
   */
  remainder(event: SerfEvent): SerfEvent | undefined {
    if (event.kind === "user" || event.kind === "query") return event;
    const members = event.members.filter(
      (member) => !this.#makesPointless(queuedChange(event, member)),
    );
    return members.length === 0 ? undefined : { ...event, members };
  }

  /**
   * True if something waits that makes `failed` pointless. That is then told of the member as the handler knows
   * it, which is as it was before `failed`.
   */
  #makesPointless(failed: QueuedChange): boolean {
    const waiting = this.#changes.get(failed.member.name);
    const next = waiting?.item.find((later) => supersedes(later, failed));
    if (waiting === undefined || next === undefined) return false;
    const item = waiting.item.map((later) => (later === next ? toldAfter(failed, later) : later));
    this.#changes.set(failed.member.name, { place: waiting.place, item });
    return true;
  }

  /** Drops all that waits and returns how much that was. */
  clear(): number {
    const cleared = this.length;
    this.#changes.clear();
    this.#messages.length = 0;
    this.#payloadBytes = 0;
    return cleared;
  }

  #pushMessage(event: Message): void {
    this.#messages.push({ place: this.#nextPlace++, item: event });
    this.#payloadBytes += event.payload.length;
    while (
      this.#messages.length > this.#limits.messages ||
      this.#payloadBytes > this.#limits.payloadBytes
    ) {
      this.#dropFirstMessage();
      this.dropped += 1;
    }
  }

  #dropFirstMessage(): void {
    this.#payloadBytes -= this.#messages.shift()?.item.payload.length ?? 0;
  }

  #pushChanges(event: MemberEvent, wanted: boolean): void {
    for (const member of event.members) {
      const { place = this.#nextPlace++, item = [] } = this.#changes.get(member.name) ?? {};
      const next = mergeChange(item, queuedChange(event, member), wanted);
      this.merged += item.length + (wanted ? 1 : 0) - next.length;
      if (next.length > 0) this.#changes.set(member.name, { place, item: next });
    }
    for (const name of this.#changes.keys()) {
      if (this.#changes.size <= this.#limits.members) break;
      this.#changes.delete(name);
      this.dropped += 1;
    }
  }

  /** One event of the kind that is due for the first member, for all members for which it is. */
  #takeChanges(first: readonly QueuedChange[]): MemberEvent {
    const kind = (first[0] as QueuedChange).kind;
    const members: Member[] = [];
    const before = new Map<string, Member>();
    for (const [name, { place, item }] of this.#changes) {
      const [due, ...later] = item;
      if (due?.kind !== kind) continue;
      members.push(due.member);
      if (due.before !== undefined) before.set(name, due.before);
      if (later.length === 0) this.#changes.delete(name);
      else this.#changes.set(name, { place, item: later });
    }
    members.sort(byName);
    return before.size === 0 ? { kind, members } : { kind, members, before };
  }
}

function queuedChange({ before, kind }: MemberEvent, member: Member): QueuedChange {
  return { kind, member, before: before?.get(member.name) };
}

/** True if a handler that will be told `later` of a member need not be told `earlier`; see {@link mergeChange}. */
function supersedes(later: QueuedChange, earlier: QueuedChange): boolean {
  if (earlier.kind === "member-update") return true;
  if (earlier.kind === "member-join") return later.kind !== "member-update";
  return later.kind === earlier.kind;
}

/** `later` as it is told to a handler that was never told `earlier`. */
function toldAfter(earlier: QueuedChange, later: QueuedChange): QueuedChange {
  const known = isLoss(earlier.kind) ? earlier.member : earlier.before;
  if (known === undefined || later.kind === "member-join") return later;
  return isLoss(later.kind) ? { ...later, member: known } : { ...later, before: known };
}

/**
 * What is left to tell of a member for which `waiting` was still to be told when `next` happened.
 *
 * A handler that is told the result in order ends with the same list as one that is told everything. It is
 * never told of two joins without a leave, failure or reap between. Each kind stays at most once:
 *
 * - A leave, failure or reap makes a waiting join or update pointless, and replaces an older one of its own
 *   kind. It has the address and tags that the handler knows, not those of a change that was never told.
 *   The other two stay, because a handler may listen to one of them alone. A handler that never knew the
 *   member is thus told that it left or failed: that is what Serf's own coalescing does, and harmless.
 * - A join replaces a waiting join or update. A waiting leave, failure or reap stays before it, so
 *   that a member that came back, perhaps elsewhere, is first taken out where it was.
 * - An update goes into a waiting join; else it replaces a waiting update.
 *
 * An event that the handler does not listen to (`wanted` is false) still lends its newer data to a
 * waiting join.
 */
function mergeChange(
  waiting: readonly QueuedChange[],
  next: QueuedChange,
  wanted: boolean,
): readonly QueuedChange[] {
  const last = waiting.at(-1);
  if (next.kind === "member-update" && last?.kind === "member-join") {
    return [...waiting.slice(0, -1), { kind: "member-join", member: next.member }];
  }
  if (!wanted) return waiting;
  const losses = waiting.filter(({ kind }) => isLoss(kind));
  const replaced = waiting.find(
    (earlier) => supersedes(next, earlier) && earlier.kind !== "member-join",
  );
  const told = replaced === undefined ? next : toldAfter(replaced, next);
  return [...losses.filter((loss) => loss !== replaced), told];
}
