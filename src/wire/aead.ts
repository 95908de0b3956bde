import { type CipherGCMTypes, createCipheriv, createDecipheriv } from "node:crypto";
import { assert } from "../base/errors.js";
import type { Bytes } from "../base/units.js";
import { AuthenticationError, DecodeError } from "./errors.js";
import type { Keyring } from "./keyring.js";
import { plainBytes } from "./plain-bytes.js";

/*
 * AES-GCM encryption as used by memberlist. An encrypted payload consists of version, nonce,
 * ciphertext and authentication tag. Version 0 pads the plaintext to a whole number of blocks. Only
 * nodes that speak memberlist protocol 1 send it, but every node can decrypt it.
 */

const versionBytes = 1;
const nonceBytes = 12;
const tagBytes = 16;
const blockBytes = 16;
const headBytes = versionBytes + nonceBytes;

/** Number of bytes that encryption version 1 adds to a payload. */
export const boxOverheadBytes = headBytes + tagBytes;

/** Overhead by encryption version. Version 0 includes at least one padded block. */
const overheads = [boxOverheadBytes + blockBytes, boxOverheadBytes];

/**
 * Encrypts `plaintext` with the primary key, using encryption version 1. `nonce` must be 12 bytes
 * and must never be reused with the same key. `aad` is authenticated but not included in the
 * result.
 */
export function sealBox(keyring: Keyring, nonce: Bytes, plain: Bytes, data: Bytes): Bytes {
  assert(nonce.length === nonceBytes, "a nonce has 12 bytes");
  const cipher = createCipheriv(algorithmOf(keyring.primary), keyring.primary, nonce);
  cipher.setAAD(data);
  const box = new Uint8Array(boxOverheadBytes + plain.length);
  box[0] = 1;
  box.set(nonce, versionBytes);
  box.set(cipher.update(plain), headBytes);
  cipher.final();
  box.set(cipher.getAuthTag(), headBytes + plain.length);
  return box;
}

/**
 * Decrypts a payload of version 0 or 1, trying each key in the keyring, starting with the primary.
 */
export function openBox(keyring: Keyring, box: Bytes, data: Bytes): Bytes {
  const version = box[0];
  if (version === undefined) throw new AuthenticationError("Cannot decrypt empty payload");
  const overhead = overheads[version];
  if (overhead === undefined) {
    throw new AuthenticationError(`Unsupported encryption version ${version}`);
  }
  if (box.length < overhead) {
    throw new AuthenticationError(`Payload is too small to decrypt: ${box.length}`);
  }
  for (const key of keyring.keys()) {
    const plain = openWith(key, box, data);
    if (plain !== undefined) return version === 0 ? unpad(plain) : plain;
  }
  throw new AuthenticationError("No installed keys could decrypt the message");
}

function openWith(key: Bytes, box: Bytes, data: Bytes): Bytes | undefined {
  const nonce = box.subarray(versionBytes, headBytes);
  const decipher = createDecipheriv(algorithmOf(key), key, nonce, { authTagLength: tagBytes });
  decipher.setAAD(data);
  decipher.setAuthTag(box.subarray(box.length - tagBytes));
  const plain = decipher.update(box.subarray(headBytes, box.length - tagBytes));
  try {
    decipher.final();
  } catch {
    // final() can only fail on a tag mismatch here, which means a wrong key or corrupted data.
    return undefined;
  }
  return plainBytes(plain);
}

/** Removes PKCS #7 padding. Like memberlist, this looks only at the last byte. */
function unpad(padded: Bytes): Bytes {
  const length = padded.length - (padded[padded.length - 1] ?? 0);
  if (length < 0) throw new DecodeError("malformed", "Padding is longer than the message", true);
  return padded.subarray(0, length);
}

function algorithmOf({ length }: Bytes): CipherGCMTypes {
  assert(length === 16 || length === 24 || length === 32, "a keyring holds AES keys only");
  return `aes-${8 * length}-gcm` as CipherGCMTypes;
}
