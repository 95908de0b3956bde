import { getServerKey } from "../../base/cluster/pool-handlers.ts";
import type { DesiredPool, DesiredServer } from "./desired-state.ts";
import type { LiveServer } from "./live-state.ts";
import { chooseWeightFactor } from "./weight-factor.ts";

// The policy, the status and templates use nominal weights, where a member without a weight tag has
// 100. A hand-written server line without a weight has 1, so writing nominal weights would starve
// it. It would also make nginx's consistent hash ring a hundred times larger. The drivers therefore
// convert nominal weights to the proxy's scale, which keeps the ratios between the members.

/** Nominal weight of a member that has no weight tag, in a pool that has no `weight` key. */
export const defaultWeight = 100;

/** The weight settings from the pool and from the proxy's config. */
export interface WeightContext {
  /** The pool's `weight` and `weight_tag` keys. */
  readonly settings: { readonly weight: number | undefined; readonly weightTag: string };
  /** The weight of a member without a weight tag, if the pool keeps an earlier default. */
  readonly keptWeight?: number | undefined;
  /** Weight of a hand-written line without one: 1, or HAProxy's `default-server weight`. */
  readonly implicitWeight: number;
  /** Weights of the hand-written servers that share the backend and are outside the block. */
  readonly neighbourWeights: readonly number[];
  /** The largest weight that the proxy accepts. */
  readonly maxWeight: number;
  /** Returns the weight that the options of a hand-written line set, if they set one. */
  parseWeight(options: string): number | undefined;
}

export interface ScaledPool {
  /** The pool with the weights to configure in the proxy, including any inherited weights. */
  readonly pool: DesiredPool;
  /** Converts the weight of one of the pool's live servers back to the nominal scale. */
  toNominalWeight(server: Pick<LiveServer, "node" | "ip" | "port" | "weight">): number;
}

/**
 * Converts a pool's nominal weights to the proxy's scale. A member without a weight tag gets the
 * weight of the line that it replaced, or else that of a hand-written line. All weights are then
 * multiplied by the smallest factor that brings them close to integers. Weights that the operator
 * chose for every member are used as they are.
 */
export function scalePoolWeights(pool: DesiredPool, context: WeightContext): ScaledPool {
  const { weight: configured, weightTag } = context.settings;
  const poolWeight = configured ?? defaultWeight;
  const isTagged = ({ tags }: DesiredServer): boolean => tags.has(weightTag);
  const { keptWeight } = context;
  const isLiteral =
    configured !== undefined || keptWeight === defaultWeight || pool.servers.every(isTagged);
  const base = isLiteral ? defaultWeight : (keptWeight ?? chooseBaseWeight(pool, context));
  const hundredths = pool.servers.map((server) => {
    const options = isTagged(server) ? undefined : server.inheritedOptions;
    const inherited = options === undefined ? undefined : context.parseWeight(options);
    if (inherited === undefined) return base * server.weight;
    // The policy lowers the weight of a suspect, which must lower an inherited weight too.
    return Math.round((100 * inherited * server.weight) / Math.max(poolWeight, 1));
  });
  const divisor = isLiteral ? 100 : chooseDivisor(pool, hundredths, context.maxWeight);
  const scaleWeight = (value = 0): number => value && Math.max(1, Math.round(value / divisor));
  const servers = pool.servers.map((server, index) => ({
    ...server,
    weight: scaleWeight(hundredths[index]),
  }));
  const indexes = new Map(servers.map((server, index) => [getServerKey(server), index]));
  return {
    pool: { ...pool, servers },
    toNominalWeight(live) {
      const index = indexes.get(getServerKey(live)) ?? -1;
      const nominal = servers[index]?.weight === live.weight ? pool.servers[index] : undefined;
      return nominal?.weight ?? Math.round((live.weight * divisor) / base);
    },
  };
}

/**
 * Returns the proxy weight that corresponds to {@link defaultWeight} before any factor is applied.
 */
function chooseBaseWeight(pool: DesiredPool, context: WeightContext): number {
  const { implicitWeight, neighbourWeights, parseWeight } = context;
  const adopted = (pool.handWrittenOptions ?? []).map(
    (options) => parseWeight(options) ?? implicitWeight,
  );
  // A new member gets the weight that all hand-written lines of the block share, as it does their
  // other options.
  const [shared = 0] = adopted;
  if (shared > 0 && adopted.every((weight) => weight === shared)) return shared;
  // If the other servers explicitly have the nominal default weight, members get the same weight.
  const others = [...neighbourWeights, ...adopted];
  if (others.includes(defaultWeight) && !others.includes(implicitWeight)) return defaultWeight;
  return Math.max(implicitWeight, 1);
}

/**
 * Returns the number by which to divide the weights of a pool's servers, which are given in
 * hundredths, so that the results fit within `maxWeight`.
 */
function chooseDivisor(
  pool: DesiredPool,
  hundredths: readonly number[],
  maxWeight: number,
): number {
  const smallest = hundredths.reduce((a, b) => Math.max(a, b), 0) / maxWeight;
  // A disputed member has a tenth of its weight. Keeping that ratio would multiply the weights of
  // all other members, and starve the hand-written servers.
  const regular = hundredths.filter((_, index) => pool.servers[index]?.cause !== "disputed");
  const divisors = [
    100 / chooseWeightFactor(regular, 100),
    regular.reduce(greatestCommonDivisor, 0),
  ];
  return divisors.find((divisor) => divisor >= smallest) ?? smallest;
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}
