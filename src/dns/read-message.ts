import type { Bytes } from "../base/units.js";
import { type DnsRecord, optType, type TypeName, typeNumbers } from "./records.js";

export interface DnsQuestion {
  readonly name: string;
  /** Undefined for a type that this server does not support. */
  readonly type: TypeName | undefined;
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
  readonly asked: QuestionSection;
  /** The records of all sections, in order. Records of unknown types are omitted. */
  readonly records: readonly DnsRecord[];
  /** The sender's EDNS parameters (RFC 6891), or undefined if it sent none. */
  readonly edns: { readonly maxBytes: number; readonly version: number } | undefined;
}

export const headerBytes = 12;

/** The fixed 12-byte message header. */
export interface Header {
  readonly id: number;
  readonly isResponse: boolean;
  /** 0 is a standard query. */
  readonly opcode: number;
  readonly recursionDesired: boolean;
}

/** Parses the header. Returns undefined if the packet is too short. */
export function readHeader(packet: Bytes): Header | undefined {
  if (packet.length < headerBytes) return undefined;
  const [high, low, flags] = packet as Bytes & [number, number, number];
  return {
    id: (high << 8) | low,
    isResponse: flags >= 0x80,
    opcode: (flags >> 3) & 15,
    recursionDesired: (flags & 1) === 1,
  };
}

/** Parses a message, or returns undefined if it is malformed. Runs in linear time for any input. */
export function readMessage(packet: Bytes): DnsMessage | undefined {
  try {
    return new DnsReader(packet).read();
  } catch (thrown) {
    if (thrown === malformed) return undefined;
    throw thrown;
  }
}

/**
 * A sentinel that never escapes this file. It is reused because capturing a stack trace would cost
 * more than parsing the bad packet.
 */
const malformed = new Error("malformed");

const typeNames = new Map(
  Object.entries(typeNumbers).map(([name, number]) => [number as number, name as TypeName]),
);

/** Maximum name length (RFC 1035 section 2.3.4), which also bounds the number of labels. */
const maxNameBytes = 255;
const maxHops = maxNameBytes / 2;

class DnsReader {
  readonly #bytes: Buffer;
  #at = headerBytes;
  /** Cache of compression pointer targets by offset, so that each is parsed only once. */
  readonly #names = new Map<number, string>();
  #edns: DnsMessage["edns"];

  constructor({ buffer, byteOffset, length }: Bytes) {
    this.#bytes = Buffer.from(buffer, byteOffset, length);
  }

  read(): DnsMessage {
    const [count = 0, ...others] = [4, 6, 8, 10].map((at) => this.#bytes.readUInt16BE(at));
    const questions: DnsQuestion[] = [];
    // An inflated count is harmless: parsing fails at the end of the packet.
    for (let left = count; left > 0; left -= 1) questions.push(this.#question());
    const asked = { count, bytes: this.#bytes.subarray(headerBytes, this.#at) };
    const records: DnsRecord[] = [];
    for (let left = others.reduce((sum, one) => sum + one, 0); left > 0; left -= 1) {
      const record = this.#record();
      if (record !== undefined) records.push(record);
    }
    return { questions, asked, records, edns: this.#edns };
  }

  #question(): DnsQuestion {
    const name = this.#name();
    const type = typeNames.get(this.#number16());
    return { name, type, class: this.#number16() & 0x7fff };
  }

  #record(): DnsRecord | undefined {
    const name = this.#name();
    const number = this.#number16();
    const where = this.#number16();
    const ttl = this.#number32();
    const end = this.#number16() + this.#at;
    if (end > this.#bytes.length) throw malformed;
    if (number === optType) this.#edns = { maxBytes: where, version: (ttl >> 16) & 0xff };
    const record = this.#data(name, ttl, typeNames.get(number), end);
    if (this.#at > end) throw malformed;
    this.#at = end;
    return record;
  }

  #data(name: string, ttl: number, type: TypeName | undefined, end: number): DnsRecord | undefined {
    switch (type) {
      case "A":
      case "AAAA": {
        const data = this.#bytes.subarray(this.#at, end);
        if (data.length !== (type === "A" ? 4 : 16)) throw malformed;
        return { name, ttl, type, data };
      }
      case "NS":
      case "PTR":
        return { name, ttl, type, data: this.#name() };
      case "SRV": {
        const [priority, weight, port] = [this.#number16(), this.#number16(), this.#number16()];
        return { name, ttl, type, data: { priority, weight, port, target: this.#name() } };
      }
      case "TXT": {
        const data: string[] = [];
        while (this.#at < end) {
          const from = this.#at + 1;
          this.#at = from + this.#byte(this.#at);
          if (this.#at > end) throw malformed;
          data.push(this.#bytes.toString("utf8", from, this.#at));
        }
        return { name, ttl, type, data };
      }
      default:
        return undefined;
    }
  }

  #name(): string {
    const { end, name } = this.#nameAt(this.#at, maxHops);
    this.#at = end;
    return name;
  }

  /** Reads the name at `start`, following at most `hops` compression pointers. */
  #nameAt(start: number, hops: number): { readonly name: string; readonly end: number } {
    const labels: string[] = [];
    let at = start;
    for (;;) {
      const length = this.#byte(at);
      if (length === 0) return { name: labels.join("."), end: at + 1 };
      if (length >= 0xc0) {
        const target = ((length & 0x3f) << 8) | this.#byte(at + 1);
        // Pointers may only point backwards, which rules out loops.
        if (target < headerBytes || target >= start || hops < 1) throw malformed;
        const rest = this.#names.get(target) ?? this.#nameAt(target, hops - 1).name;
        this.#names.set(target, rest);
        if (rest !== "") labels.push(rest);
        const name = labels.join(".");
        if (name.length > 4 * maxNameBytes) throw malformed;
        return { name, end: at + 2 };
      }
      if (length > 63 || at + length - start > maxNameBytes) throw malformed;
      labels.push(this.#label(at + 1, at + 1 + length));
      at += 1 + length;
    }
  }

  #label(from: number, to: number): string {
    if (to > this.#bytes.length) throw malformed;
    const text = this.#bytes.toString("utf8", from, to);
    return /[.\\]/.test(text) ? text.replace(/[.\\]/g, "\\$&") : text;
  }

  #byte(at: number): number {
    const byte = this.#bytes[at];
    if (byte === undefined) throw malformed;
    return byte;
  }

  #number16(): number {
    const value = (this.#byte(this.#at) << 8) | this.#byte(this.#at + 1);
    this.#at += 2;
    return value;
  }

  #number32(): number {
    return this.#number16() * 0x10000 + this.#number16();
  }
}
