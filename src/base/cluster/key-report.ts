/** A cluster-wide keyring operation. */
export type KeyOperation = "install" | "use" | "remove" | "list";

/** The aggregated responses to a keyring operation. */
export interface KeyReport {
  /** Error or informational messages, keyed by member name. */
  readonly messages: ReadonlyMap<string, string>;
  /**
   * For `list`, the number of members that have each key installed, keyed by the base64-encoded
   * key.
   */
  readonly keys: ReadonlyMap<string, number>;
  /** Number of members that were queried. */
  readonly numNodes: number;
  readonly numResponses: number;
  readonly numErrors: number;
  /** Error message if the operation failed on some or all members, and undefined on success. */
  readonly error: string | undefined;
}

/**
 * The response of a member that does not enforce encryption to any key operation. Anyone could have
 * sent the request, and keys could cross the network in plaintext. Other agents match this text.
 */
export const encryptionNotEnforcedMessage =
  "key operations are disabled while encrypt_verify_incoming or encrypt_verify_outgoing is false";
