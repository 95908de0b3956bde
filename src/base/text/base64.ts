import type { Bytes } from "../units.js";

/** Node.js and browsers both have this global, but this layer compiles without their types. */
declare function btoa(latin1: string): string;

/** Encodes a key or another short value as padded base64 with the standard alphabet. */
export function encodeBase64(bytes: Bytes): string {
  return btoa(String.fromCharCode(...bytes));
}
