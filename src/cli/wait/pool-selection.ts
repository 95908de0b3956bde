import { setTimeout as sleep } from "node:timers/promises";
import type { Member } from "../../base/cluster/member.ts";
import { getResponseCapacityBytes } from "../../base/cluster/response-size.ts";
import { type Bytes, type Millis, seconds } from "../../base/units.ts";
import type { BalancerDrainAck } from "../../rotation/cluster/balancer-acks.ts";
import { drainResponseSchema } from "../../rotation/report/status.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { agreesAboutMember } from "../members/agreement.ts";
import { queryVerdicts } from "./balancer-cluster.ts";
import { isUnselected } from "./drain-report.ts";

/** How long to wait for a member's latest tags to reach a balancer, and how often to check. */
const gossipTimeout: Millis = seconds(2);
const gossipPollInterval: Millis = 200;

/**
 * Returns true only if every balancer in `acks` confirms that none of its pools selects `node`.
 *
 * The acks alone do not show this. A balancer that has not heard of the member responds in the same
 * way, and so does a script for a member that it has drained.
 */
export async function confirmNoPoolSelects(
  agent: RpcClient,
  node: string,
  acks: readonly BalancerDrainAck[],
): Promise<boolean> {
  if (acks.length === 0 || !acks.every(isUnselected)) return false;
  const member = (await agent.gossipMembers()).find(({ name }) => name === node);
  if (member?.status !== "alive") return false;
  const hosts = [...new Set(acks.map((ack) => ack.member))];
  const agreements = await Promise.all(hosts.map((host) => waitForAgreement(agent, host, member)));
  if (agreements.includes(false)) return false;
  const responses = await queryVerdicts(agent, node, hosts);
  return hosts.every((host) => deniesSelection(host, responses.get(host)));
}

async function waitForAgreement(agent: RpcClient, host: string, member: Member): Promise<boolean> {
  const deadline = performance.now() + gossipTimeout;
  while (!(await agreesAboutMember(agent, host, member))) {
    if (performance.now() >= deadline) return false;
    await sleep(gossipPollInterval);
  }
  return true;
}

/** Avoids `parseDrainResponses`, which infers a verdict for the responders that send none. */
function deniesSelection(host: string, payload: Bytes | undefined): boolean {
  // A host with many balancers omits their reasons to fit the response into one packet.
  if (payload === undefined || payload.length > getResponseCapacityBytes(host) / 2) return false;
  const lines = new TextDecoder().decode(payload).trim().split("\n");
  return lines.every((line) => {
    const response = drainResponseSchema.parseText(line);
    return (
      response?.verdict !== undefined && isUnselected({ ...response, verdict: response.verdict })
    );
  });
}
