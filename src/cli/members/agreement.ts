import { formatAddress } from "../../base/address.js";
import { groupBy } from "../../base/collections.js";
import { compareTexts } from "../../base/compare-texts.js";
import type { Member } from "../../base/member.js";
import { ViewDigest } from "../../observe/view/view-digest.js";
import {
  type DigestAnswer,
  encodeQuestion,
  type ListedEntry,
  parseBucketsAnswer,
  parseDigestAnswer,
  parseListAnswer,
  type ViewDifference,
  type ViewQuestion,
  viewDifferences,
  viewQuery,
} from "../../observe/view/view-exchange.js";
import type { Inquiry } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { aliveNames, askPeers, membersOf, ownName } from "../asking.js";

/** Whether the members of a cluster see the same, compared with the agent that was asked. */
export interface Agreement {
  /** The agent's own name. */
  readonly node: string;
  readonly digest: string;
  readonly members: number;
  /** The members that see the same, the agent itself included; sorted. */
  readonly same: readonly string[];
  /** The other members, grouped by what they see; the largest group first. */
  readonly others: readonly OtherView[];
  /** Live members that did not answer: agents of Serf never do. */
  readonly silent: readonly string[];
  /** All members that answered see the present members alike. */
  readonly agree: boolean;
}

export interface OtherView {
  readonly digest: string;
  readonly nodes: readonly string[];
  /** undefined: it was not found out. */
  readonly differences: readonly ViewDifference[] | undefined;
  /** There may be further differences: only the first members were compared. */
  readonly partial: boolean;
}

/** Views that are looked into; a cluster with more has worse troubles than which tag it is. */
const maxViews = 8;

/** Pages of one of them, some ten members each; each is a query to the cluster. */
const maxPages = 12;

/** The comparison starts again if something changed while it ran, up to so many rounds. */
const maxRounds = 3;

/** Asks all members what they see. */
export async function findAgreement(agent: RpcClient): Promise<Agreement> {
  const node = await ownName(agent);
  for (let round = 1; ; round += 1) {
    const { agreement, moved } = await compare(agent, node);
    if (!moved || round === maxRounds) return agreement;
  }
}

export function viewOf(members: readonly Member[]): ViewDigest {
  return new ViewDigest(
    members.map((member) => ({ ...member, address: formatAddress(member.address) })),
  );
}

/** The digests of what the members see, by name. Agents of Serf do not tell. */
export async function askDigests(
  agent: RpcClient,
  whom: Pick<Inquiry, "awaited" | "filterTags">,
): Promise<Map<string, DigestAnswer>> {
  const payload = encodeQuestion({ ask: "digest" });
  const digests = new Map<string, DigestAnswer>();
  for (const [name, bytes] of await askPeers(agent, { name: viewQuery, payload, ...whom })) {
    const answer = parseDigestAnswer(new TextDecoder().decode(bytes));
    if (answer !== undefined) digests.set(name, answer);
  }
  return digests;
}

/** One round of questions. `moved`: a view changed before the round was over. */
async function compare(agent: RpcClient, node: string) {
  const members = await membersOf(agent);
  const view = viewOf(members);
  const alive = aliveNames(members);
  const answers = await askDigests(agent, { awaited: alive });
  const digests = new Map(Array.from(answers, ([name, { digest }]) => [name, digest]));
  // An agent of Serf has not answered for itself.
  digests.set(node, view.digest);
  const groups = namesByDigest(digests);
  const others: OtherView[] = [];
  for (const [digest, nodes] of groups) {
    if (digest === view.digest) continue;
    const found = others.length < maxViews ? await findDifferences(agent, nodes, view) : undefined;
    others.push({ digest, nodes, differences: undefined, partial: true, ...found });
  }
  const agreement: Agreement = {
    node,
    digest: view.digest,
    members: view.members,
    same: groups.get(view.digest) ?? [],
    others,
    silent: alive.filter((name) => !digests.has(name)).sort(compareTexts),
    agree: others.every(
      ({ differences, partial }) => !partial && differences?.every((one) => one.remembered),
    ),
  };
  const own = answers.get(node)?.digest ?? view.digest;
  const moved = own !== view.digest || others.some(({ differences }) => differences?.length === 0);
  return { agreement, moved };
}

/** How the view of `nodes` differs from `view`, as told by the first of them that answers. */
async function findDifferences(agent: RpcClient, nodes: readonly string[], view: ViewDigest) {
  for (const node of nodes.slice(0, 2)) {
    const buckets = parseBucketsAnswer(await askOne(agent, node, { ask: "buckets" }));
    if (buckets === undefined) continue;
    const differing = [...buckets.keys()].filter((index) => buckets[index] !== view.buckets[index]);
    const listed = await listBuckets(agent, node, differing);
    if (listed === undefined) continue;
    const { entries, partial } = listed;
    const last = entries.at(-1)?.name ?? "";
    const own = view.entriesIn(differing).filter(({ name }) => !partial || name <= last);
    return { differences: viewDifferences(own, entries), partial };
  }
  return undefined;
}

/** The members that `node` has in these buckets, sorted by name. `partial`: it has more. */
async function listBuckets(agent: RpcClient, node: string, buckets: readonly number[]) {
  const entries: ListedEntry[] = [];
  for (let page = 0; page < maxPages; page += 1) {
    const after = entries.at(-1)?.name;
    const answer = parseListAnswer(await askOne(agent, node, { ask: "list", buckets, after }));
    if (answer === undefined) return undefined;
    entries.push(...answer.entries);
    if (!answer.more) return { entries, partial: false };
    if (answer.entries.length === 0) return undefined;
  }
  return { entries, partial: true };
}

/** Empty if `node` does not answer. */
async function askOne(agent: RpcClient, node: string, question: ViewQuestion): Promise<string> {
  const inquiry = { name: viewQuery, payload: encodeQuestion(question) };
  const answers = await askPeers(agent, { ...inquiry, filterNodes: [node], awaited: [node] });
  return new TextDecoder().decode(answers.get(node));
}

/** The names of the members by the digest of their view, the largest group first. */
function namesByDigest(digests: ReadonlyMap<string, string>): Map<string, string[]> {
  const groups = groupBy([...digests.keys()].sort(compareTexts), (name) => digests.get(name) ?? "");
  return new Map([...groups].sort(([, one], [, other]) => other.length - one.length));
}
