import { type Millis, nanosPerMilli } from "../base/units.js";

/** The only version of the protocol there is. */
export const rpcVersion = 1;

/** 104 days: what is longer is no exact number of nanoseconds any more. */
export const longestQuery: Millis = Math.floor(Number.MAX_SAFE_INTEGER / nanosPerMilli);

/** The number that a client gives a request; the answer and its records carry it. */
export type Sequence = number | bigint;

/** Of both ends: each asks the other for a sign of life after 30 s without traffic. */
export const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };

/** Errors that clients know by their text. */
export const rpcErrors = {
  handshakeRequired: "Handshake required",
  handshakeRepeated: "Handshake already performed",
  version: "Unsupported IPC version",
  command: "Unsupported command",
  authRequired: "Authentication required",
  authInvalid: "Invalid authentication token",
  streamExists: "Stream with given sequence exists",
  monitorExists: "Monitor already exists",
  query: "No pending queries matching ID",
} as const;
