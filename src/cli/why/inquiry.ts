import { sortedByKey } from "../../base/compare-texts.js";
import type { Millis } from "../../base/units.js";
import type { WallTime } from "../../observe/chronicle.js";
import { type MemberReport, maxWhyPages, whyQuery } from "../../observe/why/account.js";
import { buildMemberReport, parseWhyResponse, whyDictionary } from "../../observe/why/answer.js";
import type { ReportItem } from "../../observe/why/telling.js";
import { queryMembers } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { decompressJson } from "../../rpc/packed-json.js";

/** The reports that members returned, and the members that returned none. */
export interface Hearing {
  readonly accounts: readonly MemberReport[];
  /** Members that acked the query but keep no event history, such as Serf agents. */
  readonly recordless: readonly string[];
  /** Members that are believed alive but did not ack the query. */
  readonly silent: readonly string[];
}

/**
 * Time to wait for a response after a member's ack. It normally follows immediately, unless the
 * host is busy.
 */
const answerWithin: Millis = 700;

/**
 * Largest cluster in which responses are also relayed through two other members, because the direct
 * path may be the one under investigation.
 */
const maxRelayed = 50;

/** Maximum number of members to query for additional pages. More would add no new information. */
const maxAskedAgain = 40;

const dictionary = Buffer.from(whyDictionary);

/** The pages received so far from one member. */
interface Teller {
  readonly items: ReportItem[];
  /** Start of the member's event history, according to its first page. */
  readonly reach: WallTime;
  more: boolean;
}

/**
 * Queries all members for their event history of `node`, and waits for responses from those in
 * `expected`.
 */
export async function hearMembers(
  agent: RpcClient,
  present: readonly string[],
  node: string,
  since: Millis,
): Promise<Hearing> {
  const began = Date.now();
  /** Keyed by node name, so it is bounded by the cluster size. */
  const tellers = new Map<string, Teller>();
  const reached = new Set<string>();
  await ask(0, present);
  for (let page = 1; page < maxWhyPages; page += 1) {
    for (const names of grouped(withMore(tellers, node))) await ask(page, names);
  }
  const quiet = present.filter((name) => !tellers.has(name));
  return {
    accounts: sortedByKey(tellers).map(([name, { items, more, reach }]) =>
      buildMemberReport(name, items, reach, !more),
    ),
    recordless: quiet.filter((name) => reached.has(name)),
    silent: quiet.filter((name) => !reached.has(name)),
  };

  /** Requests the first page from all members, or a later page from only those in `awaited`. */
  async function ask(page: number, awaited: readonly string[]): Promise<void> {
    // Keep the start of the time window fixed across requests, or the page boundaries would shift.
    const within = since + (Date.now() - began);
    const question = {
      name: whyQuery,
      payload: JSON.stringify({ node, within, page }),
      filterNodes: page === 0 ? [] : awaited,
      relayFactor: awaited.length > 2 && awaited.length <= maxRelayed ? 2 : 0,
      awaited,
      afterAck: answerWithin,
    };
    await queryMembers(agent, question, (answer) => {
      reached.add(answer.from);
      if (answer.kind === "response") take(page, answer.from, answer.payload);
    });
  }

  function take(page: number, from: string, payload: Uint8Array): void {
    const now = Date.now();
    const answer = parseWhyResponse(decompressJson(payload, dictionary), node, now);
    if (answer === undefined) return;
    const { items, more, reach } = answer;
    const teller = tellers.get(from);
    if (teller === undefined) {
      if (page === 0) tellers.set(from, { items: [...items], reach: now - reach, more });
    } else if (page > 0) {
      teller.items.push(...items);
      teller.more = more && items.length > 0;
    }
  }
}

/**
 * Returns the members that have more pages. `node` comes first because it knows the most about
 * itself.
 */
function withMore(tellers: ReadonlyMap<string, Teller>, node: string): string[] {
  return [...tellers]
    .filter(([, { more }]) => more)
    .map(([name]) => name)
    .sort((one, other) => Number(other === node) - Number(one === node))
    .slice(0, maxAskedAgain);
}

/**
 * Splits names into batches that fit into the node filter of one query, which is limited to 1,024
 * bytes.
 */
function grouped(names: readonly string[]): string[][] {
  const groups: string[][] = [];
  let room = 0;
  for (const name of names) {
    const bytes = Buffer.byteLength(name) + 2;
    if (bytes > room) {
      groups.push([]);
      room = 600;
    }
    groups.at(-1)?.push(name);
    room -= bytes;
  }
  return groups;
}
