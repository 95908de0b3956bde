import {
  type Address,
  bytesEqual,
  formatAddress,
  formatIp,
  isSameAddress,
} from "../base/cluster/address.ts";
import { assert } from "../base/errors.ts";
import type { Bytes, Instant } from "../base/units.ts";
import { emptyBytes } from "../wire/bytes.ts";
import { compoundPartOverheadBytes } from "../wire/compound.ts";
import { maxMetaBytes } from "../wire/limits.ts";
import { encodePacketMessage } from "../wire/packet.ts";
import type { AliveMessage, PushNodeState } from "../wire/swim-messages.ts";
import type { SwimBaseContext } from "./base-context.ts";
import type { MembershipUpdateSource } from "./host.ts";
import type { ReadonlyMemberRecord, SwimMember } from "./members/member.ts";
import { getMaxUserBroadcastBytes } from "./transport/packet-budget.ts";
import type { PacketSender } from "./transport/packet-sender.ts";

type LocalMemberDeps = SwimBaseContext & { readonly sender: PacketSender };

/** A previous address of the local node that some member still has on record. */
export type PreviousAddress = Pick<SwimMember, "address" | "meta" | "versions">;

/**
 * Maximum number of members that are sent a message directly in one batch. The rest receive it by
 * gossip.
 */
const maxDirectRecipients = 256;

const maxIncarnation = 0xffff_ffff;

/** Broadcasts the local node's own state. Only the local node may increment its incarnation. */
export class LocalStateBroadcaster {
  /** Whether the node has started to leave. This is irreversible. */
  leaving = false;
  /**
   * Whether any member has had our name on record at another address. Once set, each refutation
   * increments the incarnation by two, so that {@link releaseAddress} can use the skipped value.
   */
  #hadNameConflict = false;
  /**
   * Until this time the local node is hidden from push/pull: it starts no periodic ones and omits
   * itself from its responses.
   */
  hiddenUntil: Instant = Number.NEGATIVE_INFINITY;

  readonly #ctx: LocalMemberDeps;

  constructor(ctx: LocalMemberDeps) {
    this.#ctx = ctx;
  }

  /**
   * Adds the local node to the member table at incarnation 1 and broadcasts it. Does nothing if the
   * table was prepopulated, because all members then know the node already.
   */
  setAlive(now: Instant, meta: Bytes): void {
    const { delegate, local, members } = this.#ctx;
    if (members.get(local.name) === local) return;
    members.add(local);
    members.setState(local, "alive", now);
    this.#broadcastAlive(meta);
    delegate.membership.handleJoin(now, local);
  }

  /**
   * Adopts the 4- or 16-byte encoding under which the cluster knows our IPv4 address from before a
   * restart. Serf agents would treat the other encoding as a different address.
   */
  adoptIpEncoding(
    { incarnation, ip, node, port }: Omit<AliveMessage, "kind">,
    source: MembershipUpdateSource,
  ): void {
    const { local } = this.#ctx;
    if (node !== local.name || bytesEqual(local.address.ip, ip)) return;
    const isCurrent = source === "join" || incarnation >= local.incarnation;
    if (isCurrent && isSameAddress(local.address, { ip, port })) local.address = { ip, port };
  }

  /**
   * Changes the advertised address. The old address, which any other members still have on record, is
   * handled as a name conflict.
   */
  move(now: Instant, address: Address): void {
    const { delegate, host, local, members, neighbours } = this.#ctx;
    if (this.leaving || isSameAddress(local.address, address)) return;
    const before = this.#aliveMessage();
    local.address = address;
    neighbours.invalidate();
    this.#broadcastAlive(local.meta);
    const [from, to] = [formatAddress(before), formatAddress(address)];
    host.observe?.({ kind: "moved", node: local.name, from, to, incarnation: local.incarnation });
    delegate.membership.handleUpdate(now, local);
    if (members.totalCount > 1)
      this.reportNameConflict(now, { ...before, state: "alive" }, "exchange");
  }

  /** Notifies the delegate that a peer lists this node's name with a different address. */
  reportNameConflict(now: Instant, record: PushNodeState, source: MembershipUpdateSource): void {
    const { delegate } = this.#ctx;
    const { incarnation, ip, meta = emptyBytes, port, state, versions } = record;
    const address = { ip, port };
    this.#hadNameConflict = true;
    delegate.handleLocalNameConflict(now, { address, incarnation, meta, versions, state, source });
  }

  /**
   * Broadcasts `meta` with a new incarnation. `onFinished` is passed to {@link
   * PacketSender.broadcast}.
   */
  update(now: Instant, meta: Bytes, onFinished: () => void): void {
    const { delegate, local } = this.#ctx;
    const changed = !bytesEqual(local.meta, meta);
    this.#broadcastAlive(meta, onFinished);
    if (changed) delegate.membership.handleUpdate(now, local);
  }

  /**
   * Refutes an accusation and raises our awareness score, because being accused suggests that we
   * are slow to respond.
   *
   * As in memberlist, the broadcast is keyed by our address instead of our name, so that it does
   * not invalidate a broadcast queued under the name.
   */
  refute(accusedIncarnation: number): void {
    const { awareness, counters, local, sender } = this.#ctx;
    counters.refutations += 1;
    awareness.apply(1);
    local.incarnation = getRefutationIncarnation(
      local.incarnation,
      accusedIncarnation + (this.#hadNameConflict ? 1 : 0),
    );
    sender.broadcast(this.#aliveMessage(), formatIp(local.address.ip));
  }

  /**
   * Broadcasts an alive message at least two incarnations above `remoteIncarnation`, so that {@link
   * releaseAddress} can use the value in between.
   */
  reassert(remoteIncarnation: number): void {
    const { local, sender } = this.#ctx;
    if (this.leaving) return;
    local.incarnation = getRefutationIncarnation(local.incarnation, remoteIncarnation + 1);
    sender.broadcast(this.#aliveMessage(), local.name);
  }

  /** Sends our alive message directly to up to {@link maxDirectRecipients} members. */
  announce(): void {
    const { local, members, sender } = this.#ctx;
    if (this.leaving) return;
    const recipients = members.sample(
      maxDirectRecipients,
      (member) => member !== local && member.state !== "left",
    );
    sender.sendToEach(recipients, this.#aliveMessage());
  }

  announceTo(names: Iterable<string>): void {
    this.#ctx.sender.sendToEach(this.findPeers(names), this.#aliveMessage());
  }

  /**
   * Sends our alive message and a user message in one packet, so that a recipient has our current
   * metadata when it handles the user message. Returns false, and sends nothing, if the node is
   * hidden, there are too many recipients, or the messages do not fit in a packet.
   */
  announceWithUserMessage(now: Instant, names: readonly string[], payload: Bytes): boolean {
    const { config, sender } = this.#ctx;
    if (now < this.hiddenUntil || names.length > maxDirectRecipients) return false;
    const alive = this.#aliveMessage();
    const aliveBytes = encodePacketMessage(alive).length + compoundPartOverheadBytes;
    if (aliveBytes + payload.length > getMaxUserBroadcastBytes(config)) return false;
    sender.sendToEach(this.findPeers(names), alive, { kind: "user", payload });
    return true;
  }

  /**
   * Tells the member `name` that we have left the `previous` address, which is the only way to make
   * memberlist free a name immediately. memberlist ignores a leave for a dead node, so an alive
   * message precedes it. Both use our incarnation minus one, so members that know our current
   * address ignore them.
   */
  releaseAddress(name: string, previous: PreviousAddress): void {
    const { local, sender } = this.#ctx;
    const incarnation = local.incarnation - 1;
    const { address, meta, versions } = previous;
    const { ip, port } = address;
    const alive = { ...this.#aliveMessage(), incarnation, ip, port, meta, versions };
    const left = { kind: "dead", node: local.name, incarnation, from: local.name } as const;
    sender.sendToEach(this.findPeers([name]), alive, left);
  }

  /**
   * Yields the remote members with the given names, up to {@link maxDirectRecipients}. Yields
   * nothing once the node is leaving.
   */
  *findPeers(names: Iterable<string>): Iterable<ReadonlyMemberRecord> {
    const { local, members } = this.#ctx;
    if (this.leaving) return;
    let count = 0;
    for (const name of names) {
      const member = members.get(name);
      if (member === undefined || member === local) continue;
      if (isSameAddress(member.address, local.address)) continue;
      if (count >= maxDirectRecipients) return;
      count += 1;
      yield member;
    }
  }

  /** Builds an alive message from the local node's current state. */
  #aliveMessage(): AliveMessage {
    const { address, incarnation, meta, name, versions } = this.#ctx.local;
    const { ip, port } = address;
    return { kind: "alive", node: name, incarnation, ip, port, meta, versions };
  }

  #broadcastAlive(meta: Bytes, onFinished?: () => void): void {
    const { local, sender } = this.#ctx;
    assert(meta.length <= maxMetaBytes, "node metadata exceeds maxMetaBytes");
    local.incarnation = getRefutationIncarnation(local.incarnation, 0);
    local.meta = meta;
    sender.broadcast(this.#aliveMessage(), local.name, onFinished);
  }
}

/**
 * Returns an incarnation that overrides an accusation at `accused`. Incarnations are uint32, so an
 * accusation at the maximum value, which can only be forged, cannot be refuted.
 */
export function getRefutationIncarnation(current: number, accused: number): number {
  return Math.min(Math.max(current, accused) + 1, maxIncarnation);
}
