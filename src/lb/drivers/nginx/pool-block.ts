import {
  formatBlockRecord,
  isRecordLine,
  type KeptDefaults,
  parseBlockRecord,
} from "../../blocks/block-record.js";
import type { BalancerConfig, PoolConfig } from "../../config/config.js";
import { findPoolConfig } from "../../config/service-pools.js";
import { type DesiredPool, receivesTraffic, type StaticServer } from "../../model/state.js";
import type { StateStore } from "../../model/state-store.js";
import {
  defaultWeight,
  inferKeptWeight,
  type ScaledPool,
  scalePoolWeights,
  type WeightContext,
} from "../../model/weights.js";
import { resolveKeptDefaults } from "../shared/kept-defaults.js";
import { renderUpstreamLines } from "./pool-lines.js";
import {
  getCommentNode,
  isMemberLine,
  parseServerLines,
  parseWeight,
  type ServerLine,
  splitOptions,
} from "./server-lines.js";
import {
  firstDefaultOptions,
  getSharedOptions,
  hasAdoptedLines,
  listFirstFormatLines,
  recognizeFirstLines,
  toWrittenServer,
} from "./unrecorded-block.js";
import type { UpstreamNeighbours } from "./upstreams.js";

type PoolSettings = Pick<PoolConfig, "serverOptions" | "weight" | "weightTag">;

interface PoolBlockRequest {
  readonly config: BalancerConfig;
  readonly neighbours: UpstreamNeighbours;
  /** The block's present lines, with its record. */
  readonly current: readonly string[];
  readonly stateStore: StateStore;
}

export interface PoolBlock extends Pick<ScaledPool, "toNominalWeight"> {
  /** The lines of the managed block, without its record. */
  readonly lines: readonly string[];
  readonly record: readonly string[];
}

const defaultSettings = { weight: defaultWeight, weightTag: "", serverOptions: undefined };

/** nginx has no limit on weights. This one only keeps their sum far from overflowing. */
const maxWeight = 1_000_000;

/** Renders a pool's managed block. */
export function renderPoolBlock(pool: DesiredPool, request: PoolBlockRequest): PoolBlock {
  const { config, current, neighbours } = request;
  const settings = findPoolConfig(config, pool.name) ?? defaultSettings;
  const { serverOptions = "" } = settings;
  // Scaling each of several pools in one upstream would change their shares of the traffic.
  const weight = settings.weight ?? (neighbours.hasOtherPools ? defaultWeight : undefined);
  const context: WeightContext = {
    settings: { ...settings, weight },
    implicitWeight: 1,
    neighbourWeights: neighbours.weights,
    maxWeight,
    parseWeight: (options) => parseWeight(splitOptions(options)),
  };
  const previous = parseBlockRecord(current);
  const kept = resolveKeptDefaults(config, request.stateStore, pool.name, {
    record: previous,
    firstDefaults: { weight: defaultWeight, options: firstDefaultOptions },
    infer: (recalled) => inferKeptDefaults(pool, current, settings, context) ?? recalled,
    select: ({ options }) => (serverOptions === "" ? { options } : {}),
  });
  const scaled = scalePoolWeights(pool, { ...context, keptWeight: kept.weight });
  // A template writes the whole file, so no present line is preserved.
  const preserved = config.template === undefined ? current.filter((it) => !isRecordLine(it)) : [];
  const members = pool.servers.filter(receivesTraffic);
  const adopted = members.flatMap(({ inheritedOptions, node }) => {
    if (inheritedOptions === undefined) return [];
    const inherited = context.parseWeight(inheritedOptions);
    return inherited === undefined ? node : `${node}/${inherited}`;
  });
  // A block in which gossipd has no line yet stays as it is.
  const hasRecord = previous !== undefined || members.length > 0;
  return {
    lines: renderUpstreamLines(scaled.pool, kept.options?.join(" ") ?? serverOptions, preserved),
    record: hasRecord ? formatBlockRecord({ kept, owns: [], adopted }) : [],
    toNominalWeight: scaled.toNominalWeight,
  };
}

/**
 * Returns the lines of a block that are, or once were, written by hand. The lines of a block without
 * a record can only be classified if `pool` is given.
 */
export function listStaticServers(
  block: readonly string[],
  pool: DesiredPool | undefined,
  settings: PoolSettings = defaultSettings,
): readonly StaticServer[] {
  const record = parseBlockRecord(block);
  const lines = parseServerLines(block);
  const own = lines.filter(isMemberLine);
  const unrecorded = record === undefined ? pool : undefined;
  const generated = new Set(unrecorded && recognizeFirstLines(lines, unrecorded, settings));
  const statics = lines
    .filter((line) => !isMemberLine(line))
    .map((line): StaticServer => {
      const { host, port, options } = line;
      const server = { line: line.line, host, port, options: options.join(" ") };
      return generated.has(line) ? { ...server, origin: "generated" } : server;
    });
  // The weight that each adopted line had, by member. It is empty if the line had none.
  const weights = new Map<string | undefined, string>(
    record?.adopted.map((item) => [item.split("/")[0], item.split("/")[1] ?? ""]),
  );
  if (unrecorded && hasAdoptedLines(own, unrecorded, settings)) {
    for (const line of own) weights.set(getCommentNode(line), `${toWrittenServer(line).weight}`);
  }
  const adopted = own.flatMap((line) => {
    const weight = weights.get(getCommentNode(line));
    return weight === undefined ? [] : restoreAdoptedLine(line, weight, settings.serverOptions);
  });
  return [...statics, ...adopted];
}

/** Returns the hand-written line that a member's line has replaced. */
function restoreAdoptedLine(line: ServerLine, weight: string, serverOptions = ""): StaticServer {
  const { address, host, port } = line;
  const configured = splitOptions(serverOptions);
  const options = [
    ...(weight === "" ? [] : [`weight=${weight}`]),
    ...splitOptions(getSharedOptions(line)).filter((option) => !configured.includes(option)),
  ];
  const text = `server ${[address, ...options].join(" ")};`;
  return { line: text, host, port, options: options.join(" "), origin: "adopted" };
}

/** Returns the defaults with which an earlier release has written the block's lines. */
function inferKeptDefaults(
  pool: DesiredPool,
  current: readonly string[],
  settings: PoolSettings,
  context: WeightContext,
): KeptDefaults | undefined {
  const lines = parseServerLines(current);
  const handWritten = new Set([
    ...(pool.staticServers ?? []).map(({ line }) => line),
    ...pool.servers.map(({ inheritedLine }) => inheritedLine),
  ]);
  const first = listFirstFormatLines(lines, settings).filter(({ line }) => !handWritten.has(line));
  const written = [...first, ...lines.filter(isMemberLine)].map(toWrittenServer);
  if (written.length === 0) return undefined;
  const hasFirstOptions = first.some(
    (line) => getSharedOptions(line) === firstDefaultOptions.join(" "),
  );
  return {
    weight: inferKeptWeight(pool, context, written, first.length > 0),
    options: hasFirstOptions ? firstDefaultOptions : undefined,
  };
}
