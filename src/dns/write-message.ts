import type { Bytes } from "../base/units.js";
import { headerBytes, type QuestionSection } from "./read-message.js";
import { classIn, type DnsRecord, optType, type TypeName, typeNumbers } from "./records.js";

export interface OutgoingMessage {
  readonly id: number;
  readonly flags: number;
  readonly asked: QuestionSection;
  /** Name of the first question, used as a compression target. */
  readonly name: string;
  /** Always written in full. The caller must check with {@link getRecordSize} that they fit. */
  readonly answers: readonly DnsRecord[];
  readonly authorities?: readonly DnsRecord[];
  /** Written in order for as long as they fit. */
  readonly additionals?: readonly DnsRecord[];
  /**
   * Our UDP payload size and the upper bits of the rcode. If undefined, no OPT record is written.
   */
  readonly edns?: { readonly maxBytes: number; readonly highRcode: number } | undefined;
  readonly maxBytes: number;
}

export const nothingAsked: QuestionSection = { count: 0, bytes: new Uint8Array() };

/** Size of the trailing OPT record. */
export const ednsBytes = 11;

/** Maximum size of a DNS message. */
export const maxMessageBytes = 65_535;

/** Encodes a question section with a single question of class IN. */
export function question(name: string, type: TypeName): QuestionSection {
  const writer = new DnsWriter(0, maxMessageBytes);
  writer.name(name, false);
  writer.number16(typeNumbers[type]);
  writer.number16(classIn);
  return { count: 1, bytes: writer.message([]) };
}

/** Returns the encoded size of a record whose owner name is a pointer to the question. */
export function recordBytes(record: DnsRecord): number {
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

export function writeMessage(message: OutgoingMessage): Buffer {
  const { additionals = [], answers, asked, authorities = [], edns, flags, id, name } = message;
  const writer = new DnsWriter(
    headerBytes,
    message.maxBytes - (edns === undefined ? 0 : ednsBytes),
  );
  writer.know(name, headerBytes);
  writer.bytes(asked.bytes);
  for (const record of answers) writer.record(record);
  for (const record of authorities) writer.record(record);
  let added = 0;
  while (added < additionals.length && writer.recordIfFits(additionals[added] as DnsRecord)) {
    added += 1;
  }
  if (edns !== undefined) writer.edns(edns.maxBytes, edns.highRcode);
  const counts = [asked.count, answers.length, authorities.length];
  return writer.message([id, flags, ...counts, added + (edns === undefined ? 0 : 1)]);
}

/** Highest offset that a compression pointer can address. */
const maxPointer = 0x3fff;

/**
 * Buffer shared by all writers; each finished message is copied out. It has room for records that
 * overflow the limit and are rolled back.
 */
const scratch = Buffer.alloc(2 * maxMessageBytes);

class DnsWriter {
  readonly #limit: number;
  #at: number;
  /** Offsets of the names and name suffixes written so far, for compression. */
  readonly #known = new Map<string, number>();

  constructor(start: number, limit: number) {
    this.#at = start;
    this.#limit = limit;
  }

  message(header: readonly number[]): Buffer {
    for (const [index, value] of header.entries()) scratch.writeUInt16BE(value, 2 * index);
    return Buffer.from(scratch.subarray(0, this.#at));
  }

  /** Registers a name that is already encoded at offset `at` as a compression target. */
  know(name: string, at: number): void {
    if (name.includes("\\")) return;
    let [rest, place] = [name, at];
    while (rest !== "") {
      this.#known.set(rest, place);
      const end = endOfLabel(rest);
      place += 1 + Buffer.byteLength(rest.slice(0, end));
      rest = rest.slice(end + 1);
    }
  }

  recordIfFits(record: DnsRecord): boolean {
    const before = this.#at;
    this.record(record);
    if (this.#at <= this.#limit) return true;
    this.#at = before;
    return false;
  }

  record(record: DnsRecord): void {
    this.name(record.name);
    this.number16(typeNumbers[record.type]);
    this.number16(classIn);
    this.#number32(record.ttl);
    const lengthAt = this.#at;
    this.#at += 2;
    this.#data(record);
    scratch.writeUInt16BE(this.#at - lengthAt - 2, lengthAt);
  }

  edns(maxBytes: number, highRcode: number): void {
    this.#byte(0);
    this.number16(optType);
    this.number16(maxBytes);
    this.#number32(highRcode * 0x1000000);
    this.number16(0);
  }

  /** Writes a name, using a compression pointer for a known suffix if `allowCompression` is set. */
  name(name: string, mayPoint = true): void {
    let rest = name;
    while (rest !== "") {
      const known = this.#known.get(rest);
      if (known !== undefined && mayPoint) {
        this.number16(0xc000 | known);
        return;
      }
      if (known === undefined && this.#at <= maxPointer) this.#known.set(rest, this.#at);
      const end = endOfLabel(rest);
      this.#text(rest.slice(0, end));
      rest = rest.slice(end + 1);
    }
    this.#byte(0);
  }

  bytes(bytes: Bytes): void {
    scratch.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  number16(value: number): void {
    scratch[this.#at] = value >> 8;
    scratch[this.#at + 1] = value;
    this.#at += 2;
  }

  #data(record: DnsRecord): void {
    switch (record.type) {
      case "A":
      case "AAAA":
        this.bytes(record.data);
        return;
      case "NS":
      case "PTR":
        this.name(record.data);
        return;
      case "TXT":
        for (const text of record.data) this.#text(text);
        return;
      case "SRV": {
        const { port, priority, target, weight } = record.data;
        this.number16(priority);
        this.number16(weight);
        this.number16(port);
        // RFC 2782 forbids compressing the target, and Go rejects responses that do.
        this.name(target, false);
        return;
      }
      case "SOA": {
        const { contact, minimum, server } = record.data;
        this.name(server);
        this.name(contact);
        // The zone is never transferred, so the serial and the refresh, retry and expire values are
        // arbitrary.
        for (const value of [1, 3_600, 600, 86_400, minimum]) this.#number32(value);
        return;
      }
    }
  }

  /** Writes a length-prefixed string. */
  #text(text: string): void {
    const length = scratch.write(text, this.#at + 1, 255);
    scratch[this.#at] = length;
    this.#at += 1 + length;
  }

  #byte(value: number): void {
    scratch[this.#at] = value;
    this.#at += 1;
  }

  #number32(value: number): void {
    scratch.writeUInt32BE(value, this.#at);
    this.#at += 4;
  }
}

function endOfLabel(name: string): number {
  const dot = name.indexOf(".");
  return dot < 0 ? name.length : dot;
}
