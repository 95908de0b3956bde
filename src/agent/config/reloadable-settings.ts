import { asOperatorErrorOrRethrow, catchOperatorError, OperatorError } from "../../base/errors.ts";
import type { StructuredLogger } from "../../base/log.ts";
import type { EventHub } from "../../handlers/dispatch/event-hub.ts";
import { createScriptNamer, parseAnyHandlerSpec } from "../../handlers/dispatch/handler-spec.ts";
import { tagsEqual } from "../../serf/tags.ts";
import { parseLogLevel, pickMoreVerboseLevel } from "../log/log-levels.ts";
import type { LogRouter } from "../log/log-router.ts";
import type { AgentConfig } from "./config.ts";
import { type Settings, settingDefinitions, toRedactedConfigValue } from "./settings.ts";
import { checkTagsFileConflict } from "./tags-file-conflict.ts";

/** The components that a configuration reload updates. */
export interface ReloadableSettingsDeps {
  readonly hub: Pick<EventHub, "setHandlers">;
  /** Logger for the `agent` component. */
  readonly log: StructuredLogger;
  readonly logs: Pick<LogRouter, "setLevel">;
  readonly tags: { reconfigure(configured: Settings["tags"]): Promise<void> };
}

/** Why a reload could not apply a setting. The other settings are in effect regardless. */
interface SettingErrors {
  readonly levelError: string | undefined;
  /** Resolves once the tags have been broadcast, or could not be. */
  readonly tagsError: Promise<string | undefined>;
}

/** Holds the settings of a running agent and applies the reloadable ones on reload. */
export class ReloadableSettings {
  readonly #deps: ReloadableSettingsDeps;
  #settings: Settings;
  /** The warnings from the most recent reload, or undefined if there has been none. */
  reloadWarnings: readonly string[] | undefined;

  constructor(settings: Settings, deps: ReloadableSettingsDeps) {
    this.#settings = settings;
    this.#deps = deps;
  }

  get settings(): Settings {
    return this.#settings;
  }

  /**
   * Whether any value in `settings` differs from the running configuration, including settings that
   * require a restart.
   */
  differsFrom(settings: Settings): boolean {
    return settingDefinitions.some(({ field }) => hasChanged(field, this.#settings, settings));
  }

  /** Throws {@link OperatorError} if `requested` conflicts with a setting that cannot be reloaded. */
  validate(requested: Settings): void {
    checkTagsFileConflict({ ...requested, tagsFile: this.#settings.tagsFile });
  }

  /**
   * Applies the reloadable settings (log level, handlers, tags and signal behavior), and logs what
   * changed and what requires a restart.
   *
   * If the new log level is invalid, keeps the old level, applies the rest and returns the error
   * message. Throws {@link OperatorError} only before changing anything.
   */
  reload(config: AgentConfig): SettingErrors {
    const { settings: requested, handlers } = config;
    const before = this.#settings;
    const { hub, log, logs } = this.#deps;
    this.validate(requested);
    const level = catchOperatorError(() => parseLogLevel(requested.logLevel));
    const levelError = level instanceof OperatorError ? level.message : undefined;
    const settings =
      levelError === undefined ? requested : { ...requested, logLevel: before.logLevel };
    hub.setHandlers(handlers);
    this.reloadWarnings = config.mistakes;
    this.#settings = mergeReloadableSettings(before, settings);
    // Log the changes at the more verbose of the old and new levels, so that they appear even if
    // the reload raises the level.
    logs.setLevel(pickMoreVerboseLevel(before.logLevel, settings.logLevel));
    logSettingChanges(log, before, settings);
    logs.setLevel(settings.logLevel);
    return { levelError, tagsError: this.#reloadTags(before, settings) };
  }

  async #reloadTags(before: Settings, after: Settings): Promise<string | undefined> {
    const { log, tags } = this.#deps;
    try {
      await tags.reconfigure(after.tags);
      logTagChanges(log, before, after);
      return undefined;
    } catch (error) {
      const reason = asOperatorErrorOrRethrow(error).message;
      log.error({ reason }, "failed to update tags");
      // Restore the old tags so that the next reload reports the change again, unless a newer
      // reload has already run.
      if (this.#settings.tags === after.tags) {
        this.#settings = { ...this.#settings, tags: before.tags };
      }
      return reason;
    }
  }
}

/** Returns `before` with the reloadable settings replaced by those in `after`. */
export function mergeReloadableSettings(before: Settings, after: Settings): Settings {
  const reloadable = settingDefinitions.filter(
    ({ reloadable: isReloadable }) => isReloadable === true,
  );
  const updates = Object.fromEntries(reloadable.map(({ field }) => [field, after[field]]));
  return { ...before, ...updates };
}

/**
 * Logs one line per applied change and one line for all changes that require a restart. Tags are
 * logged separately by `logTagChanges`.
 */
export function logSettingChanges(log: StructuredLogger, before: Settings, after: Settings): void {
  // A role change is logged as a change of the `role` tag.
  const changed = settingDefinitions.filter(
    ({ field }) => field !== "role" && hasChanged(field, before, after),
  );
  for (const option of changed) {
    const { field, kind, reloadable } = option;
    if (reloadable !== true || field === "eventHandlers" || field === "tags") continue;
    const [from, to] = [before, after].map((settings) =>
      String(toRedactedConfigValue(option, settings[field])),
    );
    // Object values are omitted. The component that uses them logs the effect.
    log.info({ setting: option.name, ...(kind !== "object" && { from, to }) }, "setting changed");
  }
  if (hasChanged("eventHandlers", before, after)) {
    const removed = subtract(before.eventHandlers, after.eventHandlers);
    const added = subtract(after.eventHandlers, before.eventHandlers);
    for (const handler of nameHandlers(removed, before))
      log.info({ handler }, "event handler removed");
    for (const handler of nameHandlers(added, after)) log.info({ handler }, "event handler added");
    if (removed.length + added.length === 0) log.info({}, "event handlers reordered");
  }
  // Log only the names, because the values may be secrets.
  const needRestart = listKeysNeedingRestart(before, after);
  if (needRestart.length > 0) {
    log.warn(
      { settings: needRestart.join(" ") },
      "changed settings require a restart to take effect",
    );
  }
}

/** Returns the names of the changed settings that a reload cannot apply. */
export function listKeysNeedingRestart(before: Settings, after: Settings): readonly string[] {
  return settingDefinitions
    .filter(({ field, reloadable }) => reloadable !== true && hasChanged(field, before, after))
    .map(({ name }) => name);
}

/** Logs one line for each configured tag that changed. */
export function logTagChanges(log: StructuredLogger, before: Settings, after: Settings): void {
  for (const tag of new Set([...before.tags.keys(), ...after.tags.keys()].sort())) {
    const [from, to] = [before.tags.get(tag), after.tags.get(tag)];
    if (from !== to) log.info({ tag, from, to }, "configured tag changed");
  }
}

function hasChanged(field: keyof Settings, before: Settings, after: Settings): boolean {
  if (field === "tags") return !tagsEqual(before.tags, after.tags);
  return JSON.stringify(before[field]) !== JSON.stringify(after[field]);
}

/** Returns the multiset difference: each item in `toRemove` cancels one equal item in `list`. */
function subtract(list: readonly string[], toRemove: readonly string[]): string[] {
  const remaining = [...toRemove];
  return list.filter((item) => {
    const index = remaining.indexOf(item);
    if (index >= 0) remaining.splice(index, 1);
    return index < 0;
  });
}

/** Replaces the command in each value of `-event-handler` with its name, which has no arguments. */
function nameHandlers(values: readonly string[], { eventHandlers }: Settings): readonly string[] {
  const nameScript = createScriptNamer(eventHandlers.flatMap(parseAnyHandlerSpec));
  return values.map((value) => {
    const script = parseAnyHandlerSpec(value)[0]?.script ?? value;
    return value.slice(0, value.length - script.length) + nameScript(script);
  });
}
