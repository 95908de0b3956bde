import { randomFillSync } from "node:crypto";
import type { Bytes } from "../../../base/units.ts";

const nonceBytes = 12;
const poolBytes = 256 * nonceBytes;

/**
 * Pool of random bytes. It is refilled in batches, because per-call overhead dominates the cost of
 * generating a nonce.
 */
const pool = new Uint8Array(poolBytes);
let used = poolBytes;

/** Returns a fresh 96-bit random nonce for encryption. The caller owns the returned buffer. */
export function generateNonce(): Bytes {
  if (used === poolBytes) {
    randomFillSync(pool);
    used = 0;
  }
  used += nonceBytes;
  return pool.slice(used - nonceBytes, used);
}
