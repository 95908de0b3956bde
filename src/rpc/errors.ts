// Serf's RPC protocol reports errors as plain strings. This is the only module that interprets
// them. The strings are part of the protocol: agents send them and clients, including Serf's,
// match them, so they must not be reworded.
import { OperatorError, type OperatorErrorCode } from "../base/errors.ts";
import { rpcErrorMessages } from "./messages.ts";

const unknownTopicPrefix = "this agent knows no topic ";

const exactCodes: ReadonlyMap<string, OperatorErrorCode> = new Map([
  [rpcErrorMessages.authRequired, "GOSSIPD_ERR_AUTH_REQUIRED"],
  [rpcErrorMessages.authInvalid, "GOSSIPD_ERR_AUTH_INVALID"],
  [rpcErrorMessages.command, "GOSSIPD_ERR_UNSUPPORTED"],
  [rpcErrorMessages.version, "GOSSIPD_ERR_UNSUPPORTED"],
  [rpcErrorMessages.query, "GOSSIPD_ERR_QUERY_EXPIRED"],
]);

/**
 * Maps error strings to error codes. Every pattern is anchored, because the rest of an error may
 * quote user input.
 */
const patternCodes: readonly (readonly [RegExp, OperatorErrorCode])[] = [
  [new RegExp(`^${unknownTopicPrefix}`), "GOSSIPD_ERR_UNSUPPORTED"],
  [/^Failed to compile regex/, "GOSSIPD_ERR_INVALID_FILTER"],
  [
    /^(Invalid event filter|Unknown log level|Queries cannot contain)/,
    "GOSSIPD_ERR_INVALID_ARGUMENT",
  ],
  [/^\d+ errors? occurred:/, "GOSSIPD_ERR_JOIN_FAILED"],
  [/^failed to respond to key query: response is past the deadline/, "GOSSIPD_ERR_QUERY_EXPIRED"],
  [/^failed to respond to key query: response exceeds /, "GOSSIPD_ERR_TOO_LARGE"],
  [/^((encoded )?user event|query|Encoded length of tags) exceeds /, "GOSSIPD_ERR_TOO_LARGE"],
];

/** Returns the code for an error string of Serf's RPC protocol. */
export function getRpcErrorCode(text: string): OperatorErrorCode {
  const code = exactCodes.get(text) ?? patternCodes.find(([pattern]) => pattern.test(text))?.[1];
  return code ?? "GOSSIPD_ERR_FAILED";
}

/** Converts the error string of an RPC response to an error with the same message and a code. */
export function toRpcError(text: string): OperatorError {
  return new OperatorError(text, { code: getRpcErrorCode(text) });
}

/** Returns the error that an agent sends for an introspection method that it does not implement. */
export function createUnsupportedMethodError(topic: string): OperatorError {
  return toRpcError(`${unknownTopicPrefix}${topic}`);
}

/**
 * Returns the individual failures listed in Serf's multi-line join error, or an empty list for any
 * other string.
 */
export function parseJoinFailures(text: string): readonly string[] {
  return Array.from(text.matchAll(/^\t\* (.*)$/gm), ([, failure = ""]) => failure);
}
