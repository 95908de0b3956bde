import { formatHostPort } from "../../base/address.js";
import type { DesiredServer, DesiredState, MemberRejection } from "../model.js";
import type { PoolStatus } from "./status.js";

/**
 * A member that matches a pool's selector but receives no traffic, although it was not deliberately
 * taken out of rotation.
 */
export interface MemberWithoutTraffic extends MemberRejection {
  /** Suggested fix for the operator. */
  readonly remedy: string;
}

/**
 * Explains why a server receives no traffic. Returns undefined if it is ready, deliberately
 * removed, failed or flap-damped.
 */
function explainUnserved(server: Omit<DesiredServer, "tags" | "weight">) {
  const { admission: adminState, cause, ip, node, port } = server;
  if (adminState === "ready") return undefined;
  const address = formatHostPort(ip, port);
  switch (cause) {
    case "pending":
      return {
        reason: `no response from ${address}`,
        remedy:
          "check that the service is listening on that address and that the member's port is correct",
      };
    case "suspected":
      return {
        reason: `member is suspect and ${address} is not responding`,
        remedy: `run "gossipd why ${node}"`,
      };
    case "starting":
      return {
        reason: "application is starting and has not passed its health checks yet",
        remedy: 'run "gossipd doctor" on that member',
      };
    default:
      return undefined;
  }
}

/**
 * Returns the members of `pools` that unexpectedly receive no traffic, based on the desired state
 * and the health checks of the proxy itself.
 */
export function findMembersWithoutTraffic(
  pools: readonly PoolStatus[],
): readonly MemberWithoutTraffic[] {
  return pools.flatMap(({ name: pool, servers }) =>
    servers.flatMap(({ desired, ip, node, port, served }): readonly MemberWithoutTraffic[] => {
      if (desired === null) return [];
      const { admission: adminState, cause } = desired;
      const explanation = explainUnserved({ node, ip, port, admission: adminState, cause });
      if (explanation !== undefined) return [{ pool, node, ...explanation }];
      if (adminState !== "ready" || served?.state !== "ready" || served.up) return [];
      const reason = `the proxy's health check for ${formatHostPort(ip, port)} is failing`;
      return [
        { pool, node, reason, remedy: "check the service and the proxy's health check settings" },
      ];
    }),
  );
}

/** Formats a status line that explains why a member receives no traffic. */
export function formatMemberWithoutTraffic({ node, reason, remedy }: MemberWithoutTraffic): string {
  return `${node}: ${reason} (${remedy})`;
}

/**
 * Returns the members that are in a pool's desired state but receive no traffic yet, each with the
 * reason. Returns an empty list during warm-up.
 */
export function findMembersAwaitingTraffic({
  frozen,
  pools,
}: DesiredState): readonly MemberRejection[] {
  if (frozen) return [];
  return pools.flatMap(({ name: pool, servers }) =>
    servers.flatMap((server) => {
      const explanation = explainUnserved(server);
      return explanation === undefined
        ? []
        : [{ pool, node: server.node, reason: explanation.reason }];
    }),
  );
}
