import type { BalancerConfig } from "../config/config.js";
import { findPoolConfig } from "../config/service-pools.js";
import { type DesiredPool, getServerKey, type LiveServer } from "../model.js";
import type { StateStore } from "../state-store.js";
import { defaultWeight, type ScaledPool } from "../weights.js";
import { adoptLines, vacateLine } from "./adopted-lines.js";
import { honoursDisabled } from "./backend-behavior.js";
import { type BlockEntry, listBlockEntries } from "./block-entries.js";
import { getPoolServerDefaults, listSectionServers } from "./config-servers.js";
import { findEffectiveDirective, type PoolLocation } from "./parsed-config.js";
import type { ServerLineMode } from "./pool-lines.js";
import { getImplicitWeight, scaleToBackend } from "./pool-weights.js";
import { buildNamedServerLines, renderServerLine, type ServerLine } from "./server-lines.js";
import { getOptionValue, joinOptions, removeOptions, splitWords } from "./server-options.js";
import { resolveServerOptions } from "./shared-options.js";
import { assignSlots, findNodesWithoutSlot } from "./slots.js";

export interface PoolBlockRequest {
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

export interface PoolBlock extends Pick<ScaledPool, "toNominalWeight"> {
  /** The lines of the managed block. */
  readonly lines: readonly string[];
  /** The members that got no line because the pool exceeds the slot limit. */
  readonly nodesWithoutSlot: readonly string[];
}

/** A request that has been narrowed to one pool. */
interface PoolRequest extends PoolBlockRequest {
  readonly location: PoolLocation | undefined;
}

/**
 * Minimum time before a free slot is reassigned with `http-reuse never`, where client sessions can
 * keep connections to its previous address for about this long.
 */
const slotCooldown = 60_000;

const defaultSettings = { weight: defaultWeight, weightTag: "", serverOptions: undefined };

/**
 * Renders a pool's managed block. Static servers, adopted lines, comments and other directives stay
 * where they are. The lines of all other members are generated according to the mode.
 */
export function renderPoolBlock(nominal: DesiredPool, all: PoolBlockRequest): PoolBlock {
  const { config, locations } = all;
  const location = locations.find((candidate) => candidate.pool === nominal.name);
  const served = all.served?.filter((server) => server.pool === nominal.name);
  const request = { ...all, location, served };
  const settings = findPoolConfig(config, nominal.name) ?? defaultSettings;
  const entries = updateEntries(nominal, request, settings.serverOptions);
  const sharesBackend = locations.filter(({ section }) => section === location?.section).length > 1;
  const scaled = scaleToBackend(nominal, { entries, location, settings, sharesBackend });
  const members = new Map(scaled.pool.servers.map((server) => [getServerKey(server), server]));
  const configured = removeOptions(settings.serverOptions ?? "", ["weight"]);
  const kept = entries.map((entry) => {
    if (entry.kind !== "adopted") return entry;
    const key = getServerKey(entry.line);
    const weight = members.get(key)?.weight ?? entry.line.weight;
    members.delete(key);
    const options = appendMissing(entry.line.options, configured);
    return { ...entry, line: { ...entry.line, weight, options } };
  });
  const others = { ...scaled.pool, servers: [...members.values()] };
  const generated = generateLines(others, kept, request);
  return {
    lines: mergeLines(kept, generated).flatMap(createLineFormatter(request)),
    nodesWithoutSlot: findNodesWithoutSlot(others, generated),
    toNominalWeight: scaled.toNominalWeight,
  };
}

function updateEntries(
  pool: DesiredPool,
  { config, kind, location, served }: PoolRequest,
  serverOptions: string | undefined,
): readonly BlockEntry[] {
  if (location === undefined || config.template !== undefined) return [];
  const isBusy = (name: string): boolean => {
    if (kind === "named") return false;
    const isActive = (server: LiveServer): boolean => server.state !== "maint" || server.inUse > 0;
    return served?.some((server) => server.name === name && isActive(server)) ?? true;
  };
  const implicitWeight = getImplicitWeight(location, serverOptions);
  return adoptLines({
    pool,
    location,
    entries: listBlockEntries(location),
    implicitWeight,
    isBusy,
  });
}

/** Returns a function that renders a line so that HAProxy starts its server in the right state. */
function createLineFormatter({ kind, location }: PoolRequest) {
  const defaults = location === undefined ? [] : splitWords(getPoolServerDefaults(location));
  const enabled = defaults.includes("disabled") ? "enabled" : "";
  return (line: ServerLine | string): string | [] => {
    if (typeof line === "string") return line;
    if (!line.disabled)
      return renderServerLine({ ...line, options: joinOptions(line.options, enabled) });
    if (kind !== "named" || location === undefined || honoursDisabled(location, line))
      return renderServerLine(line);
    // Without the runtime API, only removing the address keeps requests away from this server.
    return line.adopted === undefined ? [] : renderServerLine(vacateLine(line));
  };
}

/** Appends `added` unless `options` contain it and no later option overrides it. */
function appendMissing(options: string, added: string): string {
  const index = ` ${options} `.lastIndexOf(` ${added} `);
  if (index < 0) return joinOptions(options, added);
  const listKeywords = (text: string): readonly string[] =>
    splitWords(text).flatMap((word) => (/^[a-z]/.test(word) ? word.replace(/^no-/, "") : []));
  const later = listKeywords(options.slice(index + added.length));
  const isOverridden = listKeywords(added).some((keyword) => later.includes(keyword));
  return isOverridden ? joinOptions(options, added) : options;
}

/** Returns the slots or named lines for the members of `pool`. */
function generateLines(
  pool: DesiredPool,
  entries: readonly BlockEntry[],
  request: PoolRequest,
): readonly ServerLine[] {
  const { canShrink, config, kind, location, served, slots, stateStore } = request;
  const setting = (keyword: string) =>
    location && findEffectiveDirective(location.section, keyword)?.words.slice(1);
  const lines = location?.lines.filter(({ adopted }) => adopted === undefined) ?? [];
  const shared = resolveServerOptions(config, pool.name, location, stateStore);
  const options = removeOptions(shared, ["weight"]);
  // With cookie persistence, each server line needs its own cookie value.
  const sticky =
    setting("cookie")?.includes("dynamic", 1) === false &&
    getOptionValue(options, "cookie") === undefined;
  if (kind === "slots") {
    const cooldown = setting("http-reuse")?.[0] === "never" ? slotCooldown : 0;
    const reserved = listReservedNames(entries, location);
    const layout = { slots, canShrink, cooldown, sticky, reserved };
    return assignSlots({ pool, lines, served, options, ...layout });
  }
  // Consistent hashing uses server IDs, so stable IDs give every balancer the same ring.
  // `balance first` orders the servers by ID, which must then follow the order of the lines.
  const isHashed =
    setting("hash-type")?.[0] === "consistent" && setting("balance")?.[0] !== "first";
  const withIds = kind === "dynamic" || isHashed;
  // The options of a dynamic server cannot be changed, so new options must give it a new name.
  const salt = kind === "dynamic" ? joinOptions(options, sticky ? "cookie" : "") : "";
  return buildNamedServerLines(pool.servers, options, withIds, lines, salt, sticky);
}

/**
 * Returns the names that no slot may have, because another server uses them as its name or its
 * cookie. The name of a slot is also its cookie.
 */
function listReservedNames(
  entries: readonly BlockEntry[],
  location: PoolLocation | undefined,
): ReadonlySet<string> {
  const outside = location ? listSectionServers(location.section) : [];
  const neighbours = outside.filter(({ line }) => !location?.lineNumbers.has(line));
  const inside = entries.flatMap((entry) => {
    if (entry.kind === "static")
      return { name: entry.declared.name, options: entry.server.options };
    return entry.kind === "adopted" ? entry.line : [];
  });
  return new Set([
    ...neighbours.map(({ name }) => name),
    ...inside.flatMap(({ name, options }) => [name, getOptionValue(options, "cookie") ?? name]),
  ]);
}

/**
 * Replaces the previously generated lines in place. Additional lines follow the last of them, or go
 * at the end of the block if there are none.
 */
function mergeLines(
  entries: readonly BlockEntry[],
  generated: readonly ServerLine[],
): readonly (ServerLine | string)[] {
  const last = entries.findLastIndex(({ kind }) => kind === "generated");
  let used = 0;
  const lines = entries.flatMap((entry, index): readonly (ServerLine | string)[] => {
    if (entry.kind === "static" || entry.kind === "other") return [entry.text];
    if (entry.kind === "adopted") return [entry.line];
    used += 1;
    return generated.slice(used - 1, index === last ? undefined : used);
  });
  return last < 0 ? [...lines, ...generated] : lines;
}
