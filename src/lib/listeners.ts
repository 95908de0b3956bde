import { errorMessage } from "../base/errors.js";
import {
  type ClusterEvent,
  type EventName,
  type EventOf,
  isWanted,
  type Listener,
} from "./events.js";

/**
 * Maximum number of events buffered before {@link ListenerRegistry.flush}. The oldest are dropped
 * first.
 */
const maxHeld = 1_024;

/** Dispatches cluster events to the application's listeners, filtered by event name. */
export class Listeners {
  /** Bounded only by the number of listeners that the application adds. */
  readonly #entries = new Set<(event: ClusterEvent) => void>();
  /** Events received during startup, at most {@link maxBufferedEvents}. Undefined after `flush`. */
  #held: ClusterEvent[] | undefined = [];

  /** Adds a listener and returns an idempotent function that removes it. */
  add<Name extends EventName>(name: Name, listener: Listener<EventOf<Name>>): () => void {
    const entry = (event: ClusterEvent): void => {
      if (isWanted(name, event)) call(name, listener, event as EventOf<Name>);
    };
    this.#entries.add(entry);
    return () => void this.#entries.delete(entry);
  }

  /** Delivers the buffered events and stops buffering. */
  release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const event of held) this.tell(event);
  }

  tell(event: ClusterEvent): void {
    if (this.#held === undefined) {
      for (const entry of [...this.#entries]) if (this.#entries.has(entry)) entry(event);
    } else if (this.#held.push(event) > maxHeld) this.#held.shift();
  }
}

/**
 * Calls `listener`. An exception or rejection becomes a process warning, so other listeners still
 * run.
 */
export function call<Event>(name: string, listener: Listener<Event>, event: Event): void {
  const warn = (thrown: unknown): void => {
    const detail = thrown instanceof Error ? thrown.stack : undefined;
    process.emitWarning(`a listener of ${name} failed: ${errorMessage(thrown)}`, {
      type: "GossipdWarning",
      code: "GOSSIPD_LISTENER",
      ...(detail === undefined ? {} : { detail }),
    });
  };
  try {
    Promise.resolve(listener(event)).catch(warn);
  } catch (thrown) {
    warn(thrown);
  }
}
