import type { Bytes } from "../base/units.js";
import {
  type DnsRecord,
  type DnsRecordTypeName,
  dnsRecordTypeCodes,
  optRecordType,
} from "./records.js";

export interface DnsQuestion {
  readonly name: string;
  /** Undefined for a type that this server does not support. */
  readonly type: DnsRecordTypeName | undefined;
  /** The class without its top bit, which multicast DNS uses as a flag. */
  readonly class: number;
}

/** The raw question section, which a response must echo. */
export interface QuestionSection {
  readonly count: number;
  readonly bytes: Bytes;
}

export interface DnsMessage {
  readonly questions: readonly DnsQuestion[];
  readonly questionSection: QuestionSection;
  /** The records of all sections, in order. Records of unknown types are omitted. */
  readonly records: readonly DnsRecord[];
  /** The sender's EDNS parameters (RFC 6891), or undefined if it sent none. */
  readonly edns: { readonly maxBytes: number; readonly version: number } | undefined;
}

export const dnsHeaderBytes = 12;

/** The fixed 12-byte message header. */
export interface DnsHeader {
  readonly id: number;
  readonly isResponse: boolean;
  /** 0 is a standard query. */
  readonly opcode: number;
  readonly recursionDesired: boolean;
}

/** Parses the header. Returns undefined if the packet is too short. */
export function readDnsHeader(packet: Bytes): DnsHeader | undefined {
  if (packet.length < dnsHeaderBytes) return undefined;
  const [high, low, flags] = packet as Bytes & [number, number, number];
  return {
    id: (high << 8) | low,
    isResponse: flags >= 0x80,
    opcode: (flags >> 3) & 15,
    recursionDesired: (flags & 1) === 1,
  };
}

/** Parses a message, or returns undefined if it is malformed. Runs in linear time for any input. */
export function readDnsMessage(packet: Bytes): DnsMessage | undefined {
  try {
    return new DnsReader(packet).read();
  } catch (error) {
    if (error === malformedError) return undefined;
    throw error;
  }
}

/**
 * Sentinel that the reader throws for a malformed packet and that `readDnsMessage` catches. It is
 * reused because capturing a stack trace would cost more than parsing the packet.
 */
const malformedError = new Error("malformed");

const typeNames = new Map(
  Object.entries(dnsRecordTypeCodes).map(([name, number]) => [
    number as number,
    name as DnsRecordTypeName,
  ]),
);

/** Maximum name length (RFC 1035 section 2.3.4), which also bounds the number of labels. */
const maxNameBytes = 255;
const maxPointerHops = maxNameBytes / 2;

class DnsReader {
  readonly #bytes: Buffer;
  #offset = dnsHeaderBytes;
  /** Cache of compression pointer targets by offset, so that each is parsed only once. */
  readonly #names = new Map<number, string>();
  #edns: DnsMessage["edns"];

  constructor({ buffer, byteOffset, length }: Bytes) {
    this.#bytes = Buffer.from(buffer, byteOffset, length);
  }

  read(): DnsMessage {
    const [count = 0, ...recordCounts] = [4, 6, 8, 10].map((offset) =>
      this.#bytes.readUInt16BE(offset),
    );
    const questions: DnsQuestion[] = [];
    // The count needs no upper bound, because parsing fails as soon as it reaches the end of the
    // packet.
    for (let remaining = count; remaining > 0; remaining -= 1) questions.push(this.#readQuestion());
    const questionSection = { count, bytes: this.#bytes.subarray(dnsHeaderBytes, this.#offset) };
    const records: DnsRecord[] = [];
    for (
      let remaining = recordCounts.reduce((sum, n) => sum + n, 0);
      remaining > 0;
      remaining -= 1
    ) {
      const record = this.#readRecord();
      if (record !== undefined) records.push(record);
    }
    return { questions, questionSection, records, edns: this.#edns };
  }

  #readQuestion(): DnsQuestion {
    const name = this.#readName();
    const type = typeNames.get(this.#readUint16());
    return { name, type, class: this.#readUint16() & 0x7fff };
  }

  #readRecord(): DnsRecord | undefined {
    const name = this.#readName();
    const typeNumber = this.#readUint16();
    const recordClass = this.#readUint16();
    const ttl = this.#readUint32();
    const end = this.#readUint16() + this.#offset;
    if (end > this.#bytes.length) throw malformedError;
    if (typeNumber === optRecordType)
      this.#edns = { maxBytes: recordClass, version: (ttl >> 16) & 0xff };
    const record = this.#readData(name, ttl, typeNames.get(typeNumber), end);
    if (this.#offset > end) throw malformedError;
    this.#offset = end;
    return record;
  }

  #readData(
    name: string,
    ttl: number,
    type: DnsRecordTypeName | undefined,
    end: number,
  ): DnsRecord | undefined {
    switch (type) {
      case "A":
      case "AAAA": {
        const data = this.#bytes.subarray(this.#offset, end);
        if (data.length !== (type === "A" ? 4 : 16)) throw malformedError;
        return { name, ttl, type, data };
      }
      case "NS":
      case "PTR":
        return { name, ttl, type, data: this.#readName() };
      case "SRV": {
        const [priority, weight, port] = [
          this.#readUint16(),
          this.#readUint16(),
          this.#readUint16(),
        ];
        return { name, ttl, type, data: { priority, weight, port, target: this.#readName() } };
      }
      case "TXT": {
        const data: string[] = [];
        while (this.#offset < end) {
          const from = this.#offset + 1;
          this.#offset = from + this.#byteAt(this.#offset);
          if (this.#offset > end) throw malformedError;
          data.push(this.#bytes.toString("utf8", from, this.#offset));
        }
        return { name, ttl, type, data };
      }
      default:
        return undefined;
    }
  }

  #readName(): string {
    const { end, name } = this.#readNameAt(this.#offset, maxPointerHops);
    this.#offset = end;
    return name;
  }

  /** Reads the name at `start`, following at most `hops` compression pointers. */
  #readNameAt(start: number, hops: number): { readonly name: string; readonly end: number } {
    const labels: string[] = [];
    let offset = start;
    for (;;) {
      const length = this.#byteAt(offset);
      if (length === 0) return { name: labels.join("."), end: offset + 1 };
      if (length >= 0xc0) {
        const target = ((length & 0x3f) << 8) | this.#byteAt(offset + 1);
        // Pointers may only point backwards, which rules out loops.
        if (target < dnsHeaderBytes || target >= start || hops < 1) throw malformedError;
        const rest = this.#names.get(target) ?? this.#readNameAt(target, hops - 1).name;
        this.#names.set(target, rest);
        if (rest !== "") labels.push(rest);
        const name = labels.join(".");
        if (name.length > 4 * maxNameBytes) throw malformedError;
        return { name, end: offset + 2 };
      }
      if (length > 63 || offset + length - start > maxNameBytes) throw malformedError;
      labels.push(this.#readLabel(offset + 1, offset + 1 + length));
      offset += 1 + length;
    }
  }

  #readLabel(from: number, to: number): string {
    if (to > this.#bytes.length) throw malformedError;
    const text = this.#bytes.toString("utf8", from, to);
    return /[.\\]/.test(text) ? text.replace(/[.\\]/g, "\\$&") : text;
  }

  #byteAt(offset: number): number {
    const byte = this.#bytes[offset];
    if (byte === undefined) throw malformedError;
    return byte;
  }

  #readUint16(): number {
    const value = (this.#byteAt(this.#offset) << 8) | this.#byteAt(this.#offset + 1);
    this.#offset += 2;
    return value;
  }

  #readUint32(): number {
    return this.#readUint16() * 0x10000 + this.#readUint16();
  }
}
