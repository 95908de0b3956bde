import type { Bytes } from "../base/units.ts";
import { encodeLabel } from "./names.ts";
import { dnsHeaderBytes, type QuestionSection } from "./read-message.ts";
import {
  type DnsRecord,
  type DnsRecordTypeName,
  dnsClassInternet,
  dnsRecordTypeCodes,
  dnssecOkFlag,
  optRecordType,
} from "./records.ts";

export interface OutgoingDnsMessage {
  readonly id: number;
  readonly flags: number;
  readonly questionSection: QuestionSection;
  /** Name of the first question, used as a compression target. */
  readonly name: string;
  /**
   * The answer records, which are always written in full. The caller must check with {@link
   * getDnsRecordBytes} that they fit.
   */
  readonly answers: readonly DnsRecord[];
  readonly authorities?: readonly DnsRecord[];
  /** The additional records. Those that do not fit are omitted. */
  readonly additionals?: readonly DnsRecord[];
  /** If undefined, no OPT record is written. */
  readonly edns?: OutgoingEdns | undefined;
  readonly maxBytes: number;
}

interface OutgoingEdns {
  /** Our UDP payload size. */
  readonly maxBytes: number;
  /** The upper bits of the rcode. */
  readonly highRcode: number;
  readonly dnssecOk: boolean;
}

/** Size of the trailing OPT record. */
export const optRecordBytes = 11;

/** Maximum size of a DNS message. */
export const maxDnsMessageBytes = 65_535;

/** Encodes a question section with a single question of class IN. */
export function encodeQuestionSection(name: string, type: DnsRecordTypeName): QuestionSection {
  const writer = new DnsWriter(0, maxDnsMessageBytes);
  writer.writeName(name, false);
  writer.writeUint16(dnsRecordTypeCodes[type]);
  writer.writeUint16(dnsClassInternet);
  return { count: 1, bytes: writer.finish([]) };
}

/** Returns the encoded size of a record whose owner name is a pointer to the question. */
export function getDnsRecordBytes(record: DnsRecord): number {
  const fixed = 2 + 10;
  switch (record.type) {
    case "A":
      return fixed + 4;
    case "AAAA":
      return fixed + 16;
    case "NS":
    case "PTR":
      return fixed + Buffer.byteLength(record.data) + 2;
    case "SRV":
      return fixed + 6 + Buffer.byteLength(record.data.target) + 2;
    default:
      return fixed + 255;
  }
}

export function writeDnsMessage(message: OutgoingDnsMessage): Buffer {
  const {
    additionals = [],
    answers,
    questionSection,
    authorities = [],
    edns,
    flags,
    id,
    name,
  } = message;
  const writer = new DnsWriter(
    dnsHeaderBytes,
    message.maxBytes - (edns === undefined ? 0 : optRecordBytes),
  );
  writer.registerName(name, dnsHeaderBytes);
  writer.writeBytes(questionSection.bytes);
  for (const record of answers) writer.writeRecord(record);
  for (const record of authorities) writer.writeRecord(record);
  let added = 0;
  while (added < additionals.length && writer.tryWriteRecord(additionals[added] as DnsRecord)) {
    added += 1;
  }
  if (edns !== undefined) writer.writeOpt(edns);
  const counts = [questionSection.count, answers.length, authorities.length];
  return writer.finish([id, flags, ...counts, added + (edns === undefined ? 0 : 1)]);
}

/** Highest offset that a compression pointer can address. */
const maxPointer = 0x3fff;

/**
 * Buffer shared by all writers; each finished message is copied out. It has room for records that
 * overflow the limit and are rolled back.
 */
const scratch = Buffer.alloc(2 * maxDnsMessageBytes);

class DnsWriter {
  readonly #limit: number;
  #offset: number;
  /** Offsets of the names and name suffixes written so far, for compression. */
  readonly #nameOffsets = new Map<string, number>();

  constructor(start: number, limit: number) {
    this.#offset = start;
    this.#limit = limit;
  }

  finish(header: readonly number[]): Buffer {
    for (const [index, value] of header.entries()) scratch.writeUInt16BE(value, 2 * index);
    return Buffer.from(scratch.subarray(0, this.#offset));
  }

  /** Registers a name that is already encoded at offset `at` as a compression target. */
  registerName(name: string, at: number): void {
    let [rest, offset] = [name, at];
    while (rest !== "") {
      this.#nameOffsets.set(rest, offset);
      const end = endOfLabel(rest);
      offset += 1 + encodeLabel(rest.slice(0, end)).length;
      rest = rest.slice(end + 1);
    }
  }

  tryWriteRecord(record: DnsRecord): boolean {
    const start = this.#offset;
    this.writeRecord(record);
    if (this.#offset <= this.#limit) return true;
    this.#offset = start;
    return false;
  }

  writeRecord(record: DnsRecord): void {
    this.writeName(record.name);
    this.writeUint16(dnsRecordTypeCodes[record.type]);
    this.writeUint16(dnsClassInternet);
    this.#writeUint32(record.ttl);
    const lengthAt = this.#offset;
    this.#offset += 2;
    this.#writeData(record);
    scratch.writeUInt16BE(this.#offset - lengthAt - 2, lengthAt);
  }

  writeOpt({ dnssecOk, highRcode, maxBytes }: OutgoingEdns): void {
    this.#writeByte(0);
    this.writeUint16(optRecordType);
    this.writeUint16(maxBytes);
    this.#writeUint32(highRcode * 0x1000000 + (dnssecOk ? dnssecOkFlag : 0));
    this.writeUint16(0);
  }

  /** Writes a name, using a compression pointer for a known suffix if `allowCompression` is set. */
  writeName(name: string, allowCompression = true): void {
    let rest = name;
    while (rest !== "") {
      const pointer = this.#nameOffsets.get(rest);
      if (pointer !== undefined && allowCompression) {
        this.writeUint16(0xc000 | pointer);
        return;
      }
      if (pointer === undefined && this.#offset <= maxPointer)
        this.#nameOffsets.set(rest, this.#offset);
      const end = endOfLabel(rest);
      const label = encodeLabel(rest.slice(0, end));
      this.#writeByte(label.length);
      this.writeBytes(label);
      rest = rest.slice(end + 1);
    }
    this.#writeByte(0);
  }

  writeBytes(bytes: Bytes): void {
    scratch.set(bytes, this.#offset);
    this.#offset += bytes.length;
  }

  writeUint16(value: number): void {
    scratch[this.#offset] = value >> 8;
    scratch[this.#offset + 1] = value;
    this.#offset += 2;
  }

  #writeData(record: DnsRecord): void {
    switch (record.type) {
      case "A":
      case "AAAA":
        this.writeBytes(record.data);
        return;
      case "NS":
      case "PTR":
        this.writeName(record.data);
        return;
      case "TXT":
        for (const text of record.data) this.#writeString(text);
        return;
      case "SRV": {
        const { port, priority, target, weight } = record.data;
        this.writeUint16(priority);
        this.writeUint16(weight);
        this.writeUint16(port);
        // RFC 2782 forbids compressing the target, and Go rejects responses that do.
        this.writeName(target, false);
        return;
      }
      case "SOA": {
        const { contact, minimum, server } = record.data;
        this.writeName(server);
        this.writeName(contact);
        // The zone is never transferred, so the serial and the refresh, retry and expire values are
        // arbitrary.
        for (const value of [1, 3_600, 600, 86_400, minimum]) this.#writeUint32(value);
        return;
      }
    }
  }

  /** Writes a length-prefixed string. */
  #writeString(text: string): void {
    const length = scratch.write(text, this.#offset + 1, 255);
    scratch[this.#offset] = length;
    this.#offset += 1 + length;
  }

  #writeByte(value: number): void {
    scratch[this.#offset] = value;
    this.#offset += 1;
  }

  #writeUint32(value: number): void {
    scratch.writeUInt32BE(value, this.#offset);
    this.#offset += 4;
  }
}

function endOfLabel(name: string): number {
  const dot = name.indexOf(".");
  return dot < 0 ? name.length : dot;
}
