import { type Option, options, type Settings, type Values } from "./settings.js";

/** Where a value came from. */
export type Source =
  | { readonly kind: "default" }
  | { readonly kind: "file" | "environment" | "flag"; readonly name: string };

export const defaultSource: Source = { kind: "default" };

type OriginOf<T> = T extends readonly string[]
  ? readonly Source[]
  : T extends ReadonlyMap<string, string>
    ? ReadonlyMap<string, Source>
    : Source;

/** Where the value of each option came from: of a list each item, of tags each key. */
export type Origins = { readonly [Field in keyof Settings]: OriginOf<Settings[Field]> };

/** `default`, `file PATH`, `environment VARIABLE` or `flag -NAME`. */
export function describeSource(source: Source): string {
  return source.kind === "default" ? source.kind : `${source.kind} ${source.name}`;
}

/** All sources of one option, each once, in the order in which they were read. */
export function sourcesOf(origin: Origins[keyof Settings]): Source[] {
  if ("kind" in origin) return [origin];
  const all = [...origin.values()];
  const byText = new Map(all.map((source) => [describeSource(source), source]));
  return [...byText.values()];
}

/** What one source says, and what it is called for each option. */
export interface Layer {
  readonly values: Values;
  sourceOf(option: Option): Source;
}

/** Settings, and where each of them came from. */
export interface Merged {
  readonly settings: Settings;
  readonly origins: Origins;
}

/** The settings if nothing is given. */
export const defaults: Settings = Object.fromEntries(
  options.map((option) => [option.field, option.default]),
) as unknown as Settings;

/** The defaults with what `layers` say, later ones last, by the rule of each option's kind. */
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
  // A switch stays with the layer that turned it on.
  const layer = speaking.at(option.kind === "switch" ? 0 : -1);
  if (layer === undefined) return [option.default, defaultSource];
  return [layer.values[option.field], layer.sourceOf(option)];
}

/** Whether a layer says anything by a single value: for most kinds an empty one is as good as none. */
function counts({ field, kind }: Option, value: unknown): boolean {
  if (value === undefined) return false;
  if (kind === "limit" || kind === "toggle") return true;
  // Serf lets a protocol below one fall back as well; the other integers may be negative there.
  if (field === "protocol" && Number(value) < 0) return false;
  return value !== "" && value !== 0 && value !== false;
}
