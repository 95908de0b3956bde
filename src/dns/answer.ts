import { binarySearch } from "../base/collections.js";
import { type Random, randomIntBelow, shuffle } from "../base/random.js";
import type { Bytes } from "../base/units.js";
import type { Directory, FoundGroup } from "./directory.js";
import { type DnsPlace, type PlaceGroup, type PlaceType, ringPointOf } from "./group.js";
import {
  type DnsMessage,
  type DnsQuestion,
  type Header,
  headerBytes,
  readHeader,
  readMessage,
} from "./read-message.js";
import { classIn, type DnsRecord, type TypeName } from "./records.js";
import {
  ednsBytes,
  maxMessageBytes,
  nothingAsked,
  type OutgoingMessage,
  recordBytes,
  writeMessage,
} from "./write-message.js";

/** The data from which the DNS server responds. */
export interface Zone {
  /** The cluster domain, the same as in the naming config of {@link directory}. */
  readonly domain: string;
  /** TTL of all records, in seconds. */
  readonly ttl: number;
  /** Undefined until the member list is known. */
  readonly directory: Directory | undefined;
  readonly random: Random;
}

export interface Asker {
  /** Client address. Determines which targets it receives if not all of them fit. */
  readonly ip: string;
  readonly protocol: "udp" | "tcp";
  /** Whether the client is on this host, where large datagrams are safe. */
  readonly isLocal: boolean;
}

const rcodes = {
  NOERROR: 0,
  FORMERR: 1,
  SERVFAIL: 2,
  NXDOMAIN: 3,
  NOTIMP: 4,
  REFUSED: 5,
  BADVERS: 16,
} as const;

type Rcode = keyof typeof rcodes;

export interface DnsAnswer {
  readonly bytes: Buffer;
  readonly rcode: Rcode;
  readonly isTruncated: boolean;
  /**
   * Set if the member list is not known yet. The response is then a fallback to send if waiting
   * times out.
   */
  readonly isEarly: boolean;
}

/** The content of a response before it is encoded. */
interface DnsReply
  extends Partial<Pick<OutgoingMessage, "answers" | "authorities" | "additionals">> {
  readonly rcode: Rcode;
  /** Undefined for names outside this server's zones. */
  readonly isAuthoritative?: boolean;
  readonly isTruncated?: boolean;
  readonly isEarly?: boolean;
}

/**
 * UDP size limits: without EDNS0 (RFC 1035), the size that avoids fragmentation (DNS Flag Day
 * 2020), and on loopback.
 */
const [plainBytes, unbrokenBytes, localBytes] = [512, 1_232, 8_192] as const;

/** Returns the response to `packet`, or undefined if it is not a query. */
export function answer(packet: Bytes, asker: Asker, zone: Zone): DnsAnswer | undefined {
  const header = readHeader(packet);
  // Never reply to a response, or two servers could loop forever.
  if (header === undefined || header.isResponse) return undefined;
  if (header.opcode !== 0) return writeReply(header, undefined, { rcode: "NOTIMP" }, plainBytes);
  const message = readMessage(packet);
  const room = roomFor(message, asker);
  return writeReply(header, message, replyTo(message, asker, room, zone), room);
}

function replyTo(
  message: DnsMessage | undefined,
  { ip }: Asker,
  room: number,
  zone: Zone,
): DnsReply {
  const [question, ...others] = message?.questions ?? [];
  if (message === undefined || question === undefined || others.length > 0) {
    return { rcode: "FORMERR" };
  }
  const { asked, edns } = message;
  if (edns !== undefined && edns.version > 0) return { rcode: "BADVERS" };
  if (question.type === "AXFR" || question.type === "IXFR") return { rcode: "NOTIMP" };
  if (question.class !== classIn) return { rcode: "REFUSED" };
  const left = room - headerBytes - asked.bytes.length - (edns === undefined ? 0 : ednsBytes);
  return lookUp(question, { ip, room: left }, zone);
}

/** The client address and the number of bytes available for records. */
interface Fit {
  readonly ip: string;
  readonly room: number;
}

function lookUp(
  { name, type }: DnsQuestion,
  fit: Fit,
  { directory, domain, random, ttl }: Zone,
): DnsReply {
  if (directory === undefined) {
    const isOurs = `.${name.toLowerCase()}`.endsWith(`.${domain}`);
    return isOurs ? { rcode: "SERVFAIL", isEarly: true } : { rcode: "REFUSED" };
  }
  const found = directory.find(name);
  if (found.kind === "foreign") return { rcode: "REFUSED" };
  const soa: DnsRecord = {
    name: found.kind === "reverse" ? name : domain,
    ttl,
    type: "SOA",
    data: { server: `ns.${domain}`, contact: `hostmaster.${domain}`, minimum: ttl },
  };
  // Include the SOA in negative responses. Without it, resolvers choose their own negative caching
  // TTL.
  const nothing = { isAuthoritative: true, authorities: [soa] };
  if (found.kind === "unknown") return { rcode: "NXDOMAIN", ...nothing };
  if (found.kind === "group") {
    const kind = placeTypeOf(type, found.group);
    if (kind === undefined) return { rcode: "NOERROR", ...nothing };
    const { places, isTruncated } = choosePlaces(found, kind, fit, random);
    if (places.length === 0) return { rcode: "NOERROR", ...nothing };
    const answers = places.map((place) => placeRecord(kind, place, name, ttl));
    const additionals = kind === "SRV" ? places.map((place) => addressRecord(place, ttl)) : [];
    return { rcode: "NOERROR", isAuthoritative: true, isTruncated, answers, additionals };
  }
  const fixed: readonly DnsRecord[] =
    found.kind === "zone"
      ? [soa, { name, ttl, type: "NS", data: `ns.${domain}` }]
      : found.names.map((data) => ({ name, ttl, type: "PTR", data }));
  const wanted = fixed.filter((record) => type === record.type || type === "ANY");
  if (wanted.length === 0) return { rcode: "NOERROR", ...nothing };
  // Agents on the same host share an address, so the PTR records may not all fit.
  let left = fit.room;
  const answers = wanted.filter((record) => {
    left -= recordBytes(record);
    return left >= 0;
  });
  const isTruncated = answers.length < wanted.length;
  return { rcode: "NOERROR", isAuthoritative: true, isTruncated, answers };
}

/**
 * Returns as many targets as fit, shuffled, with suspected members last.
 *
 * If not all fit, the subset is chosen by consistent hashing, because HAProxy and musl treat a
 * truncated response as complete and would otherwise change servers on every query. Each client
 * starts at its own point on the hash ring, so adding or removing a target changes at most one
 * target per client.
 */
function choosePlaces(
  { group, some = Number.POSITIVE_INFINITY }: FoundGroup,
  type: PlaceType,
  { ip, room }: Fit,
  random: Random,
): { readonly places: readonly DnsPlace[]; readonly isTruncated: boolean } {
  const { suspected, well } = group.of(type);
  let left = room;
  let isTruncated = false;
  const take = (ring: readonly DnsPlace[], most: number): DnsPlace[] => {
    const start = some < ring.length ? randomIntBelow(random, ring.length) : ringStart(ring, ip);
    const taken: DnsPlace[] = [];
    while (taken.length < Math.min(most, ring.length) && !isTruncated) {
      const place = ring[(start + taken.length) % ring.length] as DnsPlace;
      left -= recordBytes(placeRecord(type, place, "", 0));
      isTruncated = left < 0;
      if (!isTruncated) taken.push(place);
    }
    shuffle(random, taken);
    return taken;
  };
  const first = take(well, some);
  const places = [...first, ...take(suspected, some - first.length)];
  return { places, isTruncated };
}

/** Returns the index of the first target at or after the client's position on the hash ring. */
function ringStart(ring: readonly DnsPlace[], ip: string): number {
  const point = ringPointOf(ip);
  return binarySearch(0, ring.length, (index) => (ring[index] as DnsPlace).hash >= point);
}

/**
 * Maps a query type to a record type. ANY is answered with addresses only (RFC 8482 section 4.1).
 */
function placeTypeOf(type: TypeName | undefined, group: PlaceGroup): PlaceType | undefined {
  if (type === "A" || type === "AAAA" || type === "SRV") return type;
  if (type !== "ANY") return undefined;
  const { suspected, well } = group.of("A");
  return well.length + suspected.length > 0 ? "A" : "AAAA";
}

function placeRecord(type: PlaceType, place: DnsPlace, name: string, ttl: number): DnsRecord {
  const { ip, port = 0, target, weight } = place;
  if (type !== "SRV") return { name, ttl, type, data: ip };
  // HAProxy divides SRV weights by 256 and has a minimum weight of 1.
  const data = { priority: 1, weight: Math.min(65_535, weight * 256), port, target };
  return { name, ttl, type, data };
}

function addressRecord({ ip, target }: DnsPlace, ttl: number): DnsRecord {
  return { name: target, ttl, type: ip.length === 4 ? "A" : "AAAA", data: ip };
}

function roomFor(message: DnsMessage | undefined, { isLocal, protocol }: Asker): number {
  if (protocol === "tcp") return maxMessageBytes;
  if (message?.edns === undefined) return plainBytes;
  const most = isLocal ? localBytes : unbrokenBytes;
  return Math.max(plainBytes, Math.min(message.edns.maxBytes, most));
}

function writeReply(
  { id, opcode, recursionDesired }: Header,
  message: DnsMessage | undefined,
  reply: DnsReply,
  maxBytes: number,
): DnsAnswer {
  const { rcode, isAuthoritative = false, isEarly = false, isTruncated = false } = reply;
  const code = rcodes[rcode];
  const flags =
    0x8000 |
    (opcode << 11) |
    (isAuthoritative ? 0x400 : 0) |
    (isTruncated ? 0x200 : 0) |
    (recursionDesired ? 0x100 : 0) |
    (code & 15);
  const bytes = writeMessage({
    id,
    flags,
    asked: rcode === "FORMERR" || message === undefined ? nothingAsked : message.asked,
    name: rcode === "FORMERR" ? "" : (message?.questions[0]?.name ?? ""),
    answers: reply.answers ?? [],
    authorities: reply.authorities ?? [],
    additionals: reply.additionals ?? [],
    edns: message?.edns && { maxBytes: unbrokenBytes, highRcode: code >> 4 },
    maxBytes,
  });
  return { bytes, rcode, isTruncated, isEarly };
}
