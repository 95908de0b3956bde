import type { Bytes } from "../base/units.ts";

/**
 * The supported record and query types. Questions of other types are parsed, but their records are
 * skipped.
 */
export const dnsRecordTypeCodes = {
  A: 1,
  NS: 2,
  SOA: 6,
  PTR: 12,
  TXT: 16,
  AAAA: 28,
  SRV: 33,
  IXFR: 251,
  AXFR: 252,
  ANY: 255,
} as const;

/** Type code of the EDNS OPT pseudo-record (RFC 6891). */
export const optRecordType = 41;
/** The DO bit in the TTL field of an OPT record (RFC 3225). */
export const dnssecOkFlag = 0x8000;
export const dnsClassInternet = 1;

export type DnsRecordTypeName = keyof typeof dnsRecordTypeCodes;

/** The data of an SRV record (RFC 2782). */
interface SrvData {
  readonly priority: number;
  readonly weight: number;
  readonly port: number;
  readonly target: string;
}

type RecordData =
  | { readonly type: "A" | "AAAA"; readonly data: Bytes }
  | { readonly type: "NS" | "PTR"; readonly data: string }
  | { readonly type: "TXT"; readonly data: readonly string[] }
  | { readonly type: "SRV"; readonly data: SrvData }
  | {
      readonly type: "SOA";
      /** `minimum` is the negative caching TTL, in seconds. */
      readonly data: {
        readonly server: string;
        readonly contact: string;
        readonly minimum: number;
      };
    };

/**
 * A resource record. Names are in the text form of names.ts and have no trailing dot.
 * `ttl` is in seconds.
 */
export type DnsRecord = { readonly name: string; readonly ttl: number } & RecordData;
