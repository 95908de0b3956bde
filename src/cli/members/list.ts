import { formatAddress } from "../../base/address.js";
import { byName, sortedByKey } from "../../base/compare-texts.js";
import { ignoreFault } from "../../base/errors.js";
import type { Member } from "../../base/member.js";
import { statusOf } from "../../lb/report/read-status.js";
import type { MemberFilter } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import { membersOf } from "../asking.js";
import { clockText, escapeControls, escapeWord, layOut, toJson, toObject } from "../output.js";

/** A balancer that gives a member no requests, since it came and went too often. */
interface HeldOut {
  readonly balancer: string;
  readonly penalty: number;
  /** ISO 8601. */
  readonly until: string;
}

/** Members as an agent knows them, and which of them are held out of load balancers. */
export interface MemberListing {
  /** Sorted by name. */
  readonly members: readonly Member[];
  readonly held: ReadonlyMap<string, readonly HeldOut[]>;
}

/** `withHolds` costs another request and the reading of a file. */
export async function readListing(
  agent: RpcClient,
  filter: MemberFilter,
  withHolds = true,
): Promise<MemberListing> {
  const members = (await membersOf(agent, filter)).toSorted(byName);
  return { members, held: withHolds ? await heldOut(agent) : new Map() };
}

/** One row for each member, as Serf has them. */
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

/** Name, address, status and tags. */
export function memberRow(member: Member): string[] {
  const tags = sortedByKey(member.tags).map(([key, value]) => `${key}=${value}`);
  return [
    escapeWord(member.name),
    formatAddress(member.address),
    member.status,
    escapeControls(tags.join(",")),
  ];
}

/** In Serf's form. */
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
 * The members that balancers of this agent hold out. None if it has no balancer, or is on another machine,
 * where its file is not to be read.
 */
async function heldOut(agent: RpcClient): Promise<Map<string, HeldOut[]>> {
  const status = await agent.stats().then(statusOf).catch(ignoreFault);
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

/** `held out of edge, api until 12:00:05.000`. */
function heldText(holds: readonly HeldOut[]): string {
  const names = holds.map(({ balancer }) => balancer).join(", ");
  const last = Math.max(...holds.map(({ until }) => Date.parse(until)));
  return `held out of ${names} until ${clockText(last, Date.now())}`;
}
