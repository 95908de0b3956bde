import { compareStrings } from "../../base/compare-texts.js";
import { getMemberState } from "../../base/member.js";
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

/** The address and weight of a member's service. */
export interface Endpoint extends Omit<Server, "admission" | "cause"> {
  /** The endpoint's {@link serverKey}. */
  readonly key: string;
}

/**
 * The state that a member requests through its status and its `state` tag. `left` includes members
 * that are still leaving. A weight of 0 counts as `draining`, as it does in the proxies.
 */
export type Wish = "ready" | "draining" | "maintenance" | "starting" | "left" | "failed";

/** A member that matches a pool's selector and passes validation. */
export interface Candidate extends Endpoint {
  readonly wish: Wish;
  /**
   * Whether another member has taken over this member's address, so that any response there comes
   * from the other member.
   */
  readonly evicted: boolean;
  readonly suspected: boolean;
  /** Whether the service is at the member's own IP address, rather than at one set by a tag. */
  readonly atHome: boolean;
  /**
   * The agent's gossip port, or undefined if it is unknown or the service is at a different IP
   * address.
   */
  readonly agentPort: number | undefined;
  /** In an exclusive pool, the value of the member's epoch tag, or undefined if it has none. */
  readonly epoch: number | undefined;
}

/**
 * Why a member is no longer a candidate at its previous address: it left, its tags no longer match,
 * it failed validation, another member took the address, it moved, it failed, or the cluster no
 * longer knows it.
 */
type Whereabouts = "left" | "unmatched" | "refused" | "replaced" | "moved" | "failed" | "vanished";

/** A member with lazily validated values that all pools share. */
interface RosterMember {
  readonly member: LbMember;
  readonly isSelf: boolean;
  readonly evicted: boolean;
  node?: Checked<string>;
  ip?: Checked<string>;
  /** The tags that are safe to render in templates. */
  tags?: ReadonlyMap<string, string>;
}

/** The members of a view in a deterministic order, one per name. */
type MembersByName = ReadonlyMap<string, RosterMember>;

/**
 * Indexes the members of a view by name. `evicted` names those whose address another member has
 * taken over.
 */
export function rosterOf({ members, self }: View, evicted?: ReadonlySet<string>): MembersByName {
  const sorted = [...members].sort(
    (one, other) =>
      compareStrings(one.name, other.name) ||
      compareStrings(one.status, other.status) ||
      compareStrings(one.ip, other.ip),
  );
  const byName = new Map<string, RosterMember>();
  for (const member of sorted) {
    if (member.status === "none" || byName.has(member.name)) continue;
    const isEvicted = evicted?.has(member.name) ?? false;
    // Treat an evicted member as failed now. The failure detector will confirm it shortly.
    const isDead = isEvicted && member.status === "alive";
    const judged: LbMember = isDead ? { ...member, status: "failed" } : member;
    byName.set(member.name, { member: judged, isSelf: member.name === self, evicted: isEvicted });
  }
  return byName;
}

/** Maximum number of rejected members that are reported individually per pool. */
const maxRefusals = 100;

/** The members of a view that are eligible for one pool, and those that were rejected. */
export class Candidates {
  /** The candidates by server key, sorted by name. */
  readonly byKey = new Map<string, Candidate>();
  readonly refused: MemberRefusal[] = [];
  /** The nodes in `refused` whose port is missing, invalid or used by another member. */
  readonly portRejections = new Set<string>();
  readonly #pool: PoolConfig;
  readonly #roster: MembersByName;
  /** The {@link absenceReason} of each member that matches the selector. */
  readonly #fates = new Map<string, "moved" | "replaced" | "refused">();
  /** Service addresses of the alive candidates. */
  readonly #taken = new Set<string>();

  constructor(pool: PoolConfig, roster: MembersByName) {
    this.#pool = pool;
    this.#roster = roster;
    this.#fill(this.#dedupe(this.#matching()));
    this.refused.sort((one, other) => compareStrings(one.node, other.node));
    const more = this.refused.length - maxRefusals;
    if (more <= 0) return;
    const reason = `${more} more members are refused; the first ${maxRefusals} are told one by one`;
    this.refused.splice(maxRefusals, more, { pool: pool.name, node: "", reason });
  }

  /** Returns true if an alive candidate has this address and port. */
  isTaken(endpoint: Endpoint): boolean {
    return this.#taken.has(addressKey(endpoint));
  }

  /** Returns why `node` is no longer a candidate at its previous address. */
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
      // Validation errors of members that are not alive are not worth reporting.
      else if (status === "alive") this.#refuse(name, read.fault, !hasValidPort(this.#pool, tags));
    }
    return matching;
  }

  /**
   * Keeps one alive candidate per address and port. Dead candidates may share an address, because
   * the last owner is unknown.
   */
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

  /** Accepts candidates up to `maxServers`. Failed members do not count towards the limit. */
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

/** Validates a member as a server of `pool`. Returns the candidate or all validation errors. */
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
    // Treat an empty tag as missing, because an empty token breaks most config lines.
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

/**
 * Ranks candidates that share an address. A member at its own IP address wins, then a ready member.
 * Ties go to the first by name.
 */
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

/** Derives a member's requested state from its status, tags and weight. */
export function wishOf({ status, tags }: LbMember, weight: number): Wish {
  if (status === "failed") return "failed";
  if (status !== "alive") return "left";
  const state = getMemberState(tags);
  return state === "ready" && weight === 0 ? "draining" : state;
}
