import { sortEntriesByKey } from "../../base/text/compare-strings.ts";
import type { Millis } from "../../base/units.ts";
import type { WallTime } from "../../observe/event-history.ts";
import {
  type MemberReport,
  maxMemberReportPages,
  memberReportQueryName,
} from "../../observe/why/member-report.ts";
import {
  buildMemberReport,
  parseWhyResponse,
  whyCompressionDictionary,
} from "../../observe/why/response.ts";
import type { WhyReportItem } from "../../observe/why/select-report-items.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { decompressJson } from "../../rpc/compressed-json.ts";
import { queryMembers } from "../../rpc/query-members.ts";

/** The reports that members returned, and the members that returned none. */
export interface MemberHistoryResponses {
  readonly reports: readonly MemberReport[];
  /** Members that acked the query but keep no event history, such as Serf agents. */
  readonly recordless: readonly string[];
  /** Members that are believed alive but did not ack the query. */
  readonly silent: readonly string[];
}

/**
 * Time to wait for a response after a member's ack. It normally follows immediately, unless the
 * host is busy.
 */
const responseGracePeriod: Millis = 700;

/**
 * Largest cluster in which responses are also relayed through two other members. Relaying helps
 * because the network problem being diagnosed may block direct responses.
 */
const maxRelayedClusterSize = 50;

/**
 * Maximum number of members to query for additional pages. It bounds the number of queries in a
 * large cluster.
 */
const maxPaginatedMembers = 40;

const dictionary = Buffer.from(whyCompressionDictionary);

/** The pages received so far from one member. */
interface PartialReport {
  readonly items: WhyReportItem[];
  /** Start of the member's event history, according to its first page. */
  readonly historyStart: WallTime;
  hasMore: boolean;
}

/**
 * Queries all members for their event history of `node`, and waits for responses from those in
 * `expected`.
 */
export async function collectMemberHistories(
  agent: RpcClient,
  expected: readonly string[],
  node: string,
  since: Millis,
): Promise<MemberHistoryResponses> {
  const startedAt = Date.now();
  /**
   * The pages received from each member, keyed by node name. The map is bounded by the cluster
   * size.
   */
  const partials = new Map<string, PartialReport>();
  const acked = new Set<string>();
  await requestPage(0, expected);
  for (let page = 1; page < maxMemberReportPages; page += 1) {
    for (const names of batchNames(selectMembersWithMorePages(partials, node)))
      await requestPage(page, names);
  }
  const withoutReport = expected.filter((name) => !partials.has(name));
  return {
    reports: sortEntriesByKey(partials).map(([name, { items, hasMore, historyStart }]) =>
      buildMemberReport(name, items, historyStart, !hasMore),
    ),
    recordless: withoutReport.filter((name) => acked.has(name)),
    silent: withoutReport.filter((name) => !acked.has(name)),
  };

  /** Requests the first page from all members, or a later page from only those in `awaited`. */
  async function requestPage(page: number, awaited: readonly string[]): Promise<void> {
    // Keep the start of the time window fixed across requests, or the page boundaries would shift.
    const maxAge = since + (Date.now() - startedAt);
    const request = {
      name: memberReportQueryName,
      payload: JSON.stringify({ node, within: maxAge, page }),
      filterNodes: page === 0 ? [] : awaited,
      relayFactor: awaited.length > 2 && awaited.length <= maxRelayedClusterSize ? 2 : 0,
      awaited,
      afterAck: responseGracePeriod,
    };
    await queryMembers(agent, request, (reply) => {
      acked.add(reply.from);
      if (reply.kind === "response") addPage(page, reply.from, reply.payload);
    });
  }

  function addPage(page: number, from: string, payload: Uint8Array): void {
    const now = Date.now();
    const response = parseWhyResponse(decompressJson(payload, dictionary), node, now);
    if (response === undefined) return;
    const { items, more: hasMorePages, reach: historyAge } = response;
    const partial = partials.get(from);
    if (partial === undefined) {
      if (page === 0)
        partials.set(from, {
          items: [...items],
          historyStart: now - historyAge,
          hasMore: hasMorePages,
        });
    } else if (page > 0) {
      partial.items.push(...items);
      partial.hasMore = hasMorePages && items.length > 0;
    }
  }
}

/**
 * Returns the members that have more pages, up to {@link maxPaginatedMembers}. `node` comes first,
 * because its own history is the most relevant.
 */
function selectMembersWithMorePages(
  partials: ReadonlyMap<string, PartialReport>,
  node: string,
): string[] {
  return [...partials]
    .filter(([, { hasMore }]) => hasMore)
    .map(([name]) => name)
    .sort((a, b) => Number(b === node) - Number(a === node))
    .slice(0, maxPaginatedMembers);
}

/**
 * Splits names into batches that fit into the node filter of one query, which is limited to 1,024
 * bytes.
 */
function batchNames(names: readonly string[]): string[][] {
  const batches: string[][] = [];
  let remainingBytes = 0;
  for (const name of names) {
    const bytes = Buffer.byteLength(name) + 2;
    if (bytes > remainingBytes) {
      batches.push([]);
      remainingBytes = 600;
    }
    batches.at(-1)?.push(name);
    remainingBytes -= bytes;
  }
  return batches;
}
