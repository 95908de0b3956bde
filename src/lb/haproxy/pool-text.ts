import { OperatorError } from "../../base/errors.js";
import type { BalancerConfig } from "../config/config.js";
import type { Pool, ServedServer } from "../model.js";
import type { Notes } from "../proxy.js";
import { defaultServerWords } from "./config-servers.js";
import { directivesOf, headerOf, type PoolPlace, settingOf } from "./config-text.js";
import { namedLines, parseServerLine, type ServerLine, shapeOfSlot } from "./server-lines.js";
import { assignSlots } from "./slots.js";

/**
 * How members are represented in the file: in pre-allocated slots, or with one line each. A
 * `dynamic` server's name changes with its options, so a matching name implies matching options. A
 * `named` server's name does not.
 */
export type LineKind = "slots" | "dynamic" | "named";

export interface LinesQuestion {
  readonly config: BalancerConfig;
  /** Current locations of the pools. Pools that are not in the file yet are omitted. */
  readonly places: readonly PoolPlace[];
  /** The live servers, or undefined if HAProxy is unreachable. */
  readonly served: readonly ServedServer[] | undefined;
  readonly kind: LineKind;
  readonly slots: number;
  /** Whether a reload is pending anyway, so that surplus slots can be removed. */
  readonly mayShrink: boolean;
  readonly notes: Notes;
}

/** Approximate time for which client sessions may keep connections to a slot's previous address. */
const slotRest = 60_000;

/** Returns the server lines for a pool's managed block. */
export function linesOfPool(pool: Pool, question: LinesQuestion): readonly ServerLine[] {
  const { config, kind, notes, places, slots, mayShrink } = question;
  const place = places.find((one) => one.pool === pool.name);
  const setting = (keyword: string) => place && settingOf(place.section, keyword)?.words;
  const lines = place?.lines ?? [];
  const options = optionsIn(config, pool.name, place, notes);
  // Servers added at run time cannot have a cookie, so cookies would force a reload for every
  // member.
  if (kind === "dynamic") return namedLines(pool.servers, options, true, lines, options);
  // With cookie persistence, each server line needs its own cookie value.
  const sticky =
    setting("cookie")?.includes("dynamic") === false && !/(^|\s)cookie\s/.test(options);
  if (kind === "named") {
    // Consistent hashing uses server IDs, so stable IDs give every balancer the same ring.
    const withIds = setting("hash-type")?.[1] === "consistent";
    return namedLines(pool.servers, options, withIds, lines, "", sticky);
  }
  const served = question.served?.filter((server) => server.pool === pool.name);
  const rest = setting("http-reuse")?.[1] === "never" ? slotRest : 0;
  return assignSlots({ pool, lines, served, slots, options, mayShrink, rest, sticky });
}

/**
 * Returns the options that all servers in a pool share. Unless configured, they are inferred from
 * the block's current lines, from its lines before it became empty, or from the section's other
 * servers. New servers thus inherit settings such as TLS or the PROXY protocol.
 */
export function optionsIn(
  config: BalancerConfig,
  pool: string,
  place: PoolPlace | undefined,
  notes: Notes,
): string {
  const given = config.pools.find(({ name }) => name === pool)?.serverOptions;
  // In template mode, the template supplies any other options.
  if (given !== undefined || config.template !== undefined || place === undefined)
    return given ?? "";
  const key = `options of ${pool}`;
  const kept = notes.read(key);
  if (place.lines.length === 0) {
    return typeof kept === "string" ? kept : commonOptions(othersIn(place));
  }
  const options = commonOptions(place.lines);
  if (options !== kept) notes.write(key, options);
  return options;
}

function commonOptions(lines: readonly ServerLine[]): string {
  const options = new Set(lines.map((line) => line.options.replace(/(^| )cookie \S+/, "").trim()));
  const [first = ""] = options;
  // A quoted `#` would be mistaken for the trailing comment that holds the member name.
  return options.size === 1 && !first.includes("#") ? first : "";
}

/** Returns the section's non-backup servers that are outside the pool. */
function othersIn({ section, numbers }: PoolPlace): readonly ServerLine[] {
  const needsQuotes = (word: string): boolean => /[\s"'#\\$]/.test(word);
  return directivesOf(section, "server")
    .filter(({ line, words }) => !numbers.has(line) && !words.some(needsQuotes))
    .flatMap(({ words }) => parseServerLine(words.join(" ")) ?? [])
    .filter(({ options }) => !/(^| )backup\b/.test(options));
}

/** Returns the `default-server` options that apply to a pool. */
export function serverDefaultsOf({ section }: PoolPlace): string {
  return [section.defaults, section].flatMap(defaultServerWords).join(" ");
}

/**
 * Rejects pools that share a backend in slot mode. All pools use the same slot names, and HAProxy
 * requires unique names within a backend.
 */
export function refuseSharedBackends(places: readonly PoolPlace[], file: string): void {
  for (const [index, { pool, section }] of places.entries()) {
    const other = places.slice(0, index).find((one) => one.section === section);
    if (other === undefined) continue;
    throw new OperatorError(
      `${file}: the pools ${other.pool} and ${pool} stand in "${headerOf(section)}": give each a backend of its own, or set mode to "dynamic"`,
    );
  }
}

/**
 * Returns `text` without the values that the runtime API can change. Texts with the same shape need
 * no reload.
 */
export function shapeOf(text: string, places: readonly PoolPlace[], kind: LineKind): string {
  const numbers = new Set(places.flatMap((place) => [...place.numbers]));
  return text
    .split("\n")
    .flatMap((line, index) => {
      const server = numbers.has(index + 1) ? parseServerLine(line) : undefined;
      if (server === undefined) return [line];
      // Dynamic servers can be added and deleted at run time, so they are not part of the shape.
      return kind === "slots" ? [shapeOfSlot(server)] : [];
    })
    .join("\n");
}

/**
 * Returns a pool's server lines with their owners. Generated lines name their owner. Template lines
 * that do not are matched to a member by address, and lines without a match are unmanaged and
 * omitted.
 */
export function ownedLines(place: PoolPlace, pool: Pool): readonly ServerLine[] {
  if (place.marked) return place.lines;
  return place.lines.flatMap((line) => {
    if (line.node !== undefined) return [line];
    const owner = pool.servers.find(({ ip, port }) => ip === line.ip && port === line.port);
    return owner === undefined ? [] : [{ ...line, node: owner.node }];
  });
}
