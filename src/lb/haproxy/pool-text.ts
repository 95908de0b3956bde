import { OperatorError } from "../../base/errors.js";
import type { BalancerConfig } from "../config/config.js";
import type { Pool, ServedServer } from "../model.js";
import type { Notes } from "../proxy.js";
import { defaultServerWords } from "./config-servers.js";
import { directivesOf, headerOf, type PoolPlace, settingOf } from "./config-text.js";
import { namedLines, parseServerLine, type ServerLine, shapeOfSlot } from "./server-lines.js";
import { assignSlots } from "./slots.js";

/**
 * How members get into the file: into slots, or each with a line of its own. The name on a `dynamic` line changes
 * with its options, so a running process that has the name has the options too; that on a `named` line does not.
 */
export type LineKind = "slots" | "dynamic" | "named";

export interface LinesQuestion {
  readonly config: BalancerConfig;
  /** Where the pools are in the file now; none of those that are not in it yet. */
  readonly places: readonly PoolPlace[];
  /** What the running process has; undefined if it cannot be asked. */
  readonly served: readonly ServedServer[] | undefined;
  readonly kind: LineKind;
  readonly slots: number;
  /** The file is going to be loaded anew anyway. */
  readonly mayShrink: boolean;
  readonly notes: Notes;
}

/** Clients' sessions may keep connections to a server's former address for about so long. */
const slotRest = 60_000;

/** The lines between the markers of a pool. */
export function linesOfPool(pool: Pool, question: LinesQuestion): readonly ServerLine[] {
  const { config, kind, notes, places, slots, mayShrink } = question;
  const place = places.find((one) => one.pool === pool.name);
  const setting = (keyword: string) => place && settingOf(place.section, keyword)?.words;
  const lines = place?.lines ?? [];
  const options = optionsIn(config, pool.name, place, notes);
  // A server that is added at run time can have no cookie: with one, each member would need a reload.
  if (kind === "dynamic") return namedLines(pool.servers, options, true, lines, options);
  // Clients are bound to servers by cookies whose values are on the lines.
  const sticky =
    setting("cookie")?.includes("dynamic") === false && !/(^|\s)cookie\s/.test(options);
  if (kind === "named") {
    // With a consistent hash every balancer should build the same ring, by ids.
    const withIds = setting("hash-type")?.[1] === "consistent";
    return namedLines(pool.servers, options, withIds, lines, "", sticky);
  }
  const served = question.served?.filter((server) => server.pool === pool.name);
  const rest = setting("http-reuse")?.[1] === "never" ? slotRest : 0;
  return assignSlots({ pool, lines, served, slots, options, mayShrink, rest, sticky });
}

/**
 * What a pool's servers have on their lines, beside what is each one's own. If the configuration does not say it, it
 * is what the lines of the block have in common, or had before it became empty, or else the other servers of the
 * section. So servers that speak TLS or want a PROXY header have successors that are spoken to in the same way.
 */
export function optionsIn(
  config: BalancerConfig,
  pool: string,
  place: PoolPlace | undefined,
  notes: Notes,
): string {
  const given = config.pools.find(({ name }) => name === pool)?.serverOptions;
  // A template adds its own to them.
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
  // A `#` in quotes would be taken for the comment with the member's name.
  return options.size === 1 && !first.includes("#") ? first : "";
}

/** The section's servers outside the pool, without its backups. */
function othersIn({ section, numbers }: PoolPlace): readonly ServerLine[] {
  const needsQuotes = (word: string): boolean => /[\s"'#\\$]/.test(word);
  return directivesOf(section, "server")
    .filter(({ line, words }) => !numbers.has(line) && !words.some(needsQuotes))
    .flatMap(({ words }) => parseServerLine(words.join(" ")) ?? [])
    .filter(({ options }) => !/(^| )backup\b/.test(options));
}

/** The words of the `default-server` lines that the servers of a pool have. */
export function serverDefaultsOf({ section }: PoolPlace): string {
  return [section.defaults, section].flatMap(defaultServerWords).join(" ");
}

/** The slots of every pool are called alike, and HAProxy wants one name per server of a backend. */
export function refuseSharedBackends(places: readonly PoolPlace[], file: string): void {
  for (const [index, { pool, section }] of places.entries()) {
    const other = places.slice(0, index).find((one) => one.section === section);
    if (other === undefined) continue;
    throw new OperatorError(
      `${file}: the pools ${other.pool} and ${pool} stand in "${headerOf(section)}": give each a backend of its own, or set mode to "dynamic"`,
    );
  }
}

/** The text without all that the runtime socket can change as well. */
export function shapeOf(text: string, places: readonly PoolPlace[], kind: LineKind): string {
  const numbers = new Set(places.flatMap((place) => [...place.numbers]));
  return text
    .split("\n")
    .flatMap((line, index) => {
      const server = numbers.has(index + 1) ? parseServerLine(line) : undefined;
      if (server === undefined) return [line];
      // What can be added and deleted does not make a shape at all.
      return kind === "slots" ? [shapeOfSlot(server)] : [];
    })
    .join("\n");
}

/**
 * The lines of a pool with their owners. Lines that gossipd made say whose they are; in those of a
 * template without that, a member is known by its address, and what has no member is foreign.
 */
export function ownedLines(place: PoolPlace, pool: Pool): readonly ServerLine[] {
  if (place.marked) return place.lines;
  return place.lines.flatMap((line) => {
    if (line.node !== undefined) return [line];
    const owner = pool.servers.find(({ ip, port }) => ip === line.ip && port === line.port);
    return owner === undefined ? [] : [{ ...line, node: owner.node }];
  });
}
