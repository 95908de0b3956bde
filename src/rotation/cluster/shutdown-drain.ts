import { type Millis, seconds } from "../../base/units.ts";
import {
  type BalancerDrainAck,
  type BalancerDrainAckDeps,
  type DrainQuery,
  type DrainQueryResponse,
  type DrainWait,
  waitForBalancerDrainAcks,
} from "./balancer-acks.ts";

/*
 * Decides how the drain queries of an agent that is shutting down reach the balancers. This is an
 * extension of Serf.
 *
 * Problem. Every member rebroadcasts every query, so many servers that stop together saturate
 * gossip, and their drains are not confirmed.
 *
 * Mechanism. The queries go straight to the balancers, with Serf's NoBroadcast flag. Gossip is the
 * fallback (see `QueryRoute`). Each query carries the member's tags, so a balancer cannot report
 * "out" merely because an earlier `ready` tag is still on its way.
 *
 * How it can go wrong. A query that is lost or ignored delays the drain by its timeout of a second.
 * While a balancer is silent but not yet declared failed, all drains fall back to gossip.
 *
 * No option disables the extension, but it does not apply to small clusters or short drains.
 */

export interface RoutedDrainQuery extends DrainQuery {
  readonly requestAck?: boolean;
  /** If undefined, the query is only gossiped. */
  readonly direct?: { readonly members: readonly string[]; readonly isAlsoGossiped: boolean };
}

export interface ShutdownDrainDeps extends BalancerDrainAckDeps {
  /** Number of alive members at the start of the drain, including the local one. */
  readonly memberCount: number;
  query(query: RoutedDrainQuery, onResponse: (response: DrainQueryResponse) => void): Promise<void>;
}

/**
 * How the next query travels. Every query is sent directly, and some are gossiped too.
 *
 * - `direct`: without gossip.
 * - `gossip-once`: a direct query was unanswered. A balancer may have restarted with its Lamport
 *   time in the snapshot, and a gossiped query advances the clock.
 * - `direct-retry`: without gossip again, at the new time.
 * - `gossip`: that was unanswered too, so the path may be blocked.
 */
type QueryRoute = "direct" | "gossip-once" | "direct-retry" | "gossip";

const nextRoutes: Readonly<Record<QueryRoute, Record<"answered" | "unanswered", QueryRoute>>> = {
  direct: { answered: "direct", unanswered: "gossip-once" },
  "gossip-once": { answered: "direct-retry", unanswered: "direct-retry" },
  "direct-retry": { answered: "direct", unanswered: "gossip" },
  gossip: { answered: "gossip", unanswered: "gossip" },
};

/** In a smaller cluster gossip is cheap, and its redundancy hides a lost packet. */
const minMemberCount = 20;

/** A shorter drain cannot spare the two seconds that it takes to detect a blocked path. */
const minTimeout: Millis = seconds(5);

/** Runs {@link waitForBalancerDrainAcks} for the local member, with direct queries if they apply. */
export function waitForShutdownDrain(
  wait: DrainWait,
  cluster: ShutdownDrainDeps,
): Promise<readonly BalancerDrainAck[]> {
  const usesDirectQueries = cluster.memberCount >= minMemberCount && wait.timeout >= minTimeout;
  return waitForBalancerDrainAcks(wait, usesDirectQueries ? withDirectQueries(cluster) : cluster);
}

function withDirectQueries(cluster: ShutdownDrainDeps): BalancerDrainAckDeps {
  let route: QueryRoute = "direct";
  return {
    ...cluster,
    async query(query, onResponse) {
      const members = (await cluster.balancers()).map(({ name }) => name);
      const direct = { members, isAlsoGossiped: route === "gossip-once" || route === "gossip" };
      const silent = new Set(query.awaited);
      // An ack counts as an answer. It shows that the query has arrived, and gossip would only add
      // to the load of a balancer whose script is slow to respond.
      await cluster.query({ ...query, direct, requestAck: true }, (reply) => {
        silent.delete(reply.from);
        onResponse(reply);
      });
      route = nextRoutes[route][silent.size === 0 ? "answered" : "unanswered"];
    },
  };
}
