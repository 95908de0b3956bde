import { isOutOfService, stateTag } from "../../base/member.js";
import type { Serf } from "../../serf/serf.js";
import { encodeLocalTags, sameTags } from "../../serf/tags.js";
import { writeTagsFile } from "../disk/agent-files.js";
import type { Driver } from "../net/driver.js";

type Tags = ReadonlyMap<string, string>;

/** The local member's tags, grouped by source. Each layer overrides the ones before it. */
export interface TagLayers {
  /** Tags derived from the supervised application's state. Empty if there is no application. */
  readonly beneath: Tags;
  /** Tags set by the operator, the configuration or the tags file. */
  readonly kept: Tags;
  /** Tags that last only until the agent exits. */
  readonly passing: Tags;
}

export interface TagKeeperParts {
  readonly serf: Serf;
  readonly driver: Driver;
  /** The Serf protocol version, which determines how tags are encoded. */
  readonly protocol: number;
  /** Path of the tags file, or an empty string if there is none. */
  readonly file: string;
  /** The tags from the configuration. Empty if a tags file is used. */
  readonly configured: Tags;
  /** The initial default tags. See {@link LocalTags.setDefaults}. */
  readonly beneath: Tags;
  /** The initial persistent tags. */
  readonly initial: Tags;
}

/** Manages the local member's tags at runtime and keeps the tags file in sync. */
export class TagKeeper {
  readonly #parts: TagKeeperParts;
  #configured: Tags;
  #layers: TagLayers;

  constructor(parts: TagKeeperParts) {
    this.#parts = parts;
    this.#configured = parts.configured;
    const { beneath, initial } = parts;
    this.#layers = { beneath, kept: withoutFindings(initial, beneath), passing: new Map() };
  }

  /**
   * Removes the tags in `remove`, then applies those in `set`. Rejects with `OperatorError` if the
   * encoded tags are too large.
   */
  async change(set: Tags, remove: readonly string[]): Promise<void> {
    const { beneath } = this.#layers;
    const wanted = new Map(this.#layers.kept);
    const passing = new Map(this.#layers.passing);
    for (const key of [...remove, ...set.keys()]) passing.delete(key);
    for (const key of remove) wanted.delete(key);
    for (const [key, value] of set) wanted.set(key, value);
    const layers = { beneath, kept: withoutFindings(wanted, beneath), passing };
    await this.#apply(layers, this.#parts.file);
  }

  /**
   * Sets default tags, which apply unless overridden by {@link update}, the configuration or {@link
   * setTransient}. See also {@link omitManagedState}.
   */
  async underlie(set: Tags): Promise<void> {
    const beneath = new Map([...this.#layers.beneath, ...set]);
    this.#layers = { ...this.#layers, beneath };
    if (sameTags(toldTags(this.#layers), this.#parts.serf.local.tags)) return;
    await this.#apply({ ...this.#layers, kept: withoutFindings(this.#layers.kept, beneath) });
  }

  /**
   * Sets tags that are not persisted. An empty value removes the tag. A later {@link update} of the
   * same tag replaces it.
   */
  async cover(set: Tags): Promise<void> {
    const passing = new Map([...this.#layers.passing, ...set]);
    for (const [key, value] of set) if (value === "") passing.delete(key);
    if (sameTags(passing, this.#layers.passing)) return;
    await this.#apply({ ...this.#layers, passing });
  }

  /**
   * Applies the difference between the old and new configured tags. Tags changed at runtime are
   * preserved unless their configured value also changed. Serf, in contrast, discards runtime
   * changes on reload.
   */
  async reconfigure(configured: Tags): Promise<void> {
    const before = this.#configured;
    const set = new Map([...configured].filter(([key, value]) => before.get(key) !== value));
    const remove = [...before.keys()].filter((key) => !configured.has(key));
    this.#configured = configured;
    if (set.size === 0 && remove.length === 0) return;
    try {
      await this.change(set, remove);
    } catch (error) {
      // Roll back so that the next reload retries the same diff, unless a newer reload has already
      // run.
      if (this.#configured === configured) this.#configured = before;
      throw error;
    }
  }

  async #apply(layers: TagLayers, file = ""): Promise<void> {
    const { driver, protocol, serf } = this.#parts;
    const tags = toldTags(layers);
    encodeLocalTags(tags, protocol);
    // Write the file first, so that a write error leaves the tags unchanged.
    if (file !== "") writeTagsFile(file, layers.kept);
    this.#layers = layers;
    await driver.command((at, done) => serf.setTags(at, tags, done));
  }
}

/** Merges the layers into the tags that are gossiped to other members. */
export function toldTags({ beneath, kept, passing }: TagLayers): Tags {
  return new Map([...beneath, ...withoutFindings(kept, beneath), ...passing]);
}

/**
 * Drops an operator's `ready` or `starting` state tag when the agent derives the state from its
 * application. Only states that take the member out of rotation, such as `maint`, override the
 * derived state.
 */
function withoutFindings(kept: Tags, beneath: Tags): Tags {
  if (!beneath.has(stateTag) || isOutOfService(kept)) return kept;
  return new Map([...kept].filter(([name]) => name !== stateTag));
}
