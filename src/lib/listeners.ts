import { reasonOf } from "../base/errors.js";
import {
  type ClusterEvent,
  type EventName,
  type EventOf,
  isWanted,
  type Listener,
} from "./events.js";

/** How many events wait at most for {@link Listeners.release}; the oldest go first. */
const maxHeld = 1_024;

/** The program's listeners, each with the events that it wants. */
export class Listeners {
  /** As many as the program adds. */
  readonly #entries = new Set<(event: ClusterEvent) => void>();
  /** At most {@link maxHeld}; undefined once they are released. */
  #held: ClusterEvent[] | undefined = [];

  /** Returns what ends it; calling that twice is harmless. */
  add<Name extends EventName>(name: Name, listener: Listener<EventOf<Name>>): () => void {
    const entry = (event: ClusterEvent): void => {
      if (isWanted(name, event)) call(name, listener, event as EventOf<Name>);
    };
    this.#entries.add(entry);
    return () => void this.#entries.delete(entry);
  }

  /** Tells what was held back, and all that follows at once. */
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

/** Calls `listener`; if it fails, the program is warned and other listeners go on. */
export function call<Event>(name: string, listener: Listener<Event>, event: Event): void {
  const warn = (thrown: unknown): void => {
    const detail = thrown instanceof Error ? thrown.stack : undefined;
    process.emitWarning(`a listener of ${name} failed: ${reasonOf(thrown)}`, {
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
