import { isDrainingOrInMaintenance, stateTagName } from "../../base/cluster/member.js";
import type { Serf } from "../../serf/serf.js";
import { tagsEqual } from "../../serf/tags.js";
import { writeTagsFile } from "../disk/agent-files.js";
import type { SerfDriver } from "../net/driver.js";

type Tags = ReadonlyMap<string, string>;

/** The local member's tags, grouped by source. Each layer overrides the ones before it. */
export interface TagLayers {
  /** Tags derived from the supervised application's state. Empty if there is no application. */
  readonly defaults: Tags;
  /** Tags set by the operator, the configuration or the tags file. */
  readonly persistent: Tags;
  /** Tags that last only until the agent exits. */
  readonly transient: Tags;
}

export interface LocalTagStoreDeps {
  readonly serf: Serf;
  readonly driver: SerfDriver;
  /** Path of the tags file, or an empty string if there is none. */
  readonly file: string;
  /** The tags from the configuration. Empty if a tags file is used. */
  readonly configured: Tags;
  /** The initial default tags. See {@link LocalTagStore.setDefaults}. */
  readonly defaults: Tags;
  /** The initial persistent tags. */
  readonly initial: Tags;
  /** Called with the persistent and the configured tags before an update is broadcast. */
  readonly onUpdate?: (persistent: Tags, configured: Tags) => void;
}

/** Manages the local member's tags at runtime and keeps the tags file in sync. */
export class LocalTagStore {
  readonly #deps: LocalTagStoreDeps;
  #configured: Tags;
  #layers: TagLayers;

  constructor(deps: LocalTagStoreDeps) {
    this.#deps = deps;
    this.#configured = deps.configured;
    const { defaults, initial } = deps;
    this.#layers = {
      defaults,
      persistent: omitManagedState(initial, defaults),
      transient: new Map(),
    };
  }

  /**
   * Removes the tags in `remove`, then applies those in `set`. Rejects with `OperatorError` if the
   * encoded tags are too large.
   */
  async update(set: Tags, remove: readonly string[]): Promise<void> {
    const { defaults } = this.#layers;
    const persistent = new Map(this.#layers.persistent);
    const transient = new Map(this.#layers.transient);
    for (const key of [...remove, ...set.keys()]) transient.delete(key);
    for (const key of remove) persistent.delete(key);
    for (const [key, value] of set) persistent.set(key, value);
    const layers = { defaults, persistent: omitManagedState(persistent, defaults), transient };
    this.#store(layers, this.#deps.file);
    // The change takes effect even if its broadcast times out.
    this.#deps.onUpdate?.(layers.persistent, this.#configured);
    await this.#broadcast();
  }

  /**
   * Sets default tags, which apply unless overridden by {@link update}, the configuration or {@link
   * setTransient}. See also {@link omitManagedState}.
   */
  async setDefaults(set: Tags): Promise<void> {
    const defaults = new Map([...this.#layers.defaults, ...set]);
    this.#layers = { ...this.#layers, defaults };
    if (tagsEqual(mergeTagLayers(this.#layers), this.#deps.serf.local.tags)) return;
    this.#store({
      ...this.#layers,
      persistent: omitManagedState(this.#layers.persistent, defaults),
    });
    await this.#broadcast();
  }

  /**
   * Sets tags that are not persisted. An empty value removes the tag. A later {@link update} of the
   * same tag replaces it.
   */
  async setTransient(set: Tags): Promise<void> {
    const transient = new Map([...this.#layers.transient, ...set]);
    for (const [key, value] of set) if (value === "") transient.delete(key);
    if (tagsEqual(transient, this.#layers.transient)) return;
    this.#store({ ...this.#layers, transient });
    await this.#broadcast();
  }

  /**
   * Applies the difference between the old and new configured tags. Tags changed at runtime are
   * preserved unless their configured value also changed. Serf, in contrast, discards runtime
   * changes on reload.
   */
  async reconfigure(configured: Tags): Promise<void> {
    const previous = this.#configured;
    const set = new Map([...configured].filter(([key, value]) => previous.get(key) !== value));
    const remove = [...previous.keys()].filter((key) => !configured.has(key));
    this.#configured = configured;
    if (set.size === 0 && remove.length === 0) return;
    try {
      await this.update(set, remove);
    } catch (error) {
      // Roll back so that the next reload retries the same diff, unless a newer reload has already
      // run.
      if (this.#configured === configured) this.#configured = previous;
      throw error;
    }
  }

  #store(layers: TagLayers, file = ""): void {
    this.#deps.serf.validateTags(mergeTagLayers(layers));
    // Write the file first, so that a write error leaves the tags unchanged.
    if (file !== "") writeTagsFile(file, layers.persistent);
    this.#layers = layers;
  }

  async #broadcast(): Promise<void> {
    const { driver, serf } = this.#deps;
    const tags = mergeTagLayers(this.#layers);
    await driver.runCommand((at, done) => serf.setTags(at, tags, done));
  }
}

/** Merges the layers into the tags that are gossiped to other members. */
export function mergeTagLayers({ defaults, persistent, transient }: TagLayers): Tags {
  return new Map([...defaults, ...omitManagedState(persistent, defaults), ...transient]);
}

/**
 * Removes a `state` tag of `ready` or `starting` from the persistent tags if the state is derived
 * from a supervised application. The operator can override the derived state only to take the
 * member out of rotation, for example with `maint`.
 */
function omitManagedState(persistent: Tags, defaults: Tags): Tags {
  if (!defaults.has(stateTagName) || isDrainingOrInMaintenance(persistent)) return persistent;
  return new Map([...persistent].filter(([name]) => name !== stateTagName));
}
