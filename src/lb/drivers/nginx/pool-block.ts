import { formatHostPort } from "../../../base/cluster/address.js";
import { getServerKey } from "../../../base/cluster/pool-handlers.js";
import { compareStrings } from "../../../base/text/compare-strings.js";
import { formatBlockRecord, isRecordLine, parseBlockRecord } from "../../blocks/block-record.js";
import type { BalancerConfig, PoolConfig } from "../../config/config.js";
import { findPoolConfig, getServiceName } from "../../config/service-pools.js";
import { type DesiredPool, receivesTraffic, type StaticServer } from "../../model/desired-state.js";
import { matchLinesToMembers, type WrittenServer } from "../../model/unrecorded-lines.js";
import type { EarlierLines, PoolScaler } from "../shared/pool-scaler.js";
import type { Directive } from "./config-parser.js";
import { renderUpstreamLines } from "./pool-lines.js";
import {
  getCommentNode,
  isMemberLine,
  parseServerLines,
  parseWeight,
  type ServerLine,
  splitOptions,
} from "./server-lines.js";
import { findNeighbours } from "./upstreams.js";

// Releases before 0.3 wrote no block record. Version 0.2 marked its lines, but kept the list of
// adopted ones in the state directory. Version 0.1 did not mark them, so they cannot be told from
// hand-written lines and are static until the members that they name claim them.

type PoolSettings = Pick<PoolConfig, "serverOptions" | "weightTag">;

interface PoolBlockRequest {
  readonly config: BalancerConfig;
  /** nginx's whole configuration. */
  readonly tree: readonly Directive[];
  /** The block's present lines, with its record. */
  readonly current: readonly string[];
  readonly scaler: PoolScaler;
}

/** nginx has no limit on weights. This one only keeps their sum far from overflowing. */
const maxWeight = 1_000_000;

/** The options that version 0.1 wrote if the pool had no `server_options`. */
const firstDefaultOptions: readonly string[] = ["max_fails=1", "fail_timeout=2s"];

/** Renders a pool's managed block, with its record. */
export function renderPoolBlock(pool: DesiredPool, request: PoolBlockRequest): readonly string[] {
  const { config, current, scaler, tree } = request;
  const serverOptions = findPoolConfig(config, pool.name)?.serverOptions ?? "";
  const { hasOtherPools, weights: neighbourWeights } = findNeighbours(tree, pool.name);
  const previous = parseBlockRecord(current);
  const parseOptionsWeight = (options: string) => parseWeight(splitOptions(options));
  const { kept, scaled } = scaler.scale(pool, {
    record: previous,
    hasOtherPools,
    neighbourWeights,
    implicitWeight: 1,
    maxWeight,
    parseWeight: parseOptionsWeight,
    firstOptions: firstDefaultOptions,
    readEarlierLines: () => readEarlierLines(current, pool, serverOptions),
    select: ({ options }) => (serverOptions === "" ? { options } : {}),
  });
  // A template writes the whole file, so no present line is preserved.
  const preserved = config.template === undefined ? current.filter((it) => !isRecordLine(it)) : [];
  const lines = renderUpstreamLines(scaled, kept.options?.join(" ") ?? serverOptions, preserved);
  // Services came with today's defaults and have no hand-written lines, so they need no record.
  if (getServiceName(config, pool.name) !== undefined) return lines;
  const members = pool.servers.filter(receivesTraffic);
  // A block in which gossipd has no line yet stays as it is.
  if (previous === undefined && members.length === 0) return lines;
  const adopted = members.flatMap(({ inheritedOptions, node }) => {
    if (inheritedOptions === undefined) return [];
    const inherited = parseOptionsWeight(inheritedOptions);
    return inherited === undefined ? node : `${node}/${inherited}`;
  });
  return [...lines, ...formatBlockRecord({ kept, owns: [], adopted })];
}

/**
 * Returns the lines of a block that are, or once were, written by hand. The lines of a block without
 * a record can only be classified if `pool` is given.
 */
export function listStaticServers(
  block: readonly string[],
  pool: DesiredPool | undefined,
  settings: PoolSettings = { weightTag: "", serverOptions: undefined },
): readonly StaticServer[] {
  const record = parseBlockRecord(block);
  const lines = parseServerLines(block);
  const own = lines.filter(isMemberLine);
  const unrecorded = record === undefined ? pool : undefined;
  const first = listFirstFormatLines(lines, settings.serverOptions).map(toWrittenServer);
  const generated = unrecorded ? matchLinesToMembers(first, unrecorded, settings.weightTag) : [];
  const generatedLines = new Set(generated.map(({ source }) => source));
  const statics = lines
    .filter((line) => !isMemberLine(line))
    .map((line): StaticServer => {
      const { host, port, options } = line;
      const server = { line: line.line, host, port, options: options.join(" ") };
      return generatedLines.has(line) ? { ...server, origin: "generated" } : server;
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

/** Describes the lines that an earlier release has generated in a block, if there are any. */
function readEarlierLines(
  block: readonly string[],
  pool: DesiredPool,
  serverOptions: string,
): EarlierLines | undefined {
  const lines = parseServerLines(block);
  const handWritten = new Set([
    ...(pool.staticServers ?? []).map(({ line }) => line),
    ...pool.servers.map(({ inheritedLine }) => inheritedLine),
  ]);
  const first = listFirstFormatLines(lines, serverOptions).filter(
    ({ line }) => !handWritten.has(line),
  );
  const written = [...first, ...lines.filter(isMemberLine)].map(toWrittenServer);
  if (written.length === 0) return undefined;
  const hasFirstOptions = first.map(getSharedOptions).includes(firstDefaultOptions.join(" "));
  const options = hasFirstOptions ? firstDefaultOptions : undefined;
  return { written, mayBeNominal: first.length > 0, options };
}

/** Returns the unmarked lines that have the format of version 0.1 and are in its order. */
function listFirstFormatLines(lines: readonly ServerLine[], serverOptions = ""): ServerLine[] {
  const formats = [firstDefaultOptions, splitOptions(serverOptions)].map((all) => all.join(" "));
  const matching = lines.filter((line) => {
    const options = getSharedOptions(line);
    return !isMemberLine(line) && isRegular(line) && options !== "" && formats.includes(options);
  });
  return isSortedByNode(matching) ? matching : [];
}

/**
 * Returns true if the member lines of version 0.2 differ in a way that only adoption explains: in
 * their weights, their options or their order.
 */
function hasAdoptedLines(
  lines: readonly ServerLine[],
  pool: DesiredPool,
  { serverOptions = "", weightTag }: PoolSettings,
): boolean {
  const options = new Set(lines.map(getSharedOptions));
  if (serverOptions !== "") options.add(splitOptions(serverOptions).join(" "));
  const members = new Set(pool.servers.map(getServerKey));
  const known = lines.map(toWrittenServer).filter((line) => members.has(getServerKey(line)));
  return (
    options.size > 1 ||
    !lines.every(isRegular) ||
    !isSortedByNode(lines) ||
    matchLinesToMembers(known, pool, weightTag).length < known.length
  );
}

function toWrittenServer(line: ServerLine): WrittenServer & { readonly source: ServerLine } {
  const { host: ip = "", port = 0, options } = line;
  return { node: getCommentNode(line), ip, port, weight: parseWeight(options) ?? 1, source: line };
}

/** Returns the options that follow the weight. */
function getSharedOptions({ options }: ServerLine): string {
  return options.join(" ").replace(/^weight=\d+ ?/, "");
}

/** Whether the line names a member, and has an address in the form that gossipd generates. */
function isRegular(line: ServerLine): boolean {
  const { node, ip, port } = toWrittenServer(line);
  return node !== undefined && line.address === formatHostPort(ip, port);
}

function isSortedByNode(lines: readonly ServerLine[]): boolean {
  const nodes = lines.map((line) => getCommentNode(line) ?? "");
  return nodes.every((node, index) => compareStrings(nodes[index - 1] ?? "", node) <= 0);
}
