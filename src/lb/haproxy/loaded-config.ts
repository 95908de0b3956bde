import { isObject } from "../../base/json-object.js";
import { type Millis, seconds } from "../../base/units.js";
import type { StateStore } from "../state-store.js";
import { formatBindKey } from "./binds.js";
import type { ParsedHaproxyConfig } from "./parsed-config.js";

/** State store key of the record. */
const loadedKey = "haproxy loaded";

/** The structure hash and the `bind` directives of a config. */
interface LoadedConfig {
  readonly shape: string;
  readonly binds: readonly string[];
}

/** The wall-clock times between which a process read its config. */
export interface LoadTime {
  readonly earliest: Millis;
  readonly latest: Millis;
}

/**
 * Records which configuration the serving process has loaded, because HAProxy cannot report this.
 * The record determines whether a reload is needed, including after a gossipd restart or an
 * external reload.
 */
export class LoadedConfigTracker {
  readonly #store: StateStore;
  readonly #hashShape: (config: ParsedHaproxyConfig) => string;
  /** The text that was last rendered, which is used to recognise our own writes. */
  renderedText: string | undefined;
  /** The file as last seen, and the time since which it has had that structure. */
  #file: { config: ParsedHaproxyConfig; modified: Millis; shapeSince: Millis } | undefined;

  constructor(store: StateStore, hashShape: (config: ParsedHaproxyConfig) => string) {
    this.#store = store;
    this.#hashShape = hashShape;
  }

  /** Returns what `process` has loaded, or undefined if that was not recorded. */
  get(process: string): LoadedConfig | undefined {
    const record = this.#store.read(loadedKey);
    const { shape, binds } = isObject(record) && record.process === process ? record : {};
    if (typeof shape !== "string" || !Array.isArray(binds)) return undefined;
    return { shape, binds: binds.map(String) };
  }

  has(process: string, config: ParsedHaproxyConfig): boolean {
    return this.get(process)?.shape === this.#hashShape(config);
  }

  record(process: string, config: ParsedHaproxyConfig): void {
    const binds = config.binds.map(formatBindKey);
    this.#store.write(loadedKey, { process, shape: this.#hashShape(config), binds });
  }

  /** Records the state of the file. `modified` is the wall-clock time of its last change. */
  noteFile(config: ParsedHaproxyConfig, modified: Millis): void {
    const previous = this.#file;
    if (previous?.modified === modified && previous.config === config) return;
    // After an external write, the structure may have changed and changed back since the last read.
    const keepsShape =
      previous !== undefined &&
      config.text === this.renderedText &&
      config.text !== previous.config.text &&
      this.#hashShape(config) === this.#hashShape(previous.config);
    this.#file = { config, modified, shapeSince: keepsShape ? previous.shapeSince : modified };
  }

  /**
   * Records that a process that we did not start has loaded the file, if it started after the last
   * change to the file's structure. Returns true if it is known to have started before that change.
   */
  adoptProcess(process: string, loadTime: LoadTime | undefined): boolean {
    if (this.#file === undefined || loadTime === undefined) return false;
    const { config, shapeSince } = this.#file;
    if (shapeSince < loadTime.earliest) this.record(process, config);
    return shapeSince >= loadTime.latest;
  }
}

/** Returns the load time of a worker that was forked at `started`, shortly after the file was read. */
export function estimateLoadTime(started: Millis | undefined): LoadTime | undefined {
  return started === undefined
    ? undefined
    : { earliest: started - seconds(1), latest: started + seconds(1) };
}

/**
 * Returns the load time for the `Start_time_sec` field of `show info float`. A version that ignores
 * `float` reports whole seconds.
 */
export function parseLoadTime(startTime: string | undefined): LoadTime | undefined {
  if (startTime === undefined || !/^\d+(\.\d+)?$/.test(startTime)) return undefined;
  const earliest = seconds(Number(startTime));
  return { earliest, latest: earliest + seconds(1) };
}
