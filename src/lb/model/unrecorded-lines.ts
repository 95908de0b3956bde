import { getServerKey } from "../../base/cluster/pool-handlers.js";
import { groupBy } from "../../base/collections.js";
import type { DesiredPool } from "./desired-state.js";
import type { LiveServer } from "./live-state.js";

/** A server line whose comment names a member. */
export type WrittenServer = Pick<LiveServer, "node" | "ip" | "port" | "weight">;

/**
 * Returns the lines that an earlier release may have generated for the current members. Each names a
 * member and has its address, and those without a weight tag all have the same weight. Replacing such
 * a line with a generated one changes nothing for clients, even if it was in fact written by hand.
 */
export function matchLinesToMembers<Line extends WrittenServer>(
  lines: readonly Line[],
  pool: DesiredPool,
  weightTag: string,
): readonly Line[] {
  const isTagged = new Map(
    pool.servers.map((server) => [getServerKey(server), server.tags.has(weightTag)]),
  );
  const select = (tagged: boolean) =>
    lines.filter((line) => isTagged.get(getServerKey(line)) === tagged);
  const byWeight = [...groupBy(select(false), ({ weight }) => weight).values()];
  const [untagged = []] = byWeight.sort((a, b) => b.length - a.length);
  return [...untagged, ...select(true)];
}
