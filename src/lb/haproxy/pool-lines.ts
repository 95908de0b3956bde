import { OperatorError } from "../../base/errors.js";
import type { DesiredPool } from "../model.js";
import { formatSectionHeader, type PoolLocation } from "./parsed-config.js";
import {
  parseServerLine,
  type ServerLine,
  stripRuntimeSettingsFromServerLine,
} from "./server-lines.js";

/**
 * How members are represented in the config file. In `slots` mode they fill pre-allocated server
 * lines. In `dynamic` mode each has its own line and is added through the runtime API; its name
 * includes a hash of its options. In `named` mode each has its own line, and every change needs a
 * reload.
 */
export type ServerLineMode = "slots" | "dynamic" | "named";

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
  const managed = new Map(
    locations.flatMap(({ lineNumbers, lines }) => {
      const names = new Set(lines.map(({ name }) => name));
      return Array.from(lineNumbers, (number) => [number, names] as const);
    }),
  );
  return text
    .split("\n")
    .flatMap((line, index) => {
      const names = managed.get(index + 1);
      const server = names && parseServerLine(line);
      if (server === undefined || !names?.has(server.name)) return [line];
      // Dynamic servers can be added and deleted at run time, so they are not part of the shape.
      const isDynamic = kind === "dynamic" && server.adopted === undefined;
      return isDynamic ? [] : [stripRuntimeSettingsFromServerLine(server)];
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
