/**
 * The user events received by one agent process, from the time the test subscribed to its event
 * stream.
 */
export class Life {
  readonly node: string;
  readonly from: number;
  /** Time at which the process exited, or undefined while it is running. */
  to: number | undefined;
  /** Delivery count by user event name. */
  readonly received = new Map<string, number>();

  constructor(node: string, from: number) {
    this.node = node;
    this.from = from;
  }

  take(event: string): void {
    this.received.set(event, (this.received.get(event) ?? 0) + 1);
  }
}

/**
 * An agent that subscribed at least this many ms before an event is assumed to have joined by then.
 */
const settledAfter = 5_000;

/**
 * An agent that stays up this many ms after an event has completed at least one push/pull since.
 */
const reachedWithin = 75_000;

/**
 * Tracks sent and received user events to check exactly-once delivery to every agent that was up at
 * the time.
 */
export class EventLedger {
  readonly #lives: Life[] = [];
  readonly #said: { readonly event: string; readonly at: number }[] = [];

  begin(node: string): Life {
    const life = new Life(node, performance.now());
    this.#lives.push(life);
    return life;
  }

  say(event: string): void {
    this.#said.push({ event, at: performance.now() });
  }

  get count(): number {
    return this.#said.length;
  }

  /** Total number of expected deliveries across all events and agents. */
  get due(): number {
    return this.#each().length;
  }

  /** Returns the missing deliveries, formatted as `event at node`. */
  missing(): string[] {
    const missing = this.#each().filter(({ event, life }) => !life.received.has(event));
    return missing.map(({ event, life }) => `${event} at ${life.node}`);
  }

  /** Returns the events that a process received more than once or that were never sent. */
  wrong(): string[] {
    const said = new Set(this.#said.map(({ event }) => event));
    return this.#lives.flatMap((life) =>
      [...life.received]
        .filter(([event, times]) => times !== 1 || !said.has(event))
        .map(([event, times]) => `${event} ${times} times at ${life.node}`),
    );
  }

  #each(): { readonly event: string; readonly life: Life }[] {
    return this.#said.flatMap(({ event, at }) =>
      this.#lives
        .filter(
          ({ from, to }) =>
            from + settledAfter <= at && at + reachedWithin <= (to ?? Number.POSITIVE_INFINITY),
        )
        .map((life) => ({ event, life })),
    );
  }
}
