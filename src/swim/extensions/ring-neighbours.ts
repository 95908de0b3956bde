import { type Address, unmapIpv4 } from "../../base/cluster/address.ts";
import { hash32 } from "../../base/random.ts";
import { isDeadOrLeft, type ReadonlyMemberRecord, type SwimMember } from "../members/member.ts";
import type { MemberTable } from "../members/member-table.ts";

/** Number of successors to which each node holds a connection (see connection-watcher.ts). */
export const watchedSuccessorCount = 3;

/** Number of neighbours tracked in each direction. Gossip uses only the nearest two. */
const neighboursPerSide = watchedSuccessorCount;

interface Neighbour {
  readonly name: string;
  readonly distance: number;
}

/**
 * The nearest members in each direction, nearest first, with at most {@link neighboursPerSide} in
 * each list.
 */
interface Sides {
  readonly successors: Neighbour[];
  readonly predecessors: Neighbour[];
}

/**
 * Tracks the local node's neighbours on a hash ring of member addresses. This is an extension of
 * SWIM.
 *
 * Problem. Purely random gossip occasionally misses a node: with 8 transmissions per node, one node
 * in 3,000 receives none.
 *
 * Mechanism. Each node also sends to its ring neighbours (Voulgaris and van Steen, Hybrid
 * Dissemination, Middleware 2007). Every node computes the same ring, regardless of the order in
 * which it learned of the members.
 *
 * How it can go wrong. A node can still be missed if its neighbours were missed too or have failed.
 * Nodes without this extension, such as Serf agents, count as neighbours but do not forward along
 * the ring. Delivery then depends on random gossip, as in memberlist.
 *
 * `GossipExtensions.neighbours` disables the extension.
 */
export class RingNeighbours {
  readonly #members: MemberTable;
  readonly #local: SwimMember;
  /** Computed lazily, and invalidated when a neighbour is removed. */
  #sides: Sides | undefined;
  /** Called whenever any member joins, moves or departs. */
  onMembersChanged: () => void = () => {};

  constructor(members: MemberTable, local: SwimMember) {
    this.#members = members;
    this.#local = local;
  }

  /**
   * Returns up to one neighbour per direction: the nearest for `rank` 0, and the next nearest for
   * `rank` 1. Members that appear at a lower rank are excluded.
   */
  at(rank: number): ReadonlyMemberRecord[] {
    this.#sides ??= this.#computeSides();
    const { successors, predecessors } = this.#sides;
    const names = new Set<string>();
    let nearerCount = 0;
    for (let level = 0; level <= rank; level += 1) {
      nearerCount = names.size;
      for (const neighbour of [successors[level], predecessors[level]])
        if (neighbour !== undefined) names.add(neighbour.name);
    }
    return [...names].slice(nearerCount).flatMap((name) => this.#members.get(name) ?? []);
  }

  /** The next {@link watchedSuccessorCount} active members on the ring, nearest first. */
  get successors(): ReadonlyMemberRecord[] {
    this.#sides ??= this.#computeSides();
    return this.#getMembers(this.#sides.successors);
  }

  /** Returns the next active member on the ring that passes `filter`. This scans all members. */
  findSuccessor(filter: (member: SwimMember) => boolean): ReadonlyMemberRecord | undefined {
    return this.#getMembers(this.#computeSides(filter).successors)[0];
  }

  /** Called when the local address, and with it our ring position, changes. */
  invalidate(): void {
    this.onMembersChanged();
    this.#sides = undefined;
  }

  /** Called when a member joins or changes its address. */
  add(member: SwimMember): void {
    this.onMembersChanged();
    if (this.#sides === undefined) return;
    this.remove(member);
    if (this.#sides !== undefined) this.#consider(this.#sides, member);
  }

  /**
   * Called when a member dies or leaves. If it was a neighbour, the next call to {@link at} rescans
   * all members.
   */
  remove({ name }: SwimMember): void {
    this.onMembersChanged();
    const { successors = [], predecessors = [] } = this.#sides ?? {};
    const isSameMember = (neighbour: Neighbour): boolean => neighbour.name === name;
    if (successors.some(isSameMember) || predecessors.some(isSameMember)) this.#sides = undefined;
  }

  #getMembers(side: readonly Neighbour[]): ReadonlyMemberRecord[] {
    return side.flatMap(({ name }) => this.#members.get(name) ?? []);
  }

  #computeSides(filter?: (member: SwimMember) => boolean): Sides {
    const sides: Sides = { successors: [], predecessors: [] };
    for (const member of this.#members.all())
      if (!isDeadOrLeft(member) && filter?.(member) !== false) this.#consider(sides, member);
    return sides;
  }

  #consider({ successors, predecessors }: Sides, { address, name }: SwimMember): void {
    if (name === this.#local.name) return;
    const distance = (ringPosition(address) - ringPosition(this.#local.address)) >>> 0;
    insertByDistance(successors, { name, distance });
    insertByDistance(predecessors, { name, distance: ringSize - distance });
  }
}

function insertByDistance(side: Neighbour[], neighbour: Neighbour): void {
  const last = side[neighboursPerSide - 1];
  if (last !== undefined && last.distance <= neighbour.distance) return;
  const index = side.findIndex(({ distance }) => distance > neighbour.distance);
  side.splice(index < 0 ? side.length : index, 0, neighbour);
  if (side.length > neighboursPerSide) side.pop();
}

const ringSize = 2 ** 32;

/**
 * Hashes an address to a ring position, so that members in the same failure domain are unlikely to
 * be adjacent.
 */
function ringPosition({ ip, port }: Address): number {
  return hash32(unmapIpv4(ip), port);
}
