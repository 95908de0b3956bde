import { bytesEqual } from "../base/cluster/address.ts";
import { OperatorError } from "../base/errors.ts";
import type { Bytes } from "../base/units.ts";

/**
 * Relaxes encryption while a running cluster is switched to it (memberlist's GossipVerifyIncoming and
 * GossipVerifyOutgoing). Both default to true.
 */
interface EncryptionPolicy {
  readonly verifyIncoming?: boolean;
  readonly verifyOutgoing?: boolean;
}

/**
 * The encryption keys of a cluster. The keyring is never empty. The first key is the primary and is
 * used to encrypt; all keys are tried for decryption.
 *
 * The codec shares the keyring with its owner, so changes take effect with the next packet. {@link
 * install}, {@link use} and {@link remove} use memberlist's error messages because those are sent
 * in key query responses.
 */
export class Keyring {
  /** Whether unencrypted messages are rejected. */
  readonly verifyIncoming: boolean;
  /** Whether outgoing messages are encrypted. */
  readonly verifyOutgoing: boolean;
  /**
   * Private, immutable copies of the keys. The list stays short because operators install keys one
   * at a time.
   */
  #keys: readonly Bytes[] = [];

  /** The first key becomes the primary. Duplicates are ignored. */
  constructor(keys: readonly Bytes[], policy: EncryptionPolicy = {}) {
    this.verifyIncoming = policy.verifyIncoming ?? true;
    this.verifyOutgoing = policy.verifyOutgoing ?? true;
    if (keys.length === 0) throw new OperatorError("keyring must contain at least one key");
    for (const key of keys) this.install(key);
  }

  /** Whether only holders of a key can communicate with this node. */
  get isEnforced(): boolean {
    return this.verifyIncoming && this.verifyOutgoing;
  }

  get primary(): Bytes {
    return this.#keys[0] as Bytes;
  }

  /** Returns all keys, primary first. The returned array is never mutated. */
  keys(): readonly Bytes[] {
    return this.#keys;
  }

  /** Adds a key for decryption. Does nothing if the key is already installed. */
  install(key: Bytes): void {
    const isAesKey = [16, 24, 32].includes(key.length);
    if (!isAesKey) throw new OperatorError("key size must be 16, 24 or 32 bytes");
    if (!this.#has(key)) this.#keys = [...this.#keys, Uint8Array.from(key)];
  }

  /** Makes an installed key the primary. */
  use(key: Bytes): void {
    if (!this.#has(key)) throw new OperatorError("Requested key is not in the keyring");
    const secondaries = this.#keys.filter((installed) => !bytesEqual(installed, key));
    this.#keys = [Uint8Array.from(key), ...secondaries];
  }

  /** Removes a key if it is installed. Throws if it is the primary. */
  remove(key: Bytes): void {
    if (bytesEqual(key, this.primary)) {
      throw new OperatorError("Removing the primary key is not allowed");
    }
    this.#keys = this.#keys.filter((installed) => !bytesEqual(installed, key));
  }

  #has(key: Bytes): boolean {
    return this.#keys.some((installed) => bytesEqual(installed, key));
  }
}
