import type { Bytes } from "../base/units.js";

/** The types that are read and written; of others only the question is known. */
export const typeNumbers = {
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

/** The record that says what a sender can do (RFC 6891). */
export const optType = 41;
export const classIn = 1;

export type TypeName = keyof typeof typeNumbers;

/** Where a service is (RFC 2782). */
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
      /** `minimum`: how long it may be remembered that something does not exist, in seconds. */
      readonly data: {
        readonly server: string;
        readonly contact: string;
        readonly minimum: number;
      };
    };

/**
 * What is said of a name. Names are written without the dot at their end; a dot or backslash inside a label
 * has a backslash before it. `ttl` is in seconds.
 */
export type DnsRecord = { readonly name: string; readonly ttl: number } & RecordData;
