import { OperatorError } from "../../base/errors.js";
import type { BalancerConfig } from "../config/config.js";
import type { DesiredPool, LiveServer } from "../model.js";
import type { StateStore } from "../proxy.js";
import { getDefaultServerOptions } from "./config-servers.js";
import {
  findDirectives,
  findEffectiveDirective,
  formatSectionHeader,
  type PoolLocation,
} from "./parsed-config.js";
import {
  buildNamedServerLines,
  parseServerLine,
  type ServerLine,
  stripRuntimeSettingsFromServerLine,
} from "./server-lines.js";
import { assignSlots } from "./slots.js";

/**
 * How members are represented in the config file. In `slots` mode they fill pre-allocated server
 * lines. In `dynamic` mode each has its own line and is added through the runtime API; its name
 * includes a hash of its options. In `named` mode each has its own line, and every change needs a
 * reload.
 */
export type ServerLineMode = "slots" | "dynamic" | "named";

export interface PoolServerLinesOptions {
  readonly config: BalancerConfig;
  /** Current locations of the pools. Pools that are not in the file yet are omitted. */
  readonly locations: readonly PoolLocation[];
  /** The live servers, or undefined if HAProxy is unreachable. */
  readonly served: readonly LiveServer[] | undefined;
  readonly kind: ServerLineMode;
  readonly slots: number;
  /** Whether surplus slots may be removed. True only if a reload is already pending. */
  readonly canShrink: boolean;
  readonly stateStore: StateStore;
}

/**
 * Minimum time before a free slot is reassigned with `http-reuse never`, where client sessions can
 * keep connections to its previous address for about this long.
 */
const slotCooldown = 60_000;

/** Returns the server lines for a pool's managed block. */
export function buildPoolServerLines(
  pool: DesiredPool,
  request: PoolServerLinesOptions,
): readonly ServerLine[] {
  const { config, kind, stateStore, locations, slots, canShrink } = request;
  const location = locations.find((candidate) => candidate.pool === pool.name);
  const setting = (keyword: string) =>
    location && findEffectiveDirective(location.section, keyword)?.words;
  const lines = location?.lines ?? [];
  const options = resolveServerOptions(config, pool.name, location, stateStore);
  // Dynamic mode omits persistence cookies. `add server` does not support them, so each new member
  // would force a reload.
  if (kind === "dynamic") return buildNamedServerLines(pool.servers, options, true, lines, options);
  // With cookie persistence, each server line needs its own cookie value.
  const sticky =
    setting("cookie")?.includes("dynamic") === false && !/(^|\s)cookie\s/.test(options);
  if (kind === "named") {
    // Consistent hashing uses server IDs, so stable IDs give every balancer the same ring.
    const withIds = setting("hash-type")?.[1] === "consistent";
    return buildNamedServerLines(pool.servers, options, withIds, lines, "", sticky);
  }
  const served = request.served?.filter((server) => server.pool === pool.name);
  const cooldown = setting("http-reuse")?.[1] === "never" ? slotCooldown : 0;
  return assignSlots({ pool, lines, served, slots, options, canShrink, cooldown, sticky });
}

/**
 * Returns the options that all servers in a pool share. Unless configured, they are inferred from
 * the block's current lines, from its lines before it became empty, or from the section's other
 * servers. New servers thus inherit settings such as TLS or the PROXY protocol.
 */
export function resolveServerOptions(
  config: BalancerConfig,
  pool: string,
  location: PoolLocation | undefined,
  stateStore: StateStore,
): string {
  const configured = config.pools.find(({ name }) => name === pool)?.serverOptions;
  // In template mode, the template supplies any other options.
  if (configured !== undefined || config.template !== undefined || location === undefined)
    return configured ?? "";
  const key = `options of ${pool}`;
  const stored = stateStore.read(key);
  if (location.lines.length === 0) {
    return typeof stored === "string" ? stored : commonOptions(listUnmanagedServers(location));
  }
  const options = commonOptions(location.lines);
  if (options !== stored) stateStore.write(key, options);
  return options;
}

function commonOptions(lines: readonly ServerLine[]): string {
  const options = new Set(lines.map((line) => line.options.replace(/(^| )cookie \S+/, "").trim()));
  const [first = ""] = options;
  // A quoted `#` would be mistaken for the trailing comment that holds the member name.
  return options.size === 1 && !first.includes("#") ? first : "";
}

/** Returns the section's non-backup servers that are outside the pool. */
function listUnmanagedServers({ section, lineNumbers }: PoolLocation): readonly ServerLine[] {
  const needsQuotes = (word: string): boolean => /[\s"'#\\$]/.test(word);
  return findDirectives(section, "server")
    .filter(({ line, words }) => !lineNumbers.has(line) && !words.some(needsQuotes))
    .flatMap(({ words }) => parseServerLine(words.join(" ")) ?? [])
    .filter(({ options }) => !/(^| )backup\b/.test(options));
}

/** Returns the `default-server` options that apply to a pool. */
export function getPoolServerDefaults({ section }: PoolLocation): string {
  return [section.defaults, section].flatMap(getDefaultServerOptions).join(" ");
}

/**
 * Rejects pools that share a backend in slot mode. All pools use the same slot names, and HAProxy
 * requires unique names within a backend.
 */
export function rejectSharedBackends(locations: readonly PoolLocation[], file: string): void {
  for (const [index, { pool, section }] of locations.entries()) {
    const earlier = locations.slice(0, index).find((candidate) => candidate.section === section);
    if (earlier === undefined) continue;
    throw new OperatorError(
      `${file}: pools ${earlier.pool} and ${pool} are both in "${formatSectionHeader(section)}"; use a separate backend for each, or set "mode" to "dynamic"`,
    );
  }
}

/**
 * Returns the structure of a config file: `text` without the values that the runtime API can
 * change. Switching between two texts with the same structure needs no reload.
 */
export function stripRuntimeSettingsFromConfig(
  text: string,
  locations: readonly PoolLocation[],
  kind: ServerLineMode,
): string {
  const numbers = new Set(locations.flatMap((location) => [...location.lineNumbers]));
  return text
    .split("\n")
    .flatMap((line, index) => {
      const server = numbers.has(index + 1) ? parseServerLine(line) : undefined;
      if (server === undefined) return [line];
      // Dynamic servers can be added and deleted at run time, so they are not part of the shape.
      return kind === "slots" ? [stripRuntimeSettingsFromServerLine(server)] : [];
    })
    .join("\n");
}

/**
 * Returns a pool's server lines with the member that owns each. A generated line names its owner. A
 * template line without an owner is matched to a member by address, and is omitted as unmanaged if
 * none matches.
 */
export function matchServerLinesToMembers(
  location: PoolLocation,
  pool: DesiredPool,
): readonly ServerLine[] {
  if (location.marked) return location.lines;
  return location.lines.flatMap((line) => {
    if (line.node !== undefined) return [line];
    const owner = pool.servers.find(({ ip, port }) => ip === line.ip && port === line.port);
    return owner === undefined ? [] : [{ ...line, node: owner.node }];
  });
}
