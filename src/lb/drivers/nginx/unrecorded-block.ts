import { formatHostPort } from "../../../base/cluster/address.js";
import { compareStrings } from "../../../base/text/compare-strings.js";
import type { PoolConfig } from "../../config/config.js";
import { type DesiredPool, getServerKey } from "../../model/state.js";
import { matchLinesToMembers, type WrittenServer } from "../../model/unrecorded-lines.js";
import {
  getCommentNode,
  isMemberLine,
  parseWeight,
  type ServerLine,
  splitOptions,
} from "./server-lines.js";

// Releases before 0.3 wrote no block record. Version 0.2 marked its lines, but kept the list of
// adopted ones in the state directory. Version 0.1 did not mark them, so they cannot be told from
// hand-written lines and are static until the members that they name claim them.

type PoolSettings = Pick<PoolConfig, "serverOptions" | "weightTag">;

/** The options that version 0.1 wrote if the pool had no `server_options`. */
export const firstDefaultOptions: readonly string[] = ["max_fails=1", "fail_timeout=2s"];

/** Returns the unmarked lines that have the format of version 0.1 and are in its order. */
export function listFirstFormatLines(
  lines: readonly ServerLine[],
  { serverOptions = "" }: PoolSettings,
): readonly ServerLine[] {
  const formats = [firstDefaultOptions, splitOptions(serverOptions)].map((all) => all.join(" "));
  const matching = lines.filter((line) => {
    const options = getSharedOptions(line);
    return !isMemberLine(line) && isRegular(line) && options !== "" && formats.includes(options);
  });
  return isSortedByNode(matching) ? matching : [];
}

/** Returns the lines that version 0.1 has generated for current members. */
export function recognizeFirstLines(
  lines: readonly ServerLine[],
  pool: DesiredPool,
  settings: PoolSettings,
): readonly ServerLine[] {
  const written = listFirstFormatLines(lines, settings).map((line) => ({
    ...toWrittenServer(line),
    line,
  }));
  return matchLinesToMembers(written, pool, settings.weightTag).map(({ line }) => line);
}

/**
 * Returns true if the member lines of version 0.2 differ in a way that only adoption explains: in
 * their weights, their options or their order.
 */
export function hasAdoptedLines(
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

export function toWrittenServer(line: ServerLine): WrittenServer {
  const { host: ip = "", port = 0, options } = line;
  return { node: getCommentNode(line), ip, port, weight: parseWeight(options) ?? 1 };
}

/** Returns the options that follow the weight. */
export function getSharedOptions({ options }: ServerLine): string {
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
