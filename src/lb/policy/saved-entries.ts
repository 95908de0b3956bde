import { isObject } from "../../base/json/json-object.js";
import type { Instant } from "../../base/units.js";
import type { PoolConfig } from "../config/config.js";
import { InitialCheck } from "./initial-check.js";
import { PoolEntry } from "./pool-entry.js";
import { parseSavedDuration, parseSavedEndpoint, serializeEndpoint } from "./saved-state.js";
import {
  type DownState,
  failureReasons,
  isFinal,
  isHeld,
  isOut,
  isUp,
  type ServerState,
} from "./server-state.js";

// The stored form of a pool entry, which every release can read. It describes the state of a server
// that is down with a `phase` and a `final` flag.

/** Returns an entry as JSON, with times relative to `now`. */
export function serializePoolEntry({ endpoint, initialCheck, state }: PoolEntry, now: Instant) {
  const { hasPassed: admitted, fingerprint: mark } = initialCheck;
  const saved = { admitted, mark, ...serializeEndpoint(endpoint) };
  if (!isUp(state)) return { ...saved, loss: serializeDownState(state, now) };
  return state.name === "alive" ? saved : { ...saved, state: state.name };
}

/** Restores an entry that was serialised at `savedAt`. Returns undefined if it is invalid. */
export function parsePoolEntry(
  item: Readonly<Record<string, unknown>>,
  { probe }: PoolConfig,
  savedAt: Instant,
): PoolEntry | undefined {
  const endpoint = parseSavedEndpoint(item);
  if (endpoint === undefined) return undefined;
  const initialCheck = new InitialCheck(probe === undefined || item.admitted === true, true);
  if (typeof item.mark === "string") initialCheck.fingerprint = item.mark;
  const name = item.state === "pending" || item.state === "suspended" ? item.state : "alive";
  const upState: ServerState = { name, checkFailed: false };
  return new PoolEntry(endpoint, initialCheck, parseDownState(item.loss, savedAt) ?? upState);
}

function serializeDownState(state: DownState, now: Instant) {
  const { reason, at, checkFailed, orphaned } = state.failure;
  const keptPhase = isHeld(state) ? "held" : "fresh";
  return {
    reason,
    phase: isOut(state) ? "released" : keptPhase,
    confirmed: checkFailed,
    orphaned,
    final: isFinal(state),
    ago: now - at,
    releasedAgo: isOut(state) ? Math.max(0, now - state.releasedAt) : 0,
  };
}

function parseDownState(item: unknown, savedAt: Instant): DownState | undefined {
  if (!isObject(item)) return undefined;
  const reason = failureReasons.find((known) => known === item.reason);
  const ago = parseSavedDuration(item.ago);
  const releasedAgo = parseSavedDuration(item.releasedAgo);
  if (reason === undefined || ago === undefined || releasedAgo === undefined) return undefined;
  const failure = {
    reason,
    at: savedAt - ago,
    checkFailed: item.confirmed === true,
    orphaned: item.orphaned === true,
    counted: true,
  };
  const releasedAt = savedAt - releasedAgo;
  if (item.final === true) return { name: "dead", failure, releasedAt };
  if (item.phase === "released") return { name: "released", failure, releasedAt };
  return { name: reason === "left" ? "retained" : "held", failure };
}
