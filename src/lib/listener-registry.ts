import { getErrorMessage } from "../base/errors.ts";
import {
  type ClusterEvent,
  type EventName,
  type EventOf,
  type Listener,
  matchesEventName,
} from "./events.ts";

/**
 * Maximum number of events buffered before {@link ListenerRegistry.flush}. The oldest are dropped
 * first.
 */
const maxPushPullUserEvents = 1_024;

/** Dispatches cluster events to the application's listeners, filtered by event name. */
export class ListenerRegistry {
  /** The registered listeners, each wrapped with its event name filter. */
  readonly #entries = new Set<(event: ClusterEvent) => void>();
  /** Events received during startup, at most {@link maxPushPullUserEvents}. Undefined after `flush`. */
  #buffer: ClusterEvent[] | undefined = [];

  /** Adds a listener and returns an idempotent function that removes it. */
  add<Name extends EventName>(name: Name, listener: Listener<EventOf<Name>>): () => void {
    const entry = (event: ClusterEvent): void => {
      if (matchesEventName(name, event)) invokeListener(name, listener, event as EventOf<Name>);
    };
    this.#entries.add(entry);
    return () => void this.#entries.delete(entry);
  }

  /** Delivers the buffered events and stops buffering. */
  flush(): void {
    const buffered = this.#buffer ?? [];
    this.#buffer = undefined;
    for (const event of buffered) this.emit(event);
  }

  emit(event: ClusterEvent): void {
    if (this.#buffer === undefined) {
      for (const entry of [...this.#entries]) if (this.#entries.has(entry)) entry(event);
    } else if (this.#buffer.push(event) > maxPushPullUserEvents) this.#buffer.shift();
  }
}

/**
 * Calls `listener`. An exception or rejection becomes a process warning, so other listeners still
 * run.
 */
export function invokeListener<Event>(name: string, listener: Listener<Event>, event: Event): void {
  const warn = (error: unknown): void => {
    const detail = error instanceof Error ? error.stack : undefined;
    process.emitWarning(`listener for ${name} failed: ${getErrorMessage(error)}`, {
      type: "GossipdWarning",
      code: "GOSSIPD_LISTENER",
      ...(detail === undefined ? {} : { detail }),
    });
  };
  try {
    Promise.resolve(listener(event)).catch(warn);
  } catch (error) {
    warn(error);
  }
}
