import { pluralize } from "../../base/text/format-text.js";
import type { PoolStatus } from "./status.js";

/** Degraded servers of one pool that the balancer treats alike. */
export interface SlowServers {
  readonly pool: string;
  readonly nodes: readonly string[];
  /** Such as `3 slow servers kept in rotation`. */
  readonly summary: string;
}

/** Groups a pool's degraded servers by whether they are in rotation. */
export function groupSlowServers({ name: pool, servers }: PoolStatus): readonly SlowServers[] {
  const slow = servers.filter(({ isDegraded }) => isDegraded);
  return [true, false].flatMap((isKept) => {
    const group = slow.filter(({ desired }) => (desired?.admission === "ready") === isKept);
    if (group.length === 0) return [];
    const summary = `${pluralize(group.length, "slow server")} ${isKept ? "kept in" : "out of"} rotation`;
    return { pool, nodes: group.map(({ node }) => node), summary };
  });
}
