import type { PoolConfig } from "../../../config/config.js";
import { type DesiredPool, getServerKey } from "../../../model/state.js";
import { defaultWeight, type WeightContext } from "../../../model/weights.js";
import { getPoolServerDefaults, listSectionServers } from "../config/declared-servers.js";
import type { PoolLocation } from "../config/parsed-config.js";
import { parseWeightOption } from "../config/server-options.js";
import type { BlockEntry } from "./block-entries.js";

/** The largest weight that HAProxy accepts. */
const maxWeight = 256;

export interface PoolWeightRequest {
  readonly settings: Pick<PoolConfig, "serverOptions" | "weight" | "weightTag">;
  readonly location: PoolLocation | undefined;
  /** Whether another pool is in the same backend. */
  readonly sharesBackend: boolean;
}

/** Returns the weight that a new line in the pool has if it does not set one. */
export function getImplicitWeight(location: PoolLocation | undefined, serverOptions = ""): number {
  return (
    parseWeightOption(`${location ? getPoolServerDefaults(location) : ""} ${serverOptions}`) ?? 1
  );
}

/** Returns `pool` with the inherited weights that the file records, which need no saved state. */
export function applyAdoptedWeights(
  pool: DesiredPool,
  entries: readonly BlockEntry[],
): DesiredPool {
  const inherited = new Map(
    entries.flatMap((entry) => {
      if (entry.kind !== "adopted") return [];
      const weight = entry.line.adopted?.weight;
      return [[getServerKey(entry.line), weight === undefined ? "" : `weight ${weight}`] as const];
    }),
  );
  const servers = pool.servers.map((server) => {
    const inheritedOptions = inherited.get(getServerKey(server));
    return inheritedOptions === undefined ? server : { ...server, inheritedOptions };
  });
  const { handWrittenOptions = [] } = pool;
  return {
    ...pool,
    servers,
    handWrittenOptions:
      handWrittenOptions.length > 0 ? handWrittenOptions : [...inherited.values()],
  };
}

/** Returns the settings with which the weights of a pool's members are scaled to its backend. */
export function getWeightContext(request: PoolWeightRequest): WeightContext {
  const { location, settings, sharesBackend } = request;
  return {
    // Scaling each pool separately would change the ratio between the pools of one backend.
    settings: sharesBackend ? { ...settings, weight: settings.weight ?? defaultWeight } : settings,
    implicitWeight: getImplicitWeight(location, settings.serverOptions),
    neighbourWeights: location === undefined ? [] : listNeighbourWeights(location),
    maxWeight,
    parseWeight: parseWeightOption,
  };
}

function listNeighbourWeights(location: PoolLocation): readonly number[] {
  const { blockLines, lines, section } = location;
  const managed = new Set(lines.map(({ name }) => name));
  return listSectionServers(section)
    .filter(({ line, name }) => !blockLines.has(line) && !managed.has(name))
    .map(({ weight = 1 }) => weight);
}
