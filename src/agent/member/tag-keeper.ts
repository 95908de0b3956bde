import { isTakenOut, stateTag } from "../../base/member.js";
import type { Serf } from "../../serf/serf.js";
import { encodeOwnTags, sameTags } from "../../serf/tags.js";
import { writeTagsFile } from "../disk/agent-files.js";
import type { Driver } from "../net/driver.js";

type Tags = ReadonlyMap<string, string>;

/** What a member says of itself, by who wants it said; each covers those before it. */
export interface TagLayers {
  /** What the agent finds out about its application; empty without one. */
  readonly beneath: Tags;
  /** What the operator, the configuration or the tags file wants. */
  readonly kept: Tags;
  /** What ends with this run of the agent. */
  readonly passing: Tags;
}

export interface TagKeeperParts {
  readonly serf: Serf;
  readonly driver: Driver;
  /** Serf's, which decides how tags are encoded. */
  readonly protocol: number;
  /** Empty without a tags file. */
  readonly file: string;
  /** The tags that the configuration has; none with a tags file. */
  readonly configured: Tags;
  /** What the member says besides, where nothing else is said; see {@link TagKeeper.underlie}. */
  readonly beneath: Tags;
  /** What it began with above that. */
  readonly initial: Tags;
}

/** Changes the member's tags while the agent runs, and keeps the tags file in step. */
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

  /** Deletes first, then sets. Rejects with OperatorError if the tags are too long. */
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
   * Sets tags that show where neither {@link change} nor the configuration nor {@link cover} says anything
   * else; see {@link withoutFindings}.
   */
  async underlie(set: Tags): Promise<void> {
    const beneath = new Map([...this.#layers.beneath, ...set]);
    this.#layers = { ...this.#layers, beneath };
    if (sameTags(toldTags(this.#layers), this.#parts.serf.local.tags)) return;
    await this.#apply({ ...this.#layers, kept: withoutFindings(this.#layers.kept, beneath) });
  }

  /**
   * Sets tags that end with this run of the agent: no file keeps them. An empty value takes one back.
   * A later {@link change} of such a tag replaces it.
   */
  async cover(set: Tags): Promise<void> {
    const passing = new Map([...this.#layers.passing, ...set]);
    for (const [key, value] of set) if (value === "") passing.delete(key);
    if (sameTags(passing, this.#layers.passing)) return;
    await this.#apply({ ...this.#layers, passing });
  }

  /**
   * Takes over what changed in the configuration. Tags that were set or deleted at run time stay as
   * they are, unless the configuration now says something else about them than before: Serf loses
   * them here.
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
      // The next reload has to begin where this one did, unless it came first.
      if (this.#configured === configured) this.#configured = before;
      throw error;
    }
  }

  async #apply(layers: TagLayers, file = ""): Promise<void> {
    const { driver, protocol, serf } = this.#parts;
    const tags = toldTags(layers);
    encodeOwnTags(tags, protocol);
    // The file first: if it cannot be written nothing changes.
    if (file !== "") writeTagsFile(file, layers.kept);
    this.#layers = layers;
    await driver.command((at, done) => serf.setTags(at, tags, done));
  }
}

/** What others are told. */
export function toldTags({ beneath, kept, passing }: TagLayers): Tags {
  return new Map([...beneath, ...withoutFindings(kept, beneath), ...passing]);
}

/**
 * Where the agent finds its state itself, an operator who sets `ready` or `starting` leaves it to the agent:
 * only orders count, such as `maint`.
 */
function withoutFindings(kept: Tags, beneath: Tags): Tags {
  if (!beneath.has(stateTag) || isTakenOut(kept)) return kept;
  return new Map([...kept].filter(([name]) => name !== stateTag));
}
