import { formatIp, parseIp, toUnmappedIp } from "../base/address.js";
import { hash32 } from "../base/random.js";
import type { Bytes } from "../base/units.js";
import type { LbMember } from "../lb/model.js";
import { getRequestedState } from "../lb/policy/backends.js";
import { type Validated, validateIp, validatePort, validateWeight } from "../lb/values.js";

/** An endpoint that a DNS name resolves to. */
export interface DnsPlace {
  /** The address, with IPv4 in its 4-byte form. */
  readonly ip: Bytes;
  /** Undefined if the target has no SRV record. */
  readonly port: number | undefined;
  /** Weight from 0 to 256. */
  readonly weight: number;
  /** The DNS name that resolves to {@link ip}. */
  readonly target: string;
  /** The member's position on the hash ring, from {@link hashToRing}. */
  readonly hash: number;
  /** Whether the member is currently suspected. */
  readonly suspected: boolean;
}

/** Whether a member is included in DNS responses, and why. */
export interface NameStanding {
  /** The member's target, or undefined if it is excluded. */
  readonly place: DnsPlace | undefined;
  /** A short reason for the exclusion, or an optional note if the member is included. */
  readonly words: string;
}

/** The same default weight as in balancer pools. */
export const defaultWeight = 100;

/**
 * Derives a member's DNS target from its status and tags. `getTargetName` returns the name that
 * resolves to the member's service address.
 */
export function nameStandingOf(
  member: LbMember,
  nameOf: (member: LbMember, ip: Bytes) => string,
): NameStanding {
  const faults: string[] = [];
  const { name, suspected, tags } = member;
  const read = <T>(tag: string, check: (text: string) => Validated<T>): T | undefined => {
    const text = tags.get(tag);
    if (text === undefined) return undefined;
    const checked = check(text);
    if (checked.error === undefined) return checked.value;
    faults.push(`tag ${tag}: ${checked.error}`);
    return undefined;
  };
  const addressed = read("lb_addr", validateIp);
  const port = read("port", validatePort);
  const weight = read("weight", validateWeight) ?? defaultWeight;
  const own = validateIp(member.ip);
  if (own.error !== undefined) faults.push(`address ${own.error}`);
  const ip = parseIp(addressed ?? member.ip);
  const wish = getRequestedState(member, weight);
  const isOut = (words: string): NameStanding => ({ place: undefined, words });
  if (wish !== "ready") return isOut(weight === 0 && wish === "draining" ? "weight 0" : wish);
  if (faults.length > 0 || ip === undefined) return isOut(faults.join("; "));
  const notes = [
    ...(suspected ? ["suspected, after all others"] : []),
    ...(port === undefined ? ["no tag port, not in SRV"] : []),
  ];
  const target = nameOf(member, ip);
  const place = { ip: toUnmappedIp(ip), port, weight, target, hash: ringPointOf(name), suspected };
  return { place, words: notes.join("; ") };
}

/** The record types that are generated from targets. */
export type PlaceType = "A" | "AAAA" | "SRV";

/** The targets for one record type. Both lists are sorted by hash. */
export interface Choice {
  readonly well: readonly DnsPlace[];
  readonly suspected: readonly DnsPlace[];
}

/**
 * The targets of one name. They are filtered and sorted once per record type and shared by all
 * clients.
 */
export class PlaceGroup {
  readonly places: readonly DnsPlace[];
  readonly #choices: Partial<Record<PlaceType, Choice>> = {};

  constructor(places: readonly DnsPlace[]) {
    this.places = places;
  }

  of(type: PlaceType): Choice {
    this.#choices[type] ??= this.#choose(type);
    return this.#choices[type];
  }

  /** Removes duplicate records. A duplicate counts as healthy if any of its members is healthy. */
  #choose(type: PlaceType): Choice {
    const seen = new Set<string>();
    const choose = (suspected: boolean): readonly DnsPlace[] =>
      this.places
        .filter((place) => {
          if (place.suspected !== suspected || !fits(type, place)) return false;
          const key = `${formatIp(place.ip)} ${type === "SRV" ? place.port : ""}`;
          const isNew = !seen.has(key);
          seen.add(key);
          return isNew;
        })
        .sort((one, other) => one.hash - other.hash);
    const well = choose(false);
    return { well, suspected: choose(true) };
  }
}

function fits(type: PlaceType, { ip, port }: DnsPlace): boolean {
  if (type === "SRV") return port !== undefined;
  return ip.length === (type === "A" ? 4 : 16);
}

/** Returns the position of a name or address on the hash ring. */
export function ringPointOf(text: string): number {
  return hash32(text.split("").map((unit) => unit.charCodeAt(0)));
}
