import { type Address, formatAddress, formatIp, sameAddress, sameBytes } from "../base/address.js";
import { assert } from "../base/errors.js";
import type { Bytes, Instant } from "../base/units.js";
import { maxMetaBytes } from "../wire/limits.js";
import { noBytes } from "../wire/plain-bytes.js";
import type { Alive, PushedMember } from "../wire/swim-messages.js";
import type { SwimBaseContext } from "./base-context.js";
import type { ClaimSource } from "./host.js";
import type { KnownMember, SwimMember } from "./member.js";
import type { Sender } from "./sender.js";

type LocalMemberNeeds = SwimBaseContext & { readonly sender: Sender };

/** A place where a member still holds us. */
export type FormerPlace = Pick<SwimMember, "address" | "meta" | "versions">;

/** Members that are told something straight, in one go; the others hear of it by gossip. */
const maxTold = 256;

const highestIncarnation = 0xffff_ffff;

/** What we claim about ourselves; only we may raise our incarnation. */
export class LocalMember {
  /** True once we began to leave; there is no way back. */
  leaving = false;
  /**
   * True once a member held our name elsewhere. From then on each refutation leaves one incarnation
   * out, so that there is one between ours and theirs ({@link release}).
   */
  #contested = false;
  /** Until then no push/pull tells of us: none begins by itself, and our answers leave us out. */
  hiddenUntil: Instant = Number.NEGATIVE_INFINITY;

  readonly #ctx: LocalMemberNeeds;

  constructor(ctx: LocalMemberNeeds) {
    this.#ctx = ctx;
  }

  /**
   * Enters ourselves into the table, with incarnation 1, and tells the group; unless the table was filled
   * from the beginning: then we are known to all.
   */
  introduce(now: Instant, meta: Bytes): void {
    const { delegate, local, members } = this.#ctx;
    if (members.get(local.name) === local) return;
    members.add(local);
    members.setState(local, "alive", now);
    this.#spreadAnew(meta);
    delegate.membership.handleJoin(now, local);
  }

  /**
   * Takes over the form in which the group that we come to knows our IPv4 address, from a life of ours before
   * this one: Serf's agents treat the other form as another member.
   */
  heedForm({ incarnation, ip, node, port }: Omit<Alive, "kind">, source: ClaimSource): void {
    const { local } = this.#ctx;
    if (node !== local.name || sameBytes(local.address.ip, ip)) return;
    const isNews = source === "join" || incarnation >= local.incarnation;
    if (isNews && sameAddress(local.address, { ip, port })) local.address = { ip, port };
  }

  /** Others reach us at `address` from now on; the place where they still hold us is a rival to our name. */
  move(now: Instant, address: Address): void {
    const { delegate, host, local, neighbours } = this.#ctx;
    if (this.leaving || sameAddress(local.address, address)) return;
    const before = this.#claim();
    local.address = address;
    neighbours.move();
    this.#spreadAnew(local.meta);
    const [from, to] = [formatAddress(before), formatAddress(address)];
    host.observe?.({ kind: "moved", node: local.name, from, to, incarnation: local.incarnation });
    delegate.membership.handleUpdate(now, local);
    this.meetRival(now, { ...before, state: "alive" }, "exchange");
  }

  /** Tells the layer above that a member holds our name elsewhere. */
  meetRival(now: Instant, held: PushedMember, source: ClaimSource): void {
    const { delegate } = this.#ctx;
    const { incarnation, ip, meta = noBytes, port, state, versions } = held;
    const address = { ip, port };
    this.#contested = true;
    delegate.handleRival(now, { address, incarnation, meta, versions, state, source });
  }

  /** Tells the group our data under a new incarnation; `finished` as in {@link Sender.spread}. */
  update(now: Instant, meta: Bytes, finished: () => void): void {
    const { delegate, local } = this.#ctx;
    const changed = !sameBytes(local.meta, meta);
    this.#spreadAnew(meta, finished);
    if (changed) delegate.membership.handleUpdate(now, local);
  }

  /**
   * Overrides an accusation, and counts it against our own health: others had reason to make it.
   *
   * It waits under our address, not our name, as memberlist has it, so that it does not replace what
   * waits there.
   */
  refute(accused: number): void {
    const { awareness, counters, local, sender } = this.#ctx;
    counters.refutations += 1;
    awareness.apply(1);
    local.incarnation = refutingIncarnation(local.incarnation, accused + (this.#contested ? 1 : 0));
    sender.spread(this.#claim(), formatIp(local.address.ip));
  }

  /** Claims our name anew, at least two above what others hold: one stays free for {@link release}. */
  reassert(held: number): void {
    const { local, sender } = this.#ctx;
    if (this.leaving) return;
    local.incarnation = refutingIncarnation(local.incarnation, held + 1);
    sender.spread(this.#claim(), local.name);
  }

  /** Sends our claim straight to all members, or to {@link maxTold} of them. */
  announce(): void {
    const { local, members, sender } = this.#ctx;
    if (this.leaving) return;
    const told = members.pick(maxTold, (one) => one !== local && one.state !== "left");
    sender.tell(told, this.#claim());
  }

  announceTo(names: Iterable<string>): void {
    this.#ctx.sender.tell(this.othersNamed(names), this.#claim());
  }

  /**
   * Lets `name` believe that we have left `place`, which is the one thing that makes memberlist free a
   * name at once. A member that failed is not told to have left; so it is said to be
   * back before. The incarnation is one below ours: a member that knows where we are is above that.
   */
  release(name: string, place: FormerPlace): void {
    const { local, sender } = this.#ctx;
    const incarnation = local.incarnation - 1;
    const { address, meta, versions } = place;
    const { ip, port } = address;
    const back = { ...this.#claim(), incarnation, ip, port, meta, versions };
    const left = { kind: "dead", node: local.name, incarnation, from: local.name } as const;
    sender.tell(this.othersNamed([name]), back, left);
  }

  /** Members other than us, at most {@link maxTold}; none once we leave. */
  *othersNamed(names: Iterable<string>): Iterable<KnownMember> {
    const { local, members } = this.#ctx;
    if (this.leaving) return;
    let told = 0;
    for (const name of names) {
      const member = members.get(name);
      if (member === undefined || member === local) continue;
      if (sameAddress(member.address, local.address)) continue;
      if (told >= maxTold) return;
      told += 1;
      yield member;
    }
  }

  /** What we say of ourselves now. */
  #claim(): Alive {
    const { address, incarnation, meta, name, versions } = this.#ctx.local;
    const { ip, port } = address;
    return { kind: "alive", node: name, incarnation, ip, port, meta, versions };
  }

  #spreadAnew(meta: Bytes, finished?: () => void): void {
    const { local, sender } = this.#ctx;
    assert(meta.length <= maxMetaBytes, "the layer above keeps the meta within its limit");
    local.incarnation = refutingIncarnation(local.incarnation, 0);
    local.meta = meta;
    sender.spread(this.#claim(), local.name, finished);
  }
}

/**
 * The incarnation that overrides an accusation at `accused`. It is a u32: an accusation at the highest
 * one (only forged ones get there) cannot be refuted.
 */
export function refutingIncarnation(own: number, accused: number): number {
  return Math.min(Math.max(own, accused) + 1, highestIncarnation);
}
