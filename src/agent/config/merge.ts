import { type Option, options, type Settings, type Values } from "./settings.js";

/** The source of a configuration value. */
export type Source =
  | { readonly kind: "default" }
  | { readonly kind: "file" | "environment" | "flag"; readonly name: string };

export const defaultSource: Source = { kind: "default" };

type OriginOf<T> = T extends readonly string[]
  ? readonly Source[]
  : T extends ReadonlyMap<string, string>
    ? ReadonlyMap<string, Source>
    : Source;

/** The source of each setting. Lists have one source per item, and tags have one per key. */
export type Origins = { readonly [Field in keyof Settings]: OriginOf<Settings[Field]> };

/** Formats a source as `default`, `file PATH`, `environment VARIABLE` or `flag -NAME`. */
export function describeSource(source: Source): string {
  return source.kind === "default" ? source.kind : `${source.kind} ${source.name}`;
}

/** Returns the distinct sources of one option in the order in which they were read. */
export function sourcesOf(origin: Origins[keyof Settings]): Source[] {
  if ("kind" in origin) return [origin];
  const all = [...origin.values()];
  const byText = new Map(all.map((source) => [describeSource(source), source]));
  return [...byText.values()];
}

/** The settings from one source: a file, the environment or the flags. */
export interface Layer {
  readonly values: Values;
  sourceOf(option: Option): Source;
}

/** The merged settings and the source of each value. */
export interface Merged {
  readonly settings: Settings;
  readonly origins: Origins;
}

export const defaults: Settings = Object.fromEntries(
  options.map((option) => [option.field, option.default]),
) as unknown as Settings;

/**
 * Merges `layers` over the defaults in order. The option's kind determines how its values are
 * combined.
 */
export function mergeLayers(layers: readonly Layer[]): Merged {
  const settings: Record<string, unknown> = {};
  const origins: Record<string, unknown> = {};
  for (const option of options) {
    [settings[option.field], origins[option.field]] = merged(option, layers);
  }
  return { settings, origins } as Merged;
}

function merged(option: Option, layers: readonly Layer[]): [value: unknown, origin: unknown] {
  if (option.kind === "list") {
    const itemsOf = ({ values }: Layer) => values[option.field] ?? [];
    const sources = layers.flatMap((layer) => itemsOf(layer).map(() => layer.sourceOf(option)));
    return [layers.flatMap(itemsOf), sources];
  }
  if (option.kind === "tags") {
    const tagsOf = ({ values }: Layer) => [...(values[option.field] ?? [])];
    const sources = layers.flatMap((layer) =>
      tagsOf(layer).map(([name]) => [name, layer.sourceOf(option)] as const),
    );
    return [new Map(layers.flatMap(tagsOf)), new Map(sources)];
  }
  const speaking = layers.filter(({ values }) => counts(option, values[option.field]));
  // A switch cannot be turned off again, so its source is the first layer that enabled it.
  const layer = speaking.at(option.kind === "switch" ? 0 : -1);
  if (layer === undefined) return [option.default, defaultSource];
  return [layer.values[option.field], layer.sourceOf(option)];
}

/** Whether a layer sets a scalar option. For most kinds, the zero value counts as unset. */
function counts({ field, kind }: Option, value: unknown): boolean {
  if (value === undefined) return false;
  if (kind === "limit" || kind === "toggle") return true;
  // Serf also treats a negative protocol version as unset. Its other integers may be negative.
  if (field === "protocol" && Number(value) < 0) return false;
  return value !== "" && value !== 0 && value !== false;
}
