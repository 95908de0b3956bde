import { matchesEventFilter } from "../../../../src/handlers/dispatch/handler-spec.js";
import { Site } from "./setups.js";

/** Serf's event loop: one script at a time, for each event in order, without retries or timeouts. */
export class SerfModel {
  readonly site: Site;
  readonly #world;
  readonly #queue = [];
  #isRunning = false;

  constructor(world) {
    this.#world = world;
    this.site = new Site(world.setup);
  }

  get isIdle(): boolean {
    return !this.#isRunning;
  }

  enqueue(specs, event, lines): void {
    for (const { filter, script, tags } of specs)
      if (tags === undefined && matchesEventFilter(filter, event))
        this.#queue.push([script, event.kind, lines]);
    if (!this.#isRunning) this.#runNext();
  }

  #runNext(): void {
    const next = this.#queue.shift();
    this.#isRunning = next !== undefined;
    if (next === undefined) return;
    const schedule = (delay, run) => this.#world.schedule(delay, run);
    const outcome = this.site.run(...next, () => this.#world.listAlive(), schedule);
    const { background = 0, onExit, result = "ok", takes } = outcome;
    // Serf waits until the script's output is closed.
    schedule(takes + background, () => {
      onExit?.(result === "ok");
      this.#runNext();
    });
  }
}
