import { compareStrings } from "../../base/text/compare-strings.js";
import type { Instant } from "../../base/units.js";
import type { ServiceEndpoint } from "./candidates.js";
import type { InitialCheck } from "./initial-check.js";
import {
  type DownState,
  getNextServerState,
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

export const getPoolEntryEndpoint = ({ endpoint }: PoolEntry): ServiceEndpoint => endpoint;

export function compareEntriesByKey(a: PoolEntry, b: PoolEntry): number {
  return compareStrings(a.endpoint.key, b.endpoint.key);
}
