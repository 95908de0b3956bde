import * as json from "../../base/json/json-schema.js";
import type { Instant } from "../../base/units.js";
import type { PoolConfig } from "../config/config.js";
import { InitialCheck } from "./initial-check.js";
import { PoolEntry } from "./pool-entry.js";
import { savedDuration, savedEndpoint, serializeEndpoint } from "./saved-state.js";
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

const savedLoss = json.object({
  reason: json.oneOf(...failureReasons),
  phase: json.string.orUndefined,
  confirmed: json.boolean.orElse(false),
  orphaned: json.boolean.orElse(false),
  final: json.boolean.orElse(false),
  ago: savedDuration,
  releasedAgo: savedDuration,
});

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
  const endpoint = savedEndpoint.parse(item);
  if (endpoint === undefined) return undefined;
  const initialCheck = new InitialCheck(probe === undefined || item.admitted === true, true);
  if (typeof item.mark === "string") initialCheck.fingerprint = item.mark;
  const name = item.state === "pending" || item.state === "suspended" ? item.state : "alive";
  const upState: ServerState = { name, checkFailed: false };
  return new PoolEntry(endpoint, initialCheck, parseDownState(item.loss, savedAt) ?? upState);
}

function serializeDownState(state: DownState, now: Instant): json.Infer<typeof savedLoss> {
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
  const loss = savedLoss.parse(item);
  if (loss === undefined) return undefined;
  const { reason, confirmed: checkFailed, orphaned } = loss;
  const failure = { reason, at: savedAt - loss.ago, checkFailed, orphaned, counted: true };
  const releasedAt = savedAt - loss.releasedAgo;
  if (loss.final) return { name: "dead", failure, releasedAt };
  if (loss.phase === "released") return { name: "released", failure, releasedAt };
  return { name: reason === "left" ? "retained" : "held", failure };
}
