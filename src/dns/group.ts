import { formatIp, parseIp, unmapped } from "../base/address.js";
import { scatter } from "../base/random.js";
import type { Bytes } from "../base/units.js";
import type { LbMember } from "../lb/model.js";
import { wishOf } from "../lb/policy/backends.js";
import { type Checked, readIp, readPort, readWeight } from "../lb/values.js";

/** Where clients of a name are sent. */
export interface DnsPlace {
  /** In its short form. */
  readonly ip: Bytes;
  /** undefined: no SRV record can lead here. */
  readonly port: number | undefined;
  /** 0 to 256. */
  readonly weight: number;
  /** The name that has {@link ip}. */
  readonly target: string;
  /** As {@link ringPointOf} has it of the member. */
  readonly hash: number;
  /** The member may have failed, and has not refuted that yet. */
  readonly suspected: boolean;
}

/** What a member is to clients that ask for its group. */
export interface NameStanding {
  /** undefined: it is in no answer. */
  readonly place: DnsPlace | undefined;
  /** Why it is in no answer, in few words; of one that is, what there is to be said. */
  readonly words: string;
}

/** As the balancers' pools have it by default. */
export const defaultWeight = 100;

/** `nameOf`: the name that has the address at which a member serves. */
export function nameStandingOf(
  member: LbMember,
  nameOf: (member: LbMember, ip: Bytes) => string,
): NameStanding {
  const faults: string[] = [];
  const { name, suspected, tags } = member;
  const read = <T>(tag: string, check: (text: string) => Checked<T>): T | undefined => {
    const text = tags.get(tag);
    if (text === undefined) return undefined;
    const checked = check(text);
    if (checked.fault === undefined) return checked.value;
    faults.push(`tag ${tag}: ${checked.fault}`);
    return undefined;
  };
  const addressed = read("lb_addr", readIp);
  const port = read("port", readPort);
  const weight = read("weight", readWeight) ?? defaultWeight;
  const own = readIp(member.ip);
  if (own.fault !== undefined) faults.push(`address ${own.fault}`);
  const ip = parseIp(addressed ?? member.ip);
  const wish = wishOf(member, weight);
  const isOut = (words: string): NameStanding => ({ place: undefined, words });
  if (wish !== "ready") return isOut(weight === 0 && wish === "draining" ? "weight 0" : wish);
  if (faults.length > 0 || ip === undefined) return isOut(faults.join("; "));
  const notes = [
    ...(suspected ? ["suspected, after all others"] : []),
    ...(port === undefined ? ["no tag port, not in SRV"] : []),
  ];
  const target = nameOf(member, ip);
  const place = { ip: unmapped(ip), port, weight, target, hash: ringPointOf(name), suspected };
  return { place, words: notes.join("; ") };
}

/** The types of records that say where members are. */
export type PlaceType = "A" | "AAAA" | "SRV";

/** The places for one type of records, both lists in the order of their hashes. */
export interface Choice {
  readonly well: readonly DnsPlace[];
  readonly suspected: readonly DnsPlace[];
}

/** The places behind a name, sorted once for all clients. */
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

  /** Two records that say the same are one; then it counts as well if either member is. */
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

/** Where a name or an address stands on the ring of places. */
export function ringPointOf(text: string): number {
  return scatter(text.split("").map((unit) => unit.charCodeAt(0)));
}
