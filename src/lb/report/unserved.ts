import { formatHostPort } from "../../base/address.js";
import type { Desired, MemberRefusal, Server } from "../model.js";
import type { PoolStatus } from "./status.js";

/** A member that matches a pool and gets no requests, although it was not taken out. */
export interface Unserved extends MemberRefusal {
  /** What an operator can do about it. */
  readonly remedy: string;
}

/** Why a server waits. undefined: it serves, was taken out on purpose, is gone, or is listed as damped. */
function waitOf(server: Omit<Server, "tags" | "weight">) {
  const { admission, cause, ip, node, port } = server;
  if (admission === "ready") return undefined;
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
      const wait = waitOf({ node, ip, port, admission, cause });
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

/** The members that match and are not served, as far as that is decided. */
export function waitingIn({ frozen, pools }: Desired): readonly MemberRefusal[] {
  if (frozen) return [];
  return pools.flatMap(({ name: pool, servers }) =>
    servers.flatMap((server) => {
      const wait = waitOf(server);
      return wait === undefined ? [] : [{ pool, node: server.node, reason: wait.reason }];
    }),
  );
}
