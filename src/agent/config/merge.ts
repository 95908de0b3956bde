import {
  type PartialSettings,
  type SettingDefinition,
  type Settings,
  settingDefinitions,
} from "./settings.ts";

/** The source of a configuration value. */
export type ConfigSource =
  | { readonly kind: "default" }
  | { readonly kind: "file" | "environment" | "flag"; readonly name: string };

export const defaultConfigSource: ConfigSource = { kind: "default" };

type OriginOf<T> = T extends readonly string[]
  ? readonly ConfigSource[]
  : T extends ReadonlyMap<string, string>
    ? ReadonlyMap<string, ConfigSource>
    : ConfigSource;

/** The source of each setting. Lists have one source per item, and tags have one per key. */
export type SettingSources = { readonly [Field in keyof Settings]: OriginOf<Settings[Field]> };

/** Formats a source as `default`, `file PATH`, `environment VARIABLE` or `flag -NAME`. */
export function formatConfigSource(source: ConfigSource): string {
  return source.kind === "default" ? source.kind : `${source.kind} ${source.name}`;
}

/** Returns the distinct sources of one option in the order in which they were read. */
export function listConfigSources(origin: SettingSources[keyof Settings]): ConfigSource[] {
  if ("kind" in origin) return [origin];
  const all = [...origin.values()];
  const byDescription = new Map(all.map((source) => [formatConfigSource(source), source]));
  return [...byDescription.values()];
}

/** The settings from one source: a file, the environment or the flags. */
export interface ConfigLayer {
  readonly values: PartialSettings;
  getSource(option: SettingDefinition): ConfigSource;
}

/** The merged settings and the source of each value. */
export interface MergedSettings {
  readonly settings: Settings;
  readonly origins: SettingSources;
}

export const defaultSettings: Settings = Object.fromEntries(
  settingDefinitions.map((option) => [option.field, option.default]),
) as unknown as Settings;

/**
 * Merges `layers` over the defaults in order. The option's kind determines how its values are
 * combined.
 */
export function mergeConfigLayers(layers: readonly ConfigLayer[]): MergedSettings {
  const settings: Record<string, unknown> = {};
  const origins: Record<string, unknown> = {};
  for (const option of settingDefinitions) {
    [settings[option.field], origins[option.field]] = mergeOption(option, layers);
  }
  return { settings, origins } as MergedSettings;
}

function mergeOption(
  option: SettingDefinition,
  layers: readonly ConfigLayer[],
): [value: unknown, origin: unknown] {
  if (option.kind === "list") {
    const getItems = ({ values }: ConfigLayer) => values[option.field] ?? [];
    const sources = layers.flatMap((layer) => getItems(layer).map(() => layer.getSource(option)));
    return [layers.flatMap(getItems), sources];
  }
  if (option.kind === "tags") {
    const getTags = ({ values }: ConfigLayer) => [...(values[option.field] ?? [])];
    const sources = layers.flatMap((layer) =>
      getTags(layer).map(([name]) => [name, layer.getSource(option)] as const),
    );
    return [new Map(layers.flatMap(getTags)), new Map(sources)];
  }
  const candidates = layers.filter(({ values }) => isSet(option, values[option.field]));
  // An option of kind `switch` cannot be disabled by a later layer, so its source is the first
  // layer that enabled it.
  const layer = candidates.at(option.kind === "switch" ? 0 : -1);
  if (layer === undefined) return [option.default, defaultConfigSource];
  return [layer.values[option.field], layer.getSource(option)];
}

/** Whether a layer sets a scalar option. For most kinds, the zero value counts as unset. */
function isSet({ field, kind }: SettingDefinition, value: unknown): boolean {
  if (value === undefined) return false;
  if (kind === "limit" || kind === "toggle") return true;
  // Like Serf, treat a negative protocol version as unset. For all other integer options, a
  // negative value counts as set.
  if (field === "protocol" && Number(value) < 0) return false;
  return value !== "" && value !== 0 && value !== false;
}
