import type { Bytes } from "../units.js";

/** Encodes bytes as padded base64 with the standard alphabet. */
export function encodeBase64(bytes: Bytes): string {
  return bytes.toBase64();
}
