import { formatAddress } from "../../base/address.js";
import { byName, sortedByKey } from "../../base/compare-texts.js";
import { ignoreFault, OperatorError } from "../../base/errors.js";
import { statusOf } from "../../lb/report/read-status.js";
import type { MemberFilter, RpcMember } from "../../rpc/api.js";
import type { RpcClient } from "../../rpc/client.js";
import type { Arguments, Terminal } from "../command.js";
import { clockText, escapeControls, escapeWord, layOut, toJson, toObject } from "../output.js";
import { askAgent } from "../rpc-options.js";

export const memberFormats = ["text", "json", "csv", "hosts", "env", "template"] as const;

/** A balancer that gives a member no requests, since it came and went too often. */
interface HeldOut {
  readonly balancer: string;
  readonly penalty: number;
  /** ISO 8601. */
  readonly until: string;
}

/** Members as an agent knows them, and who of them is held out of load balancers. */
export interface MemberListing {
  /** Sorted by name. */
  readonly members: readonly RpcMember[];
  readonly held: ReadonlyMap<string, readonly HeldOut[]>;
}

/** Throws OperatorError if there is no such format. */
export function memberFormat(given: string): (typeof memberFormats)[number] {
  const format = memberFormats.find((one) => one === given);
  if (format !== undefined) return format;
  throw new OperatorError(`Encoding error: Invalid output format ${JSON.stringify(given)}`);
}

/** Asks the agent once and prints its members. A wrong format is told only after the agent has answered. */
export async function listMembers(
  filter: MemberFilter,
  givenFormat: string,
  args: Arguments,
  terminal: Terminal,
): Promise<number> {
  // A member that is gone has no place in a table of hosts, unless asked for.
  const status = givenFormat === "hosts" && filter.status === "" ? "alive" : filter.status;
  const showsHolds = givenFormat === "text" || givenFormat === "json";
  const listing = await askAgent(args, terminal, "Error retrieving members", (agent) =>
    readListing(agent, { ...filter, status }, showsHolds),
  );
  const format = memberFormat(givenFormat);
  if (format === "text") terminal.out(membersText(listing, args.isOn("detailed")));
  else if (format === "json") terminal.out(membersJson(listing));
  else {
    const { formatted } = await import("./formats.js");
    const { text, warnings } = await formatted(listing.members, format, args);
    for (const warning of warnings) terminal.err(`Warning: ${warning}\n`);
    terminal.out(text);
  }
  return 0;
}

/** `withHolds` costs another request and the reading of a file. */
export async function readListing(
  agent: RpcClient,
  filter: MemberFilter,
  withHolds = true,
): Promise<MemberListing> {
  const members = (await agent.membersFiltered(filter)).toSorted(byName);
  return { members, held: withHolds ? await heldOut(agent) : new Map() };
}

/** One row for each member, as Serf has them. */
export function membersText({ members, held }: MemberListing, detailed: boolean): string {
  const rows = members.map((member) => {
    const row = memberRow(member);
    if (detailed) {
      row.push(
        `Protocol Version: ${member.delegateCur}`,
        `Available Protocol Range: [${member.delegateMin}, ${member.delegateMax}]`,
      );
    }
    const holds = held.get(member.name);
    if (holds !== undefined) row.push(escapeControls(heldText(holds)));
    return row;
  });
  return `${layOut(rows)}\n`;
}

/** Name, address, status and tags. */
export function memberRow(member: RpcMember): string[] {
  const tags = sortedByKey(member.tags).map(([key, value]) => `${key}=${value}`);
  return [
    escapeWord(member.name),
    gossipAddress(member),
    member.status,
    escapeControls(tags.join(",")),
  ];
}

/** In Serf's form. */
function membersJson(listing: MemberListing): string {
  const list = listing.members.map((member) => memberObject(member, listing));
  return `${toJson({ members: list.length === 0 ? null : list })}\n`;
}

export function memberObject(member: RpcMember, { held }: Pick<MemberListing, "held">): object {
  return {
    name: member.name,
    addr: gossipAddress(member),
    port: member.port,
    tags: toObject(member.tags),
    status: member.status,
    protocol: { max: member.delegateMax, min: member.delegateMin, version: member.delegateCur },
    ...(held.has(member.name) ? { held: held.get(member.name) } : {}),
  };
}

/** `ip:port`. */
export function gossipAddress({ addr, port }: RpcMember): string {
  return formatAddress({ ip: addr, port });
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
