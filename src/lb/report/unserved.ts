import { formatHostPort } from "../../base/address.js";
import type { Cause } from "../model.js";
import type { PoolStatus } from "./status.js";

/** A member that matches a pool and gets no requests, although nobody took it out. */
export interface Unserved {
  readonly pool: string;
  readonly node: string;
  /** One line: what it waits for. */
  readonly reason: string;
  /** What an operator can do about it. */
  readonly remedy: string;
}

/** Why such a server waits; undefined if it does not: it serves, was taken out on purpose, is gone, or the status tells of it as damped. */
export function waitOf(server: {
  readonly node: string;
  readonly ip: string;
  readonly port: number;
  readonly cause: Cause;
}): Pick<Unserved, "reason" | "remedy"> | undefined {
  const { cause, ip, node, port } = server;
  const address = formatHostPort(ip, port);
  switch (cause) {
    case "pending":
      return {
        reason: `nothing answers at ${address}`,
        remedy: "have its service listen there, or correct the member's port",
      };
    case "suspected":
      return {
        reason: `it is suspected, and nothing answers at ${address}`,
        remedy: `gossipd why ${node}`,
      };
    case "starting":
      return {
        reason: "its application is starting, and has not passed its checks yet",
        remedy: "gossipd doctor beside it",
      };
    default:
      return undefined;
  }
}

/** All that wait in these pools, by what is wanted and what the proxy's own checks find. */
export function unservedIn(pools: readonly PoolStatus[]): readonly Unserved[] {
  return pools.flatMap(({ name: pool, servers }) =>
    servers.flatMap(({ desired, ip, node, port, served }): readonly Unserved[] => {
      if (desired === null) return [];
      const { admission, cause } = desired;
      const wait = admission === "ready" ? undefined : waitOf({ node, ip, port, cause });
      if (wait !== undefined) return [{ pool, node, ...wait }];
      if (admission !== "ready" || served?.state !== "ready" || served.up) return [];
      const reason = `the proxy's own checks fail at ${formatHostPort(ip, port)}`;
      return [{ pool, node, reason, remedy: "have its service answer them" }];
    }),
  );
}

/** As a line of the status. */
export function unservedText({ node, reason, remedy }: Unserved): string {
  return `${node}: ${reason} (${remedy})`;
}
