import { setTimeout as sleep } from "node:timers/promises";
import { balancerTagName, type Member } from "../../base/cluster/member.ts";
import type { Bytes } from "../../base/units.ts";
import type { BalancerDrainAckDeps } from "../../rotation/cluster/balancer-acks.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { type QueryRequest, queryMembers } from "../../rpc/query-members.ts";
import { sendBuiltinQuery } from "../rpc-requests.ts";

/** Adapts an RPC client to the interface used to wait for balancer acknowledgements. */
export function createBalancerCluster(agent: RpcClient): BalancerDrainAckDeps {
  return {
    now: () => performance.now(),
    sleep,
    balancers: () => listBalancerMembers(agent, "alive"),
    query: (request, onReply) => queryMembers(agent, request, onReply),
  };
}

/**
 * Lists the members whose balancers cannot be queried. They can stay in the member list for a day, so
 * waiting for them would block every deploy after the loss of one balancer host.
 */
export function listAbsentBalancers(agent: RpcClient): Promise<readonly Member[]> {
  return listBalancerMembers(agent, "failed|leaving|left");
}

/** Addresses a query to all balancers, and ends it when those on `awaited` have responded. */
export function addressToBalancers(
  awaited: readonly string[],
): Pick<QueryRequest, "awaited" | "filterTags"> {
  return { filterTags: new Map([[balancerTagName, "."]]), awaited };
}

/** Asks the balancers on `hosts` about `node`. Resolves with the responses, keyed by host. */
export function queryVerdicts(
  agent: RpcClient,
  node: string,
  hosts: readonly string[],
): Promise<ReadonlyMap<string, Bytes>> {
  return sendBuiltinQuery(agent, {
    name: "lb-drained",
    payload: node,
    ...addressToBalancers(hosts),
  });
}

function listBalancerMembers(agent: RpcClient, status: string): Promise<readonly Member[]> {
  return agent.gossipMembers({ name: "", status, tags: new Map([[balancerTagName, "[\\s\\S]+"]]) });
}
