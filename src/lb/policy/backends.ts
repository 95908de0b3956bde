import { compareTexts } from "../../base/compare-texts.js";
import { stateOf } from "../../base/member.js";
import type { PoolConfig } from "../config/config.js";
import { type LbMember, type MemberRefusal, type Server, serverKey, type View } from "../model.js";
import { selects } from "../selector.js";
import {
  type Checked,
  oneLine,
  quoted,
  readIp,
  readNodeName,
  readPort,
  readTag,
  readWeight,
  templateTags,
} from "../values.js";

/** Where requests for a member go. */
export interface Endpoint extends Omit<Server, "admission" | "cause"> {
  /** Its {@link serverKey}. */
  readonly key: string;
}

/**
 * What a member wants for itself, by its status and its tag `state`. `left`: it is leaving. A weight of
 * 0 is `draining`, which is what proxies make of it.
 */
export type Wish = "ready" | "draining" | "maintenance" | "starting" | "left" | "failed";

/** A member that matches a pool and whose values are all right. */
export interface Candidate extends Endpoint {
  readonly wish: Wish;
  /** Another member has its address: whatever answers there, it is not this one. */
  readonly evicted: boolean;
  readonly suspected: boolean;
  /** The address is the member's own, not one that it only names in a tag. */
  readonly atHome: boolean;
  /** Where its agent listens at the same address; undefined: not known, or elsewhere. */
  readonly agentPort: number | undefined;
  /** Of an exclusive pool: the number in its epoch tag; undefined if it has none. */
  readonly epoch: number | undefined;
}

/**
 * Why a member has no candidate where it had one: it left, its tags match no more, its values are
 * refused, another member has its address now, it is at another address, or the group does not know it.
 */
type Whereabouts = "left" | "unmatched" | "refused" | "replaced" | "moved" | "failed" | "vanished";

/** A member, and what is the same of it for every pool: checked once, when it is first asked for. */
interface RosterMember {
  readonly member: LbMember;
  readonly isSelf: boolean;
  readonly evicted: boolean;
  node?: Checked<string>;
  ip?: Checked<string>;
  /** Those that a template may print. */
  tags?: ReadonlyMap<string, string>;
}

/** The members of a view in one order, whatever order they came in; one per name. */
type MembersByName = ReadonlyMap<string, RosterMember>;

/** `evicted`: the names of those whose address another member has. */
export function rosterOf({ members, self }: View, evicted?: ReadonlySet<string>): MembersByName {
  const sorted = [...members].sort(
    (one, other) =>
      compareTexts(one.name, other.name) ||
      compareTexts(one.status, other.status) ||
      compareTexts(one.ip, other.ip),
  );
  const byName = new Map<string, RosterMember>();
  for (const member of sorted) {
    if (member.status === "none" || byName.has(member.name)) continue;
    const isEvicted = evicted?.has(member.name) ?? false;
    // The group finds it dead in a moment.
    const isDead = isEvicted && member.status === "alive";
    const judged: LbMember = isDead ? { ...member, status: "failed" } : member;
    byName.set(member.name, { member: judged, isSelf: member.name === self, evicted: isEvicted });
  }
  return byName;
}

/** At most so many refusals of one pool are told one by one. */
const maxRefusals = 100;

/** What the members of a view are to one pool. */
export class Candidates {
  /** In the order of names. */
  readonly byKey = new Map<string, Candidate>();
  readonly refused: MemberRefusal[] = [];
  /** The nodes in `refused` whose port is missing, invalid or used by another member. */
  readonly portRejections = new Set<string>();
  readonly #pool: PoolConfig;
  readonly #roster: MembersByName;
  /** What {@link whereabouts} says of members that match. */
  readonly #fates = new Map<string, "moved" | "replaced" | "refused">();
  /** Addresses of members that are alive. */
  readonly #taken = new Set<string>();

  constructor(pool: PoolConfig, roster: MembersByName) {
    this.#pool = pool;
    this.#roster = roster;
    this.#fill(this.#dedupe(this.#matching()));
    this.refused.sort((one, other) => compareTexts(one.node, other.node));
    const more = this.refused.length - maxRefusals;
    if (more <= 0) return;
    const reason = `${more} more members are refused; the first ${maxRefusals} are told one by one`;
    this.refused.splice(maxRefusals, more, { pool: pool.name, node: "", reason });
  }

  /** Whether a member that is alive is at this address. */
  isTaken(endpoint: Endpoint): boolean {
    return this.#taken.has(addressKey(endpoint));
  }

  /** What became of a member that has no candidate at the address where it had one. */
  whereabouts(node: string): Whereabouts {
    const status = this.#roster.get(node)?.member.status;
    if (status === undefined) return "vanished";
    const isGone = status === "failed" || status === "left";
    return this.#fates.get(node) ?? (isGone ? status : "unmatched");
  }

  #matching(): readonly Candidate[] {
    const { includeSelf, select } = this.#pool;
    const matching: Candidate[] = [];
    for (const one of this.#roster.values()) {
      const { name, status, tags } = one.member;
      if (status === "left" || (one.isSelf && !includeSelf)) continue;
      if (!selects(select, tags)) continue;
      const read = readCandidate(this.#pool, one);
      if (read.fault === undefined) matching.push(read.value);
      // The operator need not know what is wrong with a dead member.
      else if (status === "alive") this.#refuse(name, read.fault, !hasValidPort(this.#pool, tags));
    }
    return matching;
  }

  /** One living server per address and port; of dead ones it is open which was there last. */
  #dedupe(candidates: readonly Candidate[]): readonly Candidate[] {
    const holders = new Map<string, Candidate>();
    for (const one of candidates.filter(isAlive)) {
      const address = addressKey(one);
      const holder = holders.get(address);
      if (holder === undefined || claimOf(one) > claimOf(holder)) holders.set(address, one);
    }
    return candidates.filter((one) => {
      const holder = holders.get(addressKey(one));
      if (holder === undefined || holder === one) return true;
      const reason = `${one.ip} port ${one.port} is the server of ${holder.node} already; give each member an address or port of its own`;
      if (isAlive(one)) this.#refuse(one.node, reason, true);
      this.#fates.set(one.node, "replaced");
      return false;
    });
  }

  /** Until the pool is full; a member that failed takes no place. */
  #fill(candidates: readonly Candidate[]): void {
    const { maxServers } = this.#pool;
    const full = `the pool is full: max_servers is ${maxServers}, the first by name are in it`;
    let count = 0;
    for (const one of candidates) {
      if (one.wish !== "failed") count += 1;
      if (one.wish !== "failed" && count > maxServers) this.#refuse(one.node, full);
      else {
        this.byKey.set(one.key, one);
        this.#fates.set(one.node, "moved");
        if (isAlive(one)) this.#taken.add(addressKey(one));
      }
    }
  }

  #refuse(name: string, reason: string, isPortError = false): void {
    this.#fates.set(name, "refused");
    const node = oneLine(name, 64);
    if (isPortError) this.portRejections.add(node);
    this.refused.push({ pool: this.#pool.name, node, reason: oneLine(reason, 300) });
  }
}

function hasValidPort({ port, portTag }: PoolConfig, tags: LbMember["tags"]): boolean {
  const text = tags.get(portTag);
  return (text === undefined ? port : readPort(text).value) !== undefined;
}

/** A member as a server of `pool`, or all that is wrong with its values. */
function readCandidate(pool: PoolConfig, one: RosterMember): Checked<Candidate> {
  const { evicted, member } = one;
  const { addressTag, portTag, weightTag, exclusive } = pool;
  const faults: string[] = [];
  const value = <T>(checked: Checked<T>, where: string): T | undefined => {
    if (checked.fault !== undefined) faults.push(`${where}${checked.fault}`);
    return checked.value;
  };
  const tagged = <T>(tag: string, read: (text: string) => Checked<T>): T | undefined => {
    const text = member.tags.get(tag);
    return text === undefined ? undefined : value(read(text), `tag ${tag}: `);
  };
  one.node ??= readNodeName(member.name);
  one.ip ??= readIp(member.ip);
  const node = value(one.node, "");
  const atHome = !member.tags.has(addressTag);
  const ip = atHome ? value(one.ip, "address ") : tagged(addressTag, readIp);
  const port = tagged(portTag, readPort) ?? pool.port;
  if (port === undefined && !member.tags.has(portTag)) {
    faults.push(`it has no tag ${portTag}, and the pool has no port; give either`);
  }
  const weight = tagged(weightTag, readWeight) ?? pool.weight;
  const epoch = exclusive && tagged(exclusive.epochTag, readEpoch);
  for (const tag of pool.requiredTags) {
    // In most places of a file an empty word is a mistake.
    if (member.tags.get(tag)) tagged(tag, readTag);
    else faults.push(`it has no tag ${tag}, and the pool requires it`);
  }
  if (faults.length > 0 || node === undefined || ip === undefined || port === undefined) {
    return { fault: faults.join("; ") };
  }
  one.tags ??= templateTags(member.tags);
  const { tags } = one;
  const key = serverKey({ node, ip, port });
  const wish = wishOf(member, weight);
  const suspected = member.suspected && wish === "ready";
  const agentPort = atHome ? member.gossipPort : undefined;
  return {
    fault: undefined,
    value: {
      key,
      node,
      ip,
      port,
      weight,
      tags,
      wish,
      evicted,
      suspected,
      atHome,
      agentPort,
      epoch,
    },
  };
}

/** An address goes to the member that lives there, then to one that serves there, then to the first by name. */
function claimOf({ atHome, wish }: Candidate): number {
  return (atHome ? 2 : 0) + (wish === "ready" ? 1 : 0);
}

function isAlive({ wish }: Candidate): boolean {
  return wish !== "failed" && wish !== "left";
}

export function addressKey({ ip, port }: Pick<Endpoint, "ip" | "port">): string {
  return `${ip} ${port}`;
}

function readEpoch(text: string): Checked<number> {
  if (/^\d{1,15}$/.test(text)) return { fault: undefined, value: Number(text) };
  return { fault: `${quoted(text)} must be a whole number of up to 15 digits` };
}

/** What becomes of a member in a pool, by its status and its tags. */
export function wishOf({ status, tags }: LbMember, weight: number): Wish {
  if (status === "failed") return "failed";
  if (status !== "alive") return "left";
  const state = stateOf(tags);
  return state === "ready" && weight === 0 ? "draining" : state;
}
