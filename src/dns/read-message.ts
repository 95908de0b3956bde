import type { Bytes } from "../base/units.js";
import { type DnsRecord, optType, type TypeName, typeNumbers } from "./records.js";

export interface DnsQuestion {
  readonly name: string;
  /** undefined: one of which there are no records here. */
  readonly type: TypeName | undefined;
  /** Without the highest bit, which means something else in multicast DNS. */
  readonly class: number;
}

/** The questions of a message as they came, for an answer to repeat. */
export interface QuestionSection {
  readonly count: number;
  readonly bytes: Bytes;
}

export interface DnsMessage {
  readonly questions: readonly DnsQuestion[];
  readonly asked: QuestionSection;
  /** Of all sections, in order; those of unknown types are left out. */
  readonly records: readonly DnsRecord[];
  /** What the sender can take beyond RFC 1035 (RFC 6891); undefined: nothing. */
  readonly edns: { readonly maxBytes: number; readonly version: number } | undefined;
}

export const headerBytes = 12;

/** The first 12 bytes. */
export interface Header {
  readonly id: number;
  readonly isResponse: boolean;
  /** 0: a question. */
  readonly opcode: number;
  readonly recursionDesired: boolean;
}

/** undefined if there are fewer bytes than a header has. */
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

/** A whole message; undefined if it is none. Takes time in proportion to its length, whatever it says. */
export function readMessage(packet: Bytes): DnsMessage | undefined {
  try {
    return new DnsReader(packet).read();
  } catch (thrown) {
    if (thrown === malformed) return undefined;
    throw thrown;
  }
}

/** Thrown inside this file alone; it is one object, as a trace for each bad packet would cost more than the packet. */
const malformed = new Error("malformed");

const typeNames = new Map(
  Object.entries(typeNumbers).map(([name, number]) => [number as number, name as TypeName]),
);

/** RFC 1035 section 2.3.4; a name has no more labels than this allows. */
const maxNameBytes = 255;
const maxHops = maxNameBytes / 2;

class DnsReader {
  readonly #bytes: Buffer;
  #at = headerBytes;
  /** Names to which others point, by where they begin: however many do, each is read once. */
  readonly #names = new Map<number, string>();
  #edns: DnsMessage["edns"];

  constructor({ buffer, byteOffset, length }: Bytes) {
    this.#bytes = Buffer.from(buffer, byteOffset, length);
  }

  read(): DnsMessage {
    const [count = 0, ...others] = [4, 6, 8, 10].map((at) => this.#bytes.readUInt16BE(at));
    const questions: DnsQuestion[] = [];
    // More than there is room for end where the bytes end.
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

  /** `hops`: how often it may be continued elsewhere. */
  #nameAt(start: number, hops: number): { readonly name: string; readonly end: number } {
    const labels: string[] = [];
    let at = start;
    for (;;) {
      const length = this.#byte(at);
      if (length === 0) return { name: labels.join("."), end: at + 1 };
      if (length >= 0xc0) {
        const target = ((length & 0x3f) << 8) | this.#byte(at + 1);
        // Only what was said before can be pointed to, so that this ends.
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
