export interface LoggedEvent {
  /** ISO 8601 timestamp. */
  readonly time: string;
  readonly service: string | undefined;
  readonly kind: "started" | "grow" | "shrink" | "start" | "stop" | "ended" | "ready" | "error";
  readonly text: string;
}

/** A bounded history of recent controller events. */
export class EventLog {
  readonly #writeLine: (line: string) => void;
  /** Oldest first. The oldest event is dropped when there are more than `limit`. */
  readonly #events: LoggedEvent[] = [];
  readonly #limit: number;

  constructor(writeLine: (line: string) => void, limit = 500) {
    this.#writeLine = writeLine;
    this.#limit = limit;
  }

  add(kind: LoggedEvent["kind"], service: string | undefined, text: string): void {
    const event = { time: new Date().toISOString(), service, kind, text };
    // Skip repeated errors. An unreachable engine causes the same one on every check.
    const last = this.#events.findLast((entry) => entry.service === service);
    if (kind === "error" && last?.kind === kind && last.text === text) return;
    this.#events.push(event);
    if (this.#events.length > this.#limit) this.#events.shift();
    this.#writeLine(`${event.time} ${service ?? "-"} ${kind}: ${text}`);
  }

  /** Returns the last `count` events, newest first. */
  newest(count: number): LoggedEvent[] {
    return this.#events.slice(-count).reverse();
  }
}
