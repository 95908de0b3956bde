import { formatAddress } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { groupBy } from "../../base/collections.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import { getMemberBucket, MemberListDigest } from "../../observe/view/view-digest.ts";
import {
  encodeMemberListRequest,
  findMemberListDifferences,
  type MemberListDifference,
  type MemberListDigestResponse,
  type MemberListPageEntry,
  type MemberListQueryRequest,
  memberListQueryName,
  parseBucketDigestsResponse,
  parseMemberListDigestResponse,
  parseMemberListPageResponse,
} from "../../observe/view/view-query.ts";
import type { RpcClient } from "../../rpc/client.ts";
import type { QueryRequest } from "../../rpc/query-members.ts";
import {
  fetchGossipMembers,
  fetchNodeName,
  getAliveMemberNames,
  sendBuiltinQuery,
} from "../rpc-requests.ts";

/**
 * The result of comparing every member's member list with the local agent's. The field names are
 * part of the JSON output.
 */
export interface MemberListComparison {
  /** Node name of the local agent. */
  readonly node: string;
  readonly digest: string;
  readonly members: number;
  /** Sorted names of the members with the same view, including the local agent. */
  readonly same: readonly string[];
  /** The remaining members, grouped by view, largest group first. */
  readonly others: readonly DivergentMemberList[];
  /** Alive members that did not respond. Serf agents never do. */
  readonly silent: readonly string[];
  /** Whether all responding members agree about the members that are currently in the cluster. */
  readonly agree: boolean;
}

export interface DivergentMemberList {
  readonly digest: string;
  readonly nodes: readonly string[];
  /** The differences from the local view, or undefined if they could not be determined. */
  readonly differences: readonly MemberListDifference[] | undefined;
  /**
   * Whether the comparison is incomplete, so that `differences` may be missing entries. True if the
   * page limit was reached, or if this view was not compared at all.
   */
  readonly partial: boolean;
}

/**
 * Maximum number of divergent views that are compared member by member. Each comparison costs
 * additional queries.
 */
const maxViews = 8;

/**
 * Maximum number of pages to fetch per view. Each page holds about ten members and costs one query.
 */
const maxPages = 12;

/** Maximum number of attempts. The comparison restarts if a view changes while it runs. */
const maxRounds = 3;

/** Queries every member for its member list and compares it with the local one. */
export async function compareClusterMemberLists(agent: RpcClient): Promise<MemberListComparison> {
  const node = await fetchNodeName(agent);
  for (let round = 1; ; round += 1) {
    const { agreement, viewChanged } = await compareOnce(agent, node);
    if (!viewChanged || round === maxRounds) return agreement;
  }
}

export function createMemberListDigest(members: readonly Member[]): MemberListDigest {
  return new MemberListDigest(
    members.map((member) => ({ ...member, address: formatAddress(member.address) })),
  );
}

/**
 * Queries members for the digest of their member list, keyed by node name. Serf agents do not
 * respond.
 */
export async function queryMemberListDigests(
  agent: RpcClient,
  recipients: Pick<QueryRequest, "awaited" | "filterTags">,
): Promise<Map<string, MemberListDigestResponse>> {
  const payload = encodeMemberListRequest({ ask: "digest" });
  const digests = new Map<string, MemberListDigestResponse>();
  for (const [name, bytes] of await sendBuiltinQuery(agent, {
    name: memberListQueryName,
    payload,
    ...recipients,
  })) {
    const response = parseMemberListDigestResponse(new TextDecoder().decode(bytes));
    if (response !== undefined) digests.set(name, response);
  }
  return digests;
}

/** Returns true if `node` confirms that it lists `member` with the same status, address and tags. */
export async function agreesAboutMember(
  agent: RpcClient,
  node: string,
  member: Member,
): Promise<boolean> {
  const buckets = [getMemberBucket(member.name)];
  const listed = await listBuckets(agent, node, buckets);
  const remote = listed?.entries.filter(({ name }) => name === member.name) ?? [];
  const local = createMemberListDigest([member]).entriesIn(buckets);
  return findMemberListDifferences(local, remote).length === 0;
}

/** Runs one comparison. `viewChanged` is true if a view changed in the meantime. */
async function compareOnce(agent: RpcClient, node: string) {
  const members = await fetchGossipMembers(agent);
  const view = createMemberListDigest(members);
  const alive = getAliveMemberNames(members);
  const responses = await queryMemberListDigests(agent, { awaited: alive });
  const digests = new Map(Array.from(responses, ([name, { digest }]) => [name, digest]));
  // The local agent may be a Serf agent, which does not answer the view query, so its digest is
  // computed here.
  digests.set(node, view.digest);
  const groups = groupByDigest(digests);
  const divergent: DivergentMemberList[] = [];
  for (const [digest, nodes] of groups) {
    if (digest === view.digest) continue;
    const details =
      divergent.length < maxViews ? await findDifferences(agent, nodes, view) : undefined;
    divergent.push({ digest, nodes, differences: undefined, partial: true, ...details });
  }
  const agreement: MemberListComparison = {
    node,
    digest: view.digest,
    members: view.members,
    same: groups.get(view.digest) ?? [],
    others: divergent,
    silent: alive.filter((name) => !digests.has(name)).sort(compareStrings),
    agree: divergent.every(
      ({ differences, partial }) =>
        !partial && differences?.every((difference) => difference.remembered),
    ),
  };
  const localDigest = responses.get(node)?.digest ?? view.digest;
  const viewChanged =
    localDigest !== view.digest || divergent.some(({ differences }) => differences?.length === 0);
  return { agreement, viewChanged };
}

/**
 * Determines how the view of `nodes` differs from `view`, by querying up to two of them until one
 * responds.
 */
async function findDifferences(agent: RpcClient, nodes: readonly string[], view: MemberListDigest) {
  for (const node of nodes.slice(0, 2)) {
    const buckets = parseBucketDigestsResponse(await queryNode(agent, node, { ask: "buckets" }));
    if (buckets === undefined) continue;
    const differing = [...buckets.keys()].filter((index) => buckets[index] !== view.buckets[index]);
    const listed = await listBuckets(agent, node, differing);
    if (listed === undefined) continue;
    const { entries, partial } = listed;
    const last = entries.at(-1)?.name ?? "";
    const localEntries = view.entriesIn(differing).filter(({ name }) => !partial || name <= last);
    return { differences: findMemberListDifferences(localEntries, entries), partial };
  }
  return undefined;
}

/**
 * Fetches the members in the given digest buckets of `node`'s view, sorted by name. `partial` is
 * true if the page limit was reached.
 */
async function listBuckets(agent: RpcClient, node: string, buckets: readonly number[]) {
  const entries: MemberListPageEntry[] = [];
  for (let page = 0; page < maxPages; page += 1) {
    const after = entries.at(-1)?.name;
    const response = parseMemberListPageResponse(
      await queryNode(agent, node, { ask: "list", buckets, after }),
    );
    if (response === undefined) return undefined;
    entries.push(...response.entries);
    if (!response.more) return { entries, partial: false };
    if (response.entries.length === 0) return undefined;
  }
  return { entries, partial: true };
}

/** Sends a view query to one node. Returns an empty string if it does not respond. */
async function queryNode(
  agent: RpcClient,
  node: string,
  request: MemberListQueryRequest,
): Promise<string> {
  const query = { name: memberListQueryName, payload: encodeMemberListRequest(request) };
  const responses = await sendBuiltinQuery(agent, {
    ...query,
    filterNodes: [node],
    awaited: [node],
  });
  return new TextDecoder().decode(responses.get(node));
}

/** Groups member names by view digest, largest group first. */
function groupByDigest(digests: ReadonlyMap<string, string>): Map<string, string[]> {
  const groups = groupBy(
    [...digests.keys()].sort(compareStrings),
    (name) => digests.get(name) ?? "",
  );
  return new Map([...groups].sort(([, a], [, b]) => b.length - a.length));
}
