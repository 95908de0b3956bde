import { isObject } from "../../base/json/json-object.js";
import * as json from "../../base/json/json-schema.js";
import { compareStrings } from "../../base/text/compare-strings.js";
import type { Instant } from "../../base/units.js";
import type { PoolConfig } from "../config/config.js";
import type { ServiceEndpoint } from "./candidates.js";
import { InitialCheck } from "./initial-check.js";
import { savedDuration, savedEndpoint, serializeEndpoint } from "./saved-state.js";
import {
  type DownState,
  failureReasons,
  getNextServerState,
  isFinal,
  isHeld,
  isOut,
  isUp,
  type ServerEvent,
  type ServerFailure,
  type ServerState,
} from "./server-state.js";

/** A server that is in a shared pool or was recently. */
export class PoolEntry {
  endpoint: ServiceEndpoint;
  readonly initialCheck: InitialCheck;
  #state: ServerState;

  constructor(endpoint: ServiceEndpoint, initialCheck: InitialCheck, state: ServerState) {
    this.endpoint = endpoint;
    this.initialCheck = initialCheck;
    this.#state = state;
  }

  get node(): string {
    return this.endpoint.node;
  }

  get state(): ServerState {
    return this.#state;
  }

  /** Follows the transition table. This is the only way to change the state. */
  apply(event: ServerEvent, now: Instant, newFailure?: ServerFailure): void {
    this.#state = getNextServerState(this.#state, event, now, newFailure);
  }

  /** Makes a failure final. A server that is already out of rotation keeps its release time. */
  confirmFailure(now: Instant): void {
    this.apply("confirm", isOut(this.#state) ? this.#state.releasedAt : now);
  }
}

export type DownPoolEntry = PoolEntry & { readonly state: DownState };

export const isServerDown = (entry: PoolEntry): entry is DownPoolEntry => !isUp(entry.state);

export function compareEntriesByKey(a: PoolEntry, b: PoolEntry): number {
  return compareStrings(a.endpoint.key, b.endpoint.key);
}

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
  item: unknown,
  { probe }: PoolConfig,
  savedAt: Instant,
): PoolEntry | undefined {
  const endpoint = savedEndpoint.parse(item);
  if (endpoint === undefined || !isObject(item)) return undefined;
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
