import { groupBy } from "../../base/collections.js";
import { stripBlockRecords } from "../file/block-record.js";
import type { DesiredPool } from "../model.js";
import { listSectionServers } from "./config-servers.js";
import type { PoolLocation } from "./parsed-config.js";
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

/** A pool's location, and how its servers are updated. */
export type PoolWithMode = readonly [location: PoolLocation, mode: ServerLineMode];

/**
 * Returns the structure of a config file: `text` without the values that the runtime API can
 * change. Switching between two texts with the same structure needs no reload.
 *
 * With `ignoresAdoption`, a static line has the structure that it will have once it is adopted.
 */
export function stripRuntimeSettingsFromConfig(
  text: string,
  pools: readonly PoolWithMode[],
  ignoresAdoption = false,
): string {
  const lines: (string | undefined)[] = text.split("\n");
  for (const [location, mode] of pools) {
    const names = new Set(location.lines.map(({ name }) => name));
    for (const { line: number, weight = 1 } of listSectionServers(location.section)) {
      const line = location.lineNumbers.has(number) && parseServerLine(lines[number - 1] ?? "");
      if (!line) continue;
      const isOwn = names.has(line.name);
      const structure = stripRuntimeSettingsFromServerLine(line);
      if (ignoresAdoption && (!isOwn || line.adopted !== undefined)) {
        const settings = mode === "named" ? [line.ip, line.port, weight, line.disabled] : [];
        lines[number - 1] = [structure, ...settings].join(" ");
      } else if (isOwn && mode !== "named") {
        // Dynamic servers can be added and deleted at run time, so they are not part of the shape.
        const isDynamic = mode === "dynamic" && line.adopted === undefined;
        lines[number - 1] = isDynamic ? undefined : structure;
      }
    }
  }
  return stripBlockRecords(lines.filter((line) => line !== undefined).join("\n"));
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
  const members = groupBy(pool.servers, ({ ip, port }) => `${ip} ${port}`);
  return location.lines.flatMap((line) => {
    if (line.node !== undefined) return [line];
    const [owner] = members.get(`${line.ip} ${line.port}`) ?? [];
    return owner === undefined ? [] : [{ ...line, node: owner.node }];
  });
}
