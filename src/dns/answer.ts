import { firstIndex } from "../base/collections.js";
import { intBelow, type Random, shuffle } from "../base/random.js";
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

/** What the server answers from. */
export interface Zone {
  /** As in the naming of {@link directory}. */
  readonly domain: string;
  /** Of all that is answered, in seconds. */
  readonly ttl: number;
  /** undefined while it is not known which members there are. */
  readonly directory: Directory | undefined;
  readonly random: Random;
}

export interface Asker {
  /** Decides which places it gets if not all fit. */
  readonly ip: string;
  readonly protocol: "udp" | "tcp";
  /** It is on this host, where long datagrams arrive. */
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
  /** The members are not known yet: this is what to say if that takes too long. */
  readonly isEarly: boolean;
}

/** What is to be said, before it is written. */
interface DnsReply
  extends Partial<Pick<OutgoingMessage, "answers" | "authorities" | "additionals">> {
  readonly rcode: Rcode;
  /** undefined: this server does not answer for such names. */
  readonly isAuthoritative?: boolean;
  readonly isTruncated?: boolean;
  readonly isEarly?: boolean;
}

/** By UDP: without EDNS0 (RFC 1035); what no network breaks up (DNS flag day 2020); and within this host. */
const [plainBytes, unbrokenBytes, localBytes] = [512, 1_232, 8_192] as const;

/** The answer to `packet`; undefined if it asks nothing. */
export function answer(packet: Bytes, asker: Asker, zone: Zone): DnsAnswer | undefined {
  const header = readHeader(packet);
  // Two servers could answer each other for ever.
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

/** For whom an answer is, and how many bytes its records may take. */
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
  // Without it caches invent a time for which they remember that there is nothing.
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
  // Agents that share a host have one address for all their names.
  let left = fit.room;
  const answers = wanted.filter((record) => {
    left -= recordBytes(record);
    return left >= 0;
  });
  const isTruncated = answers.length < wanted.length;
  return { rcode: "NOERROR", isAuthoritative: true, isTruncated, answers };
}

/**
 * The places that an asker is told, as many as fit, in random order and those that are suspected last.
 *
 * If not all fit, the choice depends on hashes alone: HAProxy and musl take what they get for all there is, and
 * would otherwise change their servers with each answer. The places stand on a ring, an asker begins at its own
 * point of it, so that one that comes or goes changes one place for each asker.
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
    const start = some < ring.length ? intBelow(random, ring.length) : ringStart(ring, ip);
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

/** The first place on the ring at or after the point of this address. */
function ringStart(ring: readonly DnsPlace[], ip: string): number {
  const point = ringPointOf(ip);
  return firstIndex(0, ring.length, (index) => (ring[index] as DnsPlace).hash >= point);
}

/** A question for ANY gets addresses (RFC 8482 section 4.1). */
function placeTypeOf(type: TypeName | undefined, group: PlaceGroup): PlaceType | undefined {
  if (type === "A" || type === "AAAA" || type === "SRV") return type;
  if (type !== "ANY") return undefined;
  const { suspected, well } = group.of("A");
  return well.length + suspected.length > 0 ? "A" : "AAAA";
}

function placeRecord(type: PlaceType, place: DnsPlace, name: string, ttl: number): DnsRecord {
  const { ip, port = 0, target, weight } = place;
  if (type !== "SRV") return { name, ttl, type, data: ip };
  // HAProxy divides by 256, and has no weight below 1.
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
