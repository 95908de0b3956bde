import type { Millis } from "../../../src/base/units.ts";
import { type ActionName, actions } from "./history-actions.ts";
import { World, type WorldOptions } from "./world.ts";

/** A property of a world. Each method throws if the property is violated. */
export interface Invariant {
  /** Called after each action, before `check`. */
  onAction?(name: ActionName, node: string): void;
  /** Called after each action, and then repeatedly while time passes. */
  check?(): void | Promise<void>;
  /** Called at the end, when the faults are over and the balancer has had time to converge. */
  checkSettled?(): void;
}

/** A kind of history: where it starts, what happens in it, and what must hold. */
export interface HistoryProfile {
  readonly world: WorldOptions;
  /** The members that actions apply to. */
  readonly nodes: readonly string[];
  /** The actions to draw from. An action that is listed twice is twice as likely. */
  readonly actions: readonly ActionName[];
  /** Returns the time until the next action. */
  readonly drawPause: (world: World, action: ActionName) => Millis;
  /** The time between checks, which doubles from `first` to `max` after each action. */
  readonly checkInterval: { readonly first: Millis; readonly max: Millis };
  readonly invariants: readonly ((world: World) => Invariant)[];
  /** The actions that end the history, and the time that the balancer then has to converge. */
  readonly ending: { readonly actions: readonly ActionName[]; readonly duration: Millis };
}

/** Applies seeded random actions to a world, and checks invariants after each of them. */
export class History {
  readonly world: World;
  readonly #profile: HistoryProfile;
  readonly #invariants: readonly Invariant[];
  readonly #log: string[] = [];

  static async start(profile: HistoryProfile, seed: number): Promise<History> {
    return new History(profile, await World.start(seed, profile.world));
  }

  private constructor(profile: HistoryProfile, world: World) {
    this.world = world;
    this.#profile = profile;
    this.#invariants = profile.invariants.map((create) => create(world));
  }

  /** Runs a whole history, including its ending. */
  async run(steps: number): Promise<void> {
    for (let step = 0; step < steps; step += 1) await this.step();
    const { ending } = this.#profile;
    for (const name of ending.actions) await this.#act(name, "");
    await this.#advance(ending.duration);
    for (const invariant of this.#invariants) invariant.checkSettled?.();
  }

  /** Applies one random action, waits, and returns the description of the action. */
  async step(): Promise<string> {
    const node = this.world.pick(this.#profile.nodes);
    const name = this.world.pick(this.#profile.actions);
    const description = await this.#act(name, node);
    await this.#advance(this.#profile.drawPause(this.world, name));
    return description;
  }

  async #act(name: ActionName, node: string): Promise<string> {
    const description = await actions[name](this.world, node);
    this.#log.push(`${this.world.now}: ${description}`);
    for (const invariant of this.#invariants) invariant.onAction?.(name, node);
    await this.#check();
    return description;
  }

  async #advance(duration: Millis): Promise<void> {
    const { world } = this;
    const { first, max } = this.#profile.checkInterval;
    const end = world.now + duration;
    for (let interval = first; world.now < end; interval = Math.min(max, 2 * interval)) {
      await world.advance(Math.min(interval, end - world.now));
      await this.#check();
      if (interval === max) await this.#skipIdleIntervals(interval, end);
    }
  }

  /** Nothing changes until the next timer, so only the last check before it can find a violation. */
  async #skipIdleIntervals(interval: Millis, end: number): Promise<void> {
    const { cluster, faultUntil, harness, hasTimedFault, now } = this.world;
    if (cluster !== undefined) return;
    const next = Math.min(end, harness.host.nextTimerAt, hasTimedFault ? faultUntil : end);
    const count = Math.ceil((next - now) / interval) - 1;
    if (count <= 0) return;
    harness.host.spend(count * interval);
    await this.#check();
  }

  async #check(): Promise<void> {
    try {
      for (const invariant of this.#invariants) await invariant.check?.();
    } catch (cause) {
      const { now, seed } = this.world;
      const recent = this.#log.slice(-15).join("\n");
      throw new Error(`an invariant is violated at ${now} (SEED=${seed}) after:\n${recent}`, {
        cause,
      });
    }
  }
}
