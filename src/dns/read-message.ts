import type { Bytes } from "../base/units.ts";
import { decodeLabel } from "./names.ts";
import {
  type DnsRecord,
  type DnsRecordTypeName,
  dnsRecordTypeCodes,
  dnssecOkFlag,
  optRecordType,
} from "./records.ts";

export interface DnsQuestion {
  readonly name: string;
  /** Undefined for a type that this server does not support. */
  readonly type: DnsRecordTypeName | undefined;
  readonly class: number;
}

/** The raw question section, which a response must echo. */
export interface QuestionSection {
  readonly count: number;
  readonly bytes: Bytes;
}

export const emptyQuestionSection: QuestionSection = { count: 0, bytes: new Uint8Array() };

export interface DnsMessage {
  readonly questions: readonly DnsQuestion[];
  readonly questionSection: QuestionSection;
  /** The records of all sections, in order. Records of unknown types are omitted. */
  readonly records: readonly DnsRecord[];
  /** The sender's EDNS parameters, or undefined if it sent none. */
  readonly edns: EdnsParameters | undefined;
}

/** The contents of an OPT record (RFC 6891). */
interface EdnsParameters {
  readonly maxBytes: number;
  readonly version: number;
  /** The DO bit (RFC 3225). */
  readonly dnssecOk: boolean;
}

/** The parts of a query that a response refers to. They are kept if a later part is malformed. */
export interface DnsQuery extends Pick<DnsMessage, "edns"> {
  /** The question and its bytes. Undefined unless there is exactly one and it is well-formed. */
  readonly question: (DnsQuestion & { readonly section: QuestionSection }) | undefined;
  readonly isMalformed: boolean;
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
  const reader = new DnsReader(packet);
  return reader.read() ? reader.message : undefined;
}

/** Parses as much of a query as possible. Runs in linear time for any input. */
export function readDnsQuery(packet: Bytes): DnsQuery {
  const reader = new DnsReader(packet);
  const isMalformed = !reader.read();
  const { edns, questions, questionSection: section } = reader.message;
  const question = section.count === 1 ? questions[0] : undefined;
  return { edns, isMalformed, question: question && { ...question, section } };
}

/**
 * Sentinel that the reader throws for a malformed packet and that its `read` method catches. It is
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
  readonly #questions: DnsQuestion[] = [];
  #questionSection = emptyQuestionSection;
  readonly #records: DnsRecord[] = [];
  #edns: EdnsParameters | undefined;

  constructor({ buffer, byteOffset, length }: Bytes) {
    this.#bytes = Buffer.from(buffer, byteOffset, length);
  }

  /** The parts of the message that have been read. */
  get message(): DnsMessage {
    return {
      questions: this.#questions,
      questionSection: this.#questionSection,
      records: this.#records,
      edns: this.#edns,
    };
  }

  /** Reads the message. Returns false if it is malformed. */
  read(): boolean {
    try {
      this.#readSections();
      return true;
    } catch (error) {
      if (error === malformedError) return false;
      throw error;
    }
  }

  #readSections(): void {
    const [count = 0, answers = 0, authorities = 0, additionals = 0] = [4, 6, 8, 10].map((offset) =>
      this.#bytes.readUInt16BE(offset),
    );
    // The counts need no upper bound, because parsing fails as soon as it reaches the end of the
    // packet.
    while (this.#questions.length < count) this.#questions.push(this.#readQuestion());
    this.#questionSection = { count, bytes: this.#bytes.subarray(dnsHeaderBytes, this.#offset) };
    for (let remaining = answers + authorities + additionals; remaining > 0; remaining -= 1) {
      const record = this.#readRecord(remaining <= additionals);
      if (record !== undefined) this.#records.push(record);
    }
  }

  #readQuestion(): DnsQuestion {
    const name = this.#readName();
    const type = typeNames.get(this.#readUint16());
    return { name, type, class: this.#readUint16() };
  }

  #readRecord(isAdditional: boolean): DnsRecord | undefined {
    const name = this.#readName();
    const typeNumber = this.#readUint16();
    const recordClass = this.#readUint16();
    const ttl = this.#readUint32();
    const end = this.#readUint16() + this.#offset;
    if (typeNumber === optRecordType) {
      // A message has at most one OPT record, which belongs to the root name and is in the
      // additional section (RFC 6891 section 6.1).
      const isValid = this.#edns === undefined && name === "" && isAdditional;
      const dnssecOk = (ttl & dnssecOkFlag) !== 0;
      this.#edns ??= { maxBytes: recordClass, version: (ttl >> 16) & 0xff, dnssecOk };
      if (!isValid) throw malformedError;
    }
    if (end > this.#bytes.length) throw malformedError;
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
      // The limit includes this label's length byte and the root label.
      if (length > 63 || offset + length + 2 - start > maxNameBytes) throw malformedError;
      labels.push(this.#readLabel(offset + 1, offset + 1 + length));
      offset += 1 + length;
    }
  }

  #readLabel(from: number, to: number): string {
    if (to > this.#bytes.length) throw malformedError;
    return decodeLabel(this.#bytes.subarray(from, to));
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
