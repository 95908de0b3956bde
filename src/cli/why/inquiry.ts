import { sortedByKey } from "../../base/compare-texts.js";
import type { Millis } from "../../base/units.js";
import type { WallTime } from "../../observe/chronicle.js";
import { type Account, maxPages, whyQuery } from "../../observe/why/account.js";
import { accountOf, readWhyAnswer, whyDictionary } from "../../observe/why/answer.js";
import type { Item } from "../../observe/why/telling.js";
import { askMembers } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { unpackJson } from "../../rpc/packed-json.js";

/** What the members said, and who said nothing. */
export interface Hearing {
  readonly accounts: readonly Account[];
  /** Members that are there and confirmed that they were asked, but keep no records: Serf's do not. */
  readonly recordless: readonly string[];
  /** Members that are thought to be there and did not even confirm that they were asked. */
  readonly silent: readonly string[];
}

/** An answer follows the confirmation at once; from a busy machine a little later. */
const answerWithin: Millis = 700;

/** In a group of at most this size each answer comes through two others as well: the way may be the trouble. */
const maxRelayed = 50;

/** `why` asks at most so many members for a further page; more of them would say nothing new. */
const maxAskedAgain = 40;

const dictionary = Buffer.from(whyDictionary);

/** What came of one member. */
interface Teller {
  readonly items: Item[];
  /** What its first page said of how far its records go back. */
  readonly reach: WallTime;
  more: boolean;
}

/** Asks all members what they saw of `node`, and waits for those that are `present`. */
export async function hearMembers(
  agent: RpcClient,
  present: readonly string[],
  node: string,
  since: Millis,
): Promise<Hearing> {
  const began = Date.now();
  /** By name; at most one for each member. */
  const tellers = new Map<string, Teller>();
  const reached = new Set<string>();
  await ask(0, present);
  for (let page = 1; page < maxPages; page += 1) {
    for (const names of grouped(withMore(tellers, node))) await ask(page, names);
  }
  const quiet = present.filter((name) => !tellers.has(name));
  return {
    accounts: sortedByKey(tellers).map(([name, { items, more, reach }]) =>
      accountOf(name, items, reach, !more),
    ),
    recordless: quiet.filter((name) => reached.has(name)),
    silent: quiet.filter((name) => !reached.has(name)),
  };

  /** Asks all members for the first page, and only the `awaited` for later ones. */
  async function ask(page: number, awaited: readonly string[]): Promise<void> {
    // The period keeps its start however long we ask, or pages would shift.
    const within = since + (Date.now() - began);
    const question = {
      name: whyQuery,
      payload: JSON.stringify({ node, within, page }),
      filterNodes: page === 0 ? [] : awaited,
      relayFactor: awaited.length > 2 && awaited.length <= maxRelayed ? 2 : 0,
      awaited,
      afterAck: answerWithin,
    };
    await askMembers(agent, question, (answer) => {
      reached.add(answer.from);
      if (answer.kind === "response") take(page, answer.from, answer.payload);
    });
  }

  function take(page: number, from: string, payload: Uint8Array): void {
    const now = Date.now();
    const answer = readWhyAnswer(unpackJson(payload, dictionary), node, now);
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

/** The members to ask again. `node` goes first: it knows most of itself. */
function withMore(tellers: ReadonlyMap<string, Teller>, node: string): string[] {
  return [...tellers]
    .filter(([, { more }]) => more)
    .map(([name]) => name)
    .sort((one, other) => Number(other === node) - Number(one === node))
    .slice(0, maxAskedAgain);
}

/** Names in one question; it may have 1,024 bytes. */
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
