import { binarySearch } from "../base/collections.ts";
import { type RandomSource, randomIntBelow, shuffle } from "../base/random.ts";
import type { Bytes } from "../base/units.ts";
import type { DnsNameIndex, DnsTargetMatch } from "./name-index.ts";
import { foldCase } from "./names.ts";
import {
  type DnsHeader,
  type DnsQuery,
  type DnsQuestion,
  dnsHeaderBytes,
  emptyQuestionSection,
  readDnsHeader,
  readDnsQuery,
} from "./read-message.ts";
import { type DnsRecord, type DnsRecordTypeName, dnsClassInternet } from "./records.ts";
import {
  computeHashRingPosition,
  type DnsTarget,
  type DnsTargetSet,
  type TargetRecordType,
} from "./targets.ts";
import {
  getDnsRecordBytes,
  maxDnsMessageBytes,
  type OutgoingDnsMessage,
  optRecordBytes,
  writeDnsMessage,
} from "./write-message.ts";

/** The data from which the DNS server responds. */
export interface DnsZone {
  /** The cluster domain, which must match that of the name index. */
  readonly domain: string;
  /** TTL of all records, in seconds. */
  readonly ttl: number;
  /** The name index, or undefined until the member list is known. */
  readonly directory: DnsNameIndex | undefined;
  readonly random: RandomSource;
}

export interface DnsClientInfo {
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

export interface DnsResponse {
  readonly bytes: Buffer;
  readonly rcode: Rcode;
  readonly isTruncated: boolean;
  /**
   * Set if the member list is not known yet. The response is then a fallback to send if waiting
   * times out.
   */
  readonly isProvisional: boolean;
}

/** The content of a response before it is encoded. */
interface DnsReply
  extends Partial<Pick<OutgoingDnsMessage, "answers" | "authorities" | "additionals">> {
  readonly rcode: Rcode;
  /** Whether to set the AA flag. Omitted for names outside this server's zones. */
  readonly isAuthoritative?: boolean;
  readonly isTruncated?: boolean;
  readonly isProvisional?: boolean;
}

/**
 * UDP response size limits for a client without EDNS0 (RFC 1035), for a remote client with EDNS0
 * (DNS Flag Day 2020, avoids fragmentation), and for a local client with EDNS0.
 */
const [classicUdpBytes, safeUdpBytes, loopbackUdpBytes] = [512, 1_232, 8_192] as const;

/** Returns the response to `packet`, or undefined if it is not a query. */
export function handleDnsQuery(
  packet: Bytes,
  client: DnsClientInfo,
  zone: DnsZone,
): DnsResponse | undefined {
  const header = readDnsHeader(packet);
  // Never reply to a response, or two servers could loop forever.
  if (header === undefined || header.isResponse) return undefined;
  const query = readDnsQuery(packet);
  const maxBytes = getMaxResponseBytes(query, client);
  const reply: DnsReply =
    header.opcode === 0 ? buildReply(query, client, maxBytes, zone) : { rcode: "NOTIMP" };
  return writeReply(header, query, reply, maxBytes);
}

function buildReply(
  { edns, isMalformed, question }: DnsQuery,
  { ip }: DnsClientInfo,
  maxBytes: number,
  zone: DnsZone,
): DnsReply {
  if (isMalformed || question === undefined) return { rcode: "FORMERR" };
  if (edns !== undefined && edns.version > 0) return { rcode: "BADVERS" };
  if (question.type === "AXFR" || question.type === "IXFR") return { rcode: "NOTIMP" };
  if (question.class !== dnsClassInternet) return { rcode: "REFUSED" };
  const remainingBytes =
    maxBytes -
    dnsHeaderBytes -
    question.section.bytes.length -
    (edns === undefined ? 0 : optRecordBytes);
  return lookUp(question, { ip, maxBytes: remainingBytes }, zone);
}

/** The client address and the number of bytes available for records. */
interface ResponseBudget {
  readonly ip: string;
  readonly maxBytes: number;
}

function lookUp(
  { name, type }: DnsQuestion,
  budget: ResponseBudget,
  { directory, domain, random, ttl }: DnsZone,
): DnsReply {
  if (directory === undefined) {
    const isInZone = `.${foldCase(name)}`.endsWith(`.${domain}`);
    return isInZone ? { rcode: "SERVFAIL", isProvisional: true } : { rcode: "REFUSED" };
  }
  const lookup = directory.find(name);
  if (lookup.kind === "foreign") return { rcode: "REFUSED" };
  const soa: DnsRecord = {
    name: lookup.kind === "reverse" ? name : domain,
    ttl,
    type: "SOA",
    data: { server: `ns.${domain}`, contact: `hostmaster.${domain}`, minimum: ttl },
  };
  // Include the SOA in negative responses. Without it, resolvers choose their own negative caching
  // TTL.
  const negative = { isAuthoritative: true, authorities: [soa] };
  if (lookup.kind === "unknown") return { rcode: "NXDOMAIN", ...negative };
  if (lookup.kind === "group") {
    const kind = resolveRecordType(type, lookup.targetSet);
    if (kind === undefined) return { rcode: "NOERROR", ...negative };
    const { targets, isTruncated } = selectTargets(lookup, kind, budget, random);
    if (targets.length === 0) return { rcode: "NOERROR", ...negative };
    const answers = targets.map((target) =>
      toTargetRecord(kind, lookup.targetSet, target, name, ttl),
    );
    const additionals = kind === "SRV" ? targets.map((target) => toAddressRecord(target, ttl)) : [];
    return { rcode: "NOERROR", isAuthoritative: true, isTruncated, answers, additionals };
  }
  const staticRecords: readonly DnsRecord[] =
    lookup.kind === "zone"
      ? [soa, { name, ttl, type: "NS", data: `ns.${domain}` }]
      : lookup.names.map((data) => ({ name, ttl, type: "PTR", data }));
  const matching = staticRecords.filter((record) => type === record.type || type === "ANY");
  if (matching.length === 0) return { rcode: "NOERROR", ...negative };
  // Agents on the same host share an address, so the PTR records may not all fit.
  let remainingBytes = budget.maxBytes;
  const answers = matching.filter((record) => {
    remainingBytes -= getDnsRecordBytes(record);
    return remainingBytes >= 0;
  });
  const isTruncated = answers.length < matching.length;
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
function selectTargets(
  { targetSet, maxTargets = Number.POSITIVE_INFINITY }: DnsTargetMatch,
  type: TargetRecordType,
  { ip, maxBytes }: ResponseBudget,
  random: RandomSource,
): { readonly targets: readonly DnsTarget[]; readonly isTruncated: boolean } {
  const { suspected, healthy } = targetSet.forType(type);
  let remainingBytes = maxBytes;
  let isTruncated = false;
  const take = (ring: readonly DnsTarget[], limit: number): DnsTarget[] => {
    const start =
      maxTargets < ring.length ? randomIntBelow(random, ring.length) : findRingStart(ring, ip);
    const selected: DnsTarget[] = [];
    while (selected.length < Math.min(limit, ring.length) && !isTruncated) {
      const target = ring[(start + selected.length) % ring.length] as DnsTarget;
      remainingBytes -= getDnsRecordBytes(toTargetRecord(type, targetSet, target, "", 0));
      isTruncated = remainingBytes < 0;
      if (!isTruncated) selected.push(target);
    }
    shuffle(random, selected);
    return selected;
  };
  const first = take(healthy, maxTargets);
  const targets = [...first, ...take(suspected, maxTargets - first.length)];
  return { targets, isTruncated };
}

/** Returns the index of the first target at or after the client's position on the hash ring. */
function findRingStart(ring: readonly DnsTarget[], ip: string): number {
  const point = computeHashRingPosition(ip);
  return binarySearch(0, ring.length, (index) => (ring[index] as DnsTarget).hash >= point);
}

/**
 * Maps a query type to a record type. ANY is answered with addresses only (RFC 8482 section 4.1).
 */
function resolveRecordType(
  type: DnsRecordTypeName | undefined,
  targetSet: DnsTargetSet,
): TargetRecordType | undefined {
  if (type === "A" || type === "AAAA" || type === "SRV") return type;
  if (type !== "ANY") return undefined;
  const { suspected, healthy } = targetSet.forType("A");
  return healthy.length + suspected.length > 0 ? "A" : "AAAA";
}

function toTargetRecord(
  type: TargetRecordType,
  targetSet: DnsTargetSet,
  dnsTarget: DnsTarget,
  name: string,
  ttl: number,
): DnsRecord {
  const { ip, port = 0, target } = dnsTarget;
  if (type !== "SRV") return { name, ttl, type, data: ip };
  const data = { priority: 1, weight: targetSet.getSrvWeight(dnsTarget), port, target };
  return { name, ttl, type, data };
}

function toAddressRecord({ ip, target }: DnsTarget, ttl: number): DnsRecord {
  return { name: target, ttl, type: ip.length === 4 ? "A" : "AAAA", data: ip };
}

function getMaxResponseBytes({ edns }: DnsQuery, { isLocal, protocol }: DnsClientInfo): number {
  if (protocol === "tcp") return maxDnsMessageBytes;
  if (edns === undefined) return classicUdpBytes;
  const limit = isLocal ? loopbackUdpBytes : safeUdpBytes;
  return Math.max(classicUdpBytes, Math.min(edns.maxBytes, limit));
}

function writeReply(
  { id, opcode, recursionDesired }: DnsHeader,
  { edns, question }: DnsQuery,
  reply: DnsReply,
  maxBytes: number,
): DnsResponse {
  const { rcode, isAuthoritative = false, isProvisional = false, isTruncated = false } = reply;
  const code = rcodes[rcode];
  const flags =
    0x8000 |
    (opcode << 11) |
    (isAuthoritative ? 0x400 : 0) |
    (isTruncated ? 0x200 : 0) |
    (recursionDesired ? 0x100 : 0) |
    (code & 15);
  const bytes = writeDnsMessage({
    id,
    flags,
    questionSection: question?.section ?? emptyQuestionSection,
    name: question?.name ?? "",
    answers: reply.answers ?? [],
    authorities: reply.authorities ?? [],
    additionals: reply.additionals ?? [],
    edns: edns && { maxBytes: safeUdpBytes, highRcode: code >> 4, dnssecOk: edns.dnssecOk },
    maxBytes,
  });
  return { bytes, rcode, isTruncated, isProvisional };
}
