import { encryptionNotEnforcedMessage } from "../../base/cluster/key-report.ts";
import { catchOperatorError } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import type { Bytes } from "../../base/units.ts";
import { emptyBytes } from "../../wire/bytes.ts";
import { DecodeError, tryDecode } from "../../wire/errors.ts";
import { Keyring } from "../../wire/keyring.ts";
import { decodeSerfMessage, encodeSerfMessage } from "../../wire/serf-codec.ts";
import type { KeyResponse } from "../../wire/serf-messages.ts";
import type { SerfBaseContext } from "../base-context.ts";

/** The operations that modify a keyring. */
export const keyChangeOperations = ["install", "use", "remove"] as const;

export type KeyChangeOperation = (typeof keyChangeOperations)[number];

/**
 * Minimum encoded size of a key, as in Serf. It gives an upper bound on the number of keys that fit
 * in a list-keys response.
 */
const minEncodedKeyBytes = 25;

const baseResponse: KeyResponse = {
  kind: "key-response",
  result: false,
  message: "",
  keys: undefined,
  primaryKey: "",
};

const failureMessages: Readonly<Record<KeyChangeOperation, string>> = {
  install: "Failed to install key",
  use: "Failed to change primary key",
  remove: "Failed to remove key",
};

/** Maximum number of changes that wait for the keyring to be saved. */
const maxQueuedKeyChanges = 64;

interface KeyChange {
  readonly operation: KeyChangeOperation;
  readonly key: Bytes;
  readonly respond: (response: Bytes) => void;
}

/**
 * Applies keyring changes one at a time, each only once it has been persisted. Serf keeps a key that
 * it failed to save, and then loses it on restart.
 */
export class KeyChangeHandler {
  readonly #ctx: SerfBaseContext;
  /** The first change is being saved. Bounded by {@link maxQueuedKeyChanges}. */
  readonly #queue: KeyChange[] = [];

  constructor(ctx: SerfBaseContext) {
    this.#ctx = ctx;
  }

  /** Calls `respond` with the encoded response, now or after the keyring has been saved. */
  handle(
    operation: KeyChangeOperation,
    request: Bytes | undefined,
    respond: KeyChange["respond"],
  ): void {
    const { config, log } = this.#ctx;
    const { keyring } = config;
    const refuse = (message: string): void => respond(failureResponse(log, message));
    const decoded = tryDecode(decodeSerfMessage, request ?? emptyBytes);
    if (decoded instanceof DecodeError || decoded.kind !== "key-request")
      refuse("Failed to decode key request");
    else if (keyring === undefined) refuse("No keyring to modify (encryption not enabled)");
    else if (!keyring.isEnforced) refuse(encryptionNotEnforcedMessage);
    else if (this.#queue.length >= maxQueuedKeyChanges)
      refuse("Too many changes are waiting for the keyring file; check its disk and try again");
    else {
      log.info({}, `Received ${operation}-key query`);
      this.#queue.push({ operation, key: Uint8Array.from(decoded.key ?? emptyBytes), respond });
      if (this.#queue.length === 1) this.#saveNext(keyring);
    }
  }

  #saveNext(keyring: Keyring): void {
    const [change] = this.#queue;
    if (change === undefined) return;
    const changed = new Keyring(keyring.keys());
    const refusal = catchOperatorError(() => changed[change.operation](change.key));
    if (refusal !== undefined) this.#finish(keyring, change, refusal.message);
    else this.#ctx.saveKeyring(changed.keys(), (error) => this.#finish(keyring, change, error));
  }

  #finish(
    keyring: Keyring,
    { key, operation, respond }: KeyChange,
    error: string | undefined,
  ): void {
    if (error === undefined) {
      keyring[operation](key);
      respond(encodeSerfMessage({ ...baseResponse, result: true }));
    } else {
      respond(failureResponse(this.#ctx.log, error, `${failureMessages[operation]}: ${error}`));
    }
    this.#queue.shift();
    this.#saveNext(keyring);
  }
}

/**
 * Returns the encoded response to a list-keys query, truncated until `fits` accepts it. Returns
 * undefined if not even one key fits.
 */
export function handleListKeys(
  ctx: SerfBaseContext,
  fits: (response: Bytes) => boolean,
): Bytes | undefined {
  const { config, log } = ctx;
  const { keyring } = config;
  if (keyring === undefined)
    return failureResponse(log, "Keyring is empty (encryption not enabled)");
  if (!keyring.isEnforced) return failureResponse(log, encryptionNotEnforcedMessage);
  log.info({}, "Received list-keys query");
  const keys = keyring.keys().map((key) => key.toBase64());
  const primaryKey = keyring.primary.toBase64();
  const full = encodeSerfMessage({ ...baseResponse, result: true, keys, primaryKey });
  if (fits(full)) return full;
  // Estimate how many keys can fit. Serf 0.9.4 panics if the keyring has fewer keys than this
  // estimate.
  const maxKeys = Math.floor(config.queryResponseSizeLimit / minEncodedKeyBytes);
  for (let count = Math.min(maxKeys, keys.length); count > 0; count -= 1) {
    const message = `truncated key list response, showing first ${count} of ${keys.length} keys`;
    const truncated = {
      ...baseResponse,
      result: true,
      message,
      primaryKey,
      keys: keys.slice(0, count),
    };
    const response = encodeSerfMessage(truncated);
    if (fits(response)) {
      log.warn({}, message);
      return response;
    }
  }
  log.error({}, "Failed to truncate response so that it fits into message");
  return undefined;
}

export function encodeKeyFailure(message: string): Bytes {
  return encodeSerfMessage({ ...baseResponse, message });
}

function failureResponse(log: StructuredLogger, message: string, logMessage = message): Bytes {
  log.error({}, logMessage);
  return encodeKeyFailure(message);
}
