import { asOperatorError, catchOperatorError, OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { EventHub } from "../../handlers/dispatch/event-hub.js";
import { sameTags } from "../../serf/tags.js";
import { moreVerbose, parseLevel } from "../log/log-levels.js";
import type { Logs } from "../log/logs.js";
import type { Config } from "./config.js";
import { options, type Settings, writtenValue } from "./settings.js";
import { refuseTagsBesideFile } from "./tag-sources.js";

/** The components that a configuration reload updates. */
export interface ReloadedParts {
  readonly hub: Pick<EventHub, "setHandlers">;
  /** Logger for the `agent` component. */
  readonly log: Log;
  readonly logs: Pick<Logs, "setLevel">;
  readonly tags: { reconfigure(configured: Settings["tags"]): Promise<void> };
}

/** Holds the settings of a running agent and applies the reloadable ones on reload. */
export class LiveSettings {
  readonly #parts: ReloadedParts;
  #settings: Settings;

  constructor(settings: Settings, parts: ReloadedParts) {
    this.#settings = settings;
    this.#parts = parts;
  }

  get settings(): Settings {
    return this.#settings;
  }

  /**
   * Applies the reloadable settings (log level, handlers, tags and signal behavior), and logs what
   * changed and what requires a restart.
   *
   * If the new log level is invalid, keeps the old level, applies the rest and returns the error
   * message. Throws {@link OperatorError} only before changing anything.
   */
  reload({ settings: given, handlers }: Config): string | undefined {
    const before = this.#settings;
    const { hub, log, logs } = this.#parts;
    refuseTagsBesideFile({ ...given, tagsFile: before.tagsFile });
    const level = catchOperatorError(() => parseLevel(given.logLevel));
    const fault = level instanceof OperatorError ? level.message : undefined;
    const settings = fault === undefined ? given : { ...given, logLevel: before.logLevel };
    hub.setHandlers(handlers);
    this.#settings = reloadedSettings(before, settings);
    // Log the changes at the more verbose of the old and new levels, so that neither hides them.
    logs.setLevel(moreVerbose(before.logLevel, settings.logLevel));
    logReload(log, before, settings);
    logs.setLevel(settings.logLevel);
    void this.#changeTags(before, settings);
    return fault;
  }

  async #changeTags(before: Settings, after: Settings): Promise<void> {
    const { log, tags } = this.#parts;
    try {
      await tags.reconfigure(after.tags);
      logTags(log, before, after);
    } catch (error) {
      log.error({ reason: asOperatorError(error).message }, "tags could not be changed");
      // Restore the old tags so that the next reload reports the change again, unless a newer
      // reload has already run.
      if (this.#settings.tags === after.tags) {
        this.#settings = { ...this.#settings, tags: before.tags };
      }
    }
  }
}

/** Returns `before` with the reloadable settings replaced by those in `after`. */
export function reloadedSettings(before: Settings, after: Settings): Settings {
  const reloadable = options.filter(({ reloadable: taken }) => taken === true);
  const taken = Object.fromEntries(reloadable.map(({ field }) => [field, after[field]]));
  return { ...before, ...taken };
}

/**
 * Logs one line per applied change and one line for all changes that require a restart. Tags are
 * logged separately by `logTagChanges`.
 */
export function logReload(log: Log, before: Settings, after: Settings): void {
  // A role change is logged as a change of the `role` tag.
  const changed = options.filter(({ field }) => field !== "role" && differs(field, before, after));
  for (const option of changed) {
    const { field, kind, reloadable } = option;
    if (reloadable !== true || field === "eventHandlers" || field === "tags") continue;
    const [from, to] = [before, after].map((one) => String(writtenValue(option, one[field])));
    // Object values are omitted. The component that uses them logs the effect.
    log.info({ setting: option.name, ...(kind !== "object" && { from, to }) }, "setting changed");
  }
  if (differs("eventHandlers", before, after)) {
    const removed = without(before.eventHandlers, after.eventHandlers);
    const added = without(after.eventHandlers, before.eventHandlers);
    for (const handler of removed) log.info({ handler }, "event handler removed");
    for (const handler of added) log.info({ handler }, "event handler added");
    if (removed.length + added.length === 0) log.info({}, "event handlers reordered");
  }
  // Log only the names, because the values may be secrets.
  const needRestart = changed.filter((one) => one.reloadable !== true).map((one) => one.name);
  if (needRestart.length > 0) {
    log.warn({ settings: needRestart.join(" ") }, "settings changed that need a restart");
  }
  if (changed.length === 0) log.info({}, "reload changed nothing");
}

/** Logs one line for each configured tag that changed. */
export function logTags(log: Log, before: Settings, after: Settings): void {
  for (const tag of new Set([...before.tags.keys(), ...after.tags.keys()].sort())) {
    const [from, to] = [before.tags.get(tag), after.tags.get(tag)];
    if (from !== to) log.info({ tag, from, to }, "configured tag changed");
  }
}

function differs(field: keyof Settings, before: Settings, after: Settings): boolean {
  if (field === "tags") return !sameTags(before.tags, after.tags);
  return JSON.stringify(before[field]) !== JSON.stringify(after[field]);
}

/** Returns the multiset difference: each item in `toRemove` cancels one equal item in `list`. */
function without(list: readonly string[], other: readonly string[]): string[] {
  const left = [...other];
  return list.filter((item) => {
    const index = left.indexOf(item);
    if (index >= 0) left.splice(index, 1);
    return index < 0;
  });
}
