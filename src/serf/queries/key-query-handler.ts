import { encryptionNotEnforcedMessage } from "../../base/cluster/key-report.js";
import { asOperatorErrorOrRethrow } from "../../base/errors.js";
import type { StructuredLogger } from "../../base/log.js";
import { encodeBase64 } from "../../base/text/base64.js";
import type { Bytes } from "../../base/units.js";
import { emptyBytes } from "../../wire/bytes.js";
import { DecodeError, tryDecode } from "../../wire/errors.js";
import { decodeSerfMessage, encodeSerfMessage } from "../../wire/serf-codec.js";
import type { KeyResponse } from "../../wire/serf-messages.js";
import type { SerfBaseContext } from "../base-context.js";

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

/**
 * Applies a keyring change and returns the encoded response. It reports success only once the
 * change has been persisted. Serf keeps a key that it failed to save, and then loses it on restart.
 */
export function handleKeyChange(
  ctx: SerfBaseContext,
  change: KeyChangeOperation,
  request: Bytes | undefined,
): Bytes {
  const { config, log } = ctx;
  const { keyring } = config;
  const decoded = tryDecode(decodeSerfMessage, request ?? emptyBytes);
  if (decoded instanceof DecodeError || decoded.kind !== "key-request") {
    return failureResponse(log, "Failed to decode key request");
  }
  if (keyring === undefined)
    return failureResponse(log, "No keyring to modify (encryption not enabled)");
  if (!keyring.isEnforced) return failureResponse(log, encryptionNotEnforcedMessage);
  log.info({}, `Received ${change}-key query`);
  const previousKeys = keyring.keys();
  try {
    keyring[change](decoded.key ?? emptyBytes);
    ctx.saveKeyring(keyring.keys());
  } catch (error) {
    const { message } = asOperatorErrorOrRethrow(error);
    keyring.restore(previousKeys);
    return failureResponse(log, message, `${failureMessages[change]}: ${message}`);
  }
  return encodeSerfMessage({ ...baseResponse, result: true });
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
  const keys = keyring.keys().map(encodeBase64);
  const primaryKey = encodeBase64(keyring.primary);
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
