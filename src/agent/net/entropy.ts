import { randomFillSync } from "node:crypto";
import type { Bytes } from "../../base/units.js";

const nonceBytes = 12;
const poolBytes = 256 * nonceBytes;

/** Drawn many at a time, because each draw costs more than the bytes. */
const pool = new Uint8Array(poolBytes);
let used = poolBytes;

/** A nonce for encryption, which is the caller's: unpredictable, and with 96 random bits never the same twice. */
export function nonce(): Bytes {
  if (used === poolBytes) {
    randomFillSync(pool);
    used = 0;
  }
  used += nonceBytes;
  return pool.slice(used - nonceBytes, used);
}
