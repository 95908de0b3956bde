import { OperatorError } from "../base/errors.ts";
import type { StringRecord } from "./members.ts";

/** Options that control which members receive a query and how they respond. */
export interface QueryOptions {
  /** Names of the members to query. Default: all. */
  readonly filterNodes?: readonly string[] | undefined;
  /**
   * Restricts the query to members whose tags match these unanchored RE2 regular expressions.
   * Default: no filter.
   */
  readonly filterTags?: StringRecord | undefined;
  /**
   * Whether to request an immediate acknowledgement from each recipient, including those that do
   * not send a response. Default: false.
   */
  readonly requestAck?: boolean | undefined;
  /**
   * Number of other members (0 to 255) that relay a copy of each response, to tolerate packet loss.
   * Default: 0.
   */
  readonly relayFactor?: number | undefined;
  /**
   * Time to wait for responses, in milliseconds. If omitted or 0, the timeout is several seconds
   * and increases with the cluster size.
   */
  readonly timeout?: number | undefined;
}

/**
 * An acknowledgement of a query or a response to it. At most one acknowledgement and one response
 * are returned for each member.
 */
export type QueryReply =
  | { readonly type: "ack"; readonly from: string }
  | { readonly type: "response"; readonly from: string; readonly payload: Uint8Array };

/** Result of a cluster-wide keyring operation. */
export interface KeyReport {
  /** Error and informational messages, keyed by member name. */
  readonly messages: StringRecord;
  /**
   * For `listKeys`, the number of members that have each key, indexed by the base64-encoded key.
   */
  readonly keys: Readonly<Record<string, number>>;
  /** Number of members queried. */
  readonly numNodes: number;
  /** Number of members that responded. */
  readonly numResponses: number;
  /** Number of members that responded with an error. */
  readonly numErrors: number;
}

/** Thrown when a keyring operation does not succeed on every member. */
export class KeyError extends OperatorError {
  /** The partial result, including the message from each member that failed. */
  readonly report: KeyReport;

  constructor(message: string, report: KeyReport) {
    super(message, { code: "GOSSIPD_ERR_KEY_OPERATION_FAILED" });
    this.report = report;
  }
}
