import { formatAddress } from "../../base/address.js";
import { compareByName, sortedByKey } from "../../base/compare-texts.js";
import { ignoreOperatorError } from "../../base/errors.js";
import type { Member } from "../../base/member.js";
import { readAgentLbStatus } from "../../lb/report/read-status.js";
import type { MemberFilter } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import { membersOf } from "../asking.js";
import { clockText, escapeControls, escapeField, layOut, toJson, toObject } from "../output.js";

/**
 * A balancer that keeps a member out of rotation because of flap damping. The field names are part
 * of the JSON output.
 */
interface HeldOut {
  readonly balancer: string;
  readonly penalty: number;
  /** End of the hold, as an ISO 8601 timestamp. */
  readonly until: string;
}

/** The members known to an agent, and the flap damping holds on them. */
export interface MemberListing {
  /** Sorted by name. */
  readonly members: readonly Member[];
  readonly held: ReadonlyMap<string, readonly HeldOut[]>;
}

/** Fetches the member list. `includeDamping` costs an extra request and a file read. */
export async function readListing(
  agent: RpcClient,
  filter: MemberFilter,
  withHolds = true,
): Promise<MemberListing> {
  const members = (await membersOf(agent, filter)).toSorted(compareByName);
  return { members, held: withHolds ? await heldOut(agent) : new Map() };
}

/** Renders one row per member in Serf's text format. */
export function membersText({ members, held }: MemberListing, detailed: boolean): string {
  const rows = members.map((member) => {
    const row = memberRow(member);
    if (detailed) {
      row.push(
        `Protocol Version: ${member.delegate.current}`,
        `Available Protocol Range: [${member.delegate.min}, ${member.delegate.max}]`,
      );
    }
    const holds = held.get(member.name);
    if (holds !== undefined) row.push(escapeControls(heldText(holds)));
    return row;
  });
  return `${layOut(rows)}\n`;
}

/** Returns the name, address, status and tags cells of a member. */
export function memberRow(member: Member): string[] {
  const tags = sortedByKey(member.tags).map(([key, value]) => `${key}=${value}`);
  return [
    escapeField(member.name),
    formatAddress(member.address),
    member.status,
    escapeControls(tags.join(",")),
  ];
}

/** Renders members in Serf's JSON format. */
export function membersJson(listing: MemberListing): string {
  const list = listing.members.map((member) => memberObject(member, listing));
  return `${toJson({ members: list.length === 0 ? null : list })}\n`;
}

export function memberObject(member: Member, { held }: Pick<MemberListing, "held">) {
  const { current: version, max, min } = member.delegate;
  return {
    name: member.name,
    addr: formatAddress(member.address),
    port: member.address.port,
    tags: toObject(member.tags),
    status: member.status,
    protocol: { max, min, version },
    ...(held.has(member.name) ? { held: held.get(member.name) } : {}),
  };
}

/**
 * Returns the flap damping holds of the agent's balancers, keyed by node name. The map is empty if
 * the agent has no balancer or its status file cannot be read from this machine.
 */
async function heldOut(agent: RpcClient): Promise<Map<string, HeldOut[]>> {
  const status = await agent.stats().then(readAgentLbStatus).catch(ignoreOperatorError);
  const held = new Map<string, HeldOut[]>();
  for (const { name, damped } of status?.balancers ?? []) {
    for (const { node, penalty, until } of damped) {
      if (until === null) continue;
      const one = { balancer: name, penalty, until };
      held.set(node, [...(held.get(node) ?? []), one]);
    }
  }
  return held;
}

/** Formats holds as `held out of edge, api until 12:00:05.000`. */
function heldText(holds: readonly HeldOut[]): string {
  const names = holds.map(({ balancer }) => balancer).join(", ");
  const last = Math.max(...holds.map(({ until }) => Date.parse(until)));
  return `held out of ${names} until ${clockText(last, Date.now())}`;
}
