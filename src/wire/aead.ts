import { type CipherGCMTypes, createCipheriv, createDecipheriv } from "node:crypto";
import { assert } from "../base/errors.ts";
import type { Bytes } from "../base/units.ts";
import { toUint8Array } from "./bytes.ts";
import { AuthenticationError, DecodeError } from "./errors.ts";
import { resemblesPlaintextFrame } from "./frame-heuristics.ts";
import type { Keyring } from "./keyring.ts";

/*
 * AES-GCM encryption as used by memberlist. An encrypted payload consists of version, nonce,
 * ciphertext and authentication tag. Version 0 pads the plaintext to a whole number of blocks. Only
 * nodes that speak memberlist protocol 1 send it, but every node can decrypt it.
 */

const versionBytes = 1;
const nonceBytes = 12;
const tagBytes = 16;
const blockBytes = 16;
const headerBytes = versionBytes + nonceBytes;

/** Number of bytes that encryption version 1 adds to a payload. */
export const encryptionOverheadBytes = headerBytes + tagBytes;

/**
 * Minimum overhead in bytes, indexed by encryption version. Version 0 always has at least one
 * padded block.
 */
const overheadByVersion = [encryptionOverheadBytes + blockBytes, encryptionOverheadBytes];

/**
 * Encrypts `plaintext` with the primary key, using encryption version 1. `nonce` must be 12 bytes
 * and must never be reused with the same key. `aad` is authenticated but not included in the
 * result.
 */
export function encryptPayload(
  keyring: Keyring,
  nonce: Bytes,
  plaintext: Bytes,
  aad: Bytes,
): Bytes {
  assert(nonce.length === nonceBytes, "the nonce must be 12 bytes long");
  const cipher = createCipheriv(cipherName(keyring.primary), keyring.primary, nonce);
  cipher.setAAD(aad);
  const payload = new Uint8Array(encryptionOverheadBytes + plaintext.length);
  payload[0] = 1;
  payload.set(nonce, versionBytes);
  payload.set(cipher.update(plaintext), headerBytes);
  cipher.final();
  payload.set(cipher.getAuthTag(), headerBytes + plaintext.length);
  return payload;
}

/**
 * Decrypts a payload of version 0 or 1, trying each key in the keyring, starting with the primary.
 */
export function decryptPayload(keyring: Keyring, payload: Bytes, aad: Bytes): Bytes {
  const version = payload[0];
  if (version === undefined) throw new AuthenticationError("Cannot decrypt empty payload", false);
  const overhead = overheadByVersion[version];
  if (overhead === undefined) {
    throw new AuthenticationError(
      `Unsupported encryption version ${version}`,
      resemblesPlaintextFrame(payload),
    );
  }
  if (payload.length < overhead) {
    throw new AuthenticationError(
      `Payload is too small to decrypt: ${payload.length}`,
      resemblesPlaintextFrame(payload),
    );
  }
  for (const key of keyring.keys()) {
    const plaintext = tryDecrypt(key, payload, aad);
    if (plaintext !== undefined) return version === 0 ? unpad(plaintext) : plaintext;
  }
  throw new AuthenticationError("No installed keys could decrypt the message", true);
}

function tryDecrypt(key: Bytes, payload: Bytes, aad: Bytes): Bytes | undefined {
  const nonce = payload.subarray(versionBytes, headerBytes);
  const decipher = createDecipheriv(cipherName(key), key, nonce, { authTagLength: tagBytes });
  decipher.setAAD(aad);
  decipher.setAuthTag(payload.subarray(payload.length - tagBytes));
  const plaintext = decipher.update(payload.subarray(headerBytes, payload.length - tagBytes));
  try {
    decipher.final();
  } catch {
    // final() can only fail on a tag mismatch here, which means a wrong key or corrupted data.
    return undefined;
  }
  return toUint8Array(plaintext);
}

/** Removes PKCS #7 padding. Like memberlist, this looks only at the last byte. */
function unpad(padded: Bytes): Bytes {
  const length = padded.length - (padded[padded.length - 1] ?? 0);
  if (length < 0) throw new DecodeError("malformed", "Padding is longer than the message", true);
  return padded.subarray(0, length);
}

function cipherName({ length }: Bytes): CipherGCMTypes {
  assert(
    length === 16 || length === 24 || length === 32,
    "keyring keys must be 16, 24 or 32 bytes long",
  );
  return `aes-${8 * length}-gcm` as CipherGCMTypes;
}
