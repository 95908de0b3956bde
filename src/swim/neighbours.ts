import { type Address, toUnmappedIp } from "../base/address.js";
import { hash32 } from "../base/random.js";
import { isGone, type KnownMember, type SwimMember } from "./member.js";
import type { Members } from "./members.js";

/** Number of neighbours tracked in each direction. The second is a fallback for the first. */
const perSide = 2;

interface Neighbour {
  readonly name: string;
  readonly distance: number;
}

/**
 * The nearest members in each direction, nearest first, with at most {@link neighboursPerSide} in
 * each list.
 */
interface Sides {
  readonly after: Neighbour[];
  readonly before: Neighbour[];
}

/**
 * Tracks the local node's neighbours on a hash ring of member addresses. Every node computes the
 * same ring, regardless of the order in which it learned of the members.
 *
 * Purely random gossip occasionally misses a node: with 8 transmissions per node, one node in 3,000
 * receives none. If each node also sends to its ring neighbours, a node is missed only if its
 * neighbours were missed too or have failed (Voulgaris and van Steen, Hybrid Dissemination,
 * Middleware 2007). Nodes without this extension, such as Serf agents, still count as neighbours.
 * `GossipExtensions.neighbours` disables it.
 */
export class Neighbours {
  readonly #members: Members;
  readonly #local: SwimMember;
  /** Computed lazily, and invalidated when a neighbour is removed. */
  #sides: Sides | undefined;

  constructor(members: Members, local: SwimMember) {
    this.#members = members;
    this.#local = local;
  }

  /**
   * Returns up to one neighbour per direction: the nearest for `rank` 0, and the next nearest for
   * `rank` 1. Members that appear at a lower rank are excluded.
   */
  at(rank: number): KnownMember[] {
    this.#sides ??= this.#find();
    const { after, before } = this.#sides;
    const names = new Set<string>();
    let nearer = 0;
    for (let each = 0; each <= rank; each += 1) {
      nearer = names.size;
      for (const place of [after[each], before[each]])
        if (place !== undefined) names.add(place.name);
    }
    return [...names].slice(nearer).flatMap((name) => this.#members.get(name) ?? []);
  }

  /** Called when the local address, and with it our ring position, changes. */
  move(): void {
    this.#sides = undefined;
  }

  /** Called when a member joins or changes its address. */
  arrive(member: SwimMember): void {
    if (this.#sides === undefined) return;
    this.depart(member);
    if (this.#sides !== undefined) this.#weigh(this.#sides, member);
  }

  /**
   * Called when a member dies or leaves. If it was a neighbour, the next call to {@link at} rescans
   * all members.
   */
  depart({ name }: SwimMember): void {
    const { after = [], before = [] } = this.#sides ?? {};
    const isIt = (place: Neighbour): boolean => place.name === name;
    if (after.some(isIt) || before.some(isIt)) this.#sides = undefined;
  }

  #find(): Sides {
    const sides: Sides = { after: [], before: [] };
    for (const member of this.#members.all()) if (!isGone(member)) this.#weigh(sides, member);
    return sides;
  }

  #weigh({ after, before }: Sides, { address, name }: SwimMember): void {
    if (name === this.#local.name) return;
    const distance = (placeOf(address) - placeOf(this.#local.address)) >>> 0;
    insert(after, { name, distance });
    insert(before, { name, distance: ringSize - distance });
  }
}

function insert(side: Neighbour[], place: Neighbour): void {
  const last = side[perSide - 1];
  if (last !== undefined && last.distance <= place.distance) return;
  const index = side.findIndex(({ distance }) => distance > place.distance);
  side.splice(index < 0 ? side.length : index, 0, place);
  if (side.length > perSide) side.pop();
}

const ringSize = 2 ** 32;

/**
 * Hashes an address to a ring position, so that members in the same failure domain are unlikely to
 * be adjacent.
 */
function placeOf({ ip, port }: Address): number {
  return hash32(toUnmappedIp(ip), port);
}
