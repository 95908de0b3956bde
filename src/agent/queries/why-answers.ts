import { binarySearch } from "../../base/collections.js";
import { parseJson } from "../../base/json-object.js";
import type { Bytes } from "../../base/units.js";
import type { EventHistory, WallTime } from "../../observe/chronicle.js";
import { encodeWhyResponse, parseWhyRequest, whyDictionary } from "../../observe/why/answer.js";
import { type ReportItem, selectFacts } from "../../observe/why/telling.js";
import { compressJson } from "../../rpc/packed-json.js";
import { decodeText, encodeText } from "../../wire/text.js";
import { type Responder, roomFor } from "./insight.js";

export interface WhyAnswersParts extends Responder {
  readonly chronicle: EventHistory;
  readonly wallClock: () => WallTime;
}

const dictionary = encodeText(whyDictionary);

/**
 * Maximum number of items considered for one page. This is more than fit into a 1,024-byte
 * response.
 */
const maxItems = 128;

/**
 * Answers the `gossipd-why` query with this agent's observations of a member. Returns undefined if
 * the request is invalid or not even an empty response fits.
 */
export function answerWhy(parts: WhyAnswersParts, payload: Bytes, from: string): Bytes | undefined {
  const question = parseWhyRequest(parseJson(decodeText(payload)));
  if (question === undefined) return undefined;
  const { chronicle, self, wallClock } = parts;
  const { node, page, within } = question;
  const now = wallClock();
  const room = roomFor(from, parts);
  const reach = Math.min(within, now - (chronicle.since(0)[0]?.at ?? now));
  const pack = (items: readonly ReportItem[], more: boolean): Bytes =>
    compressJson(encodeWhyResponse({ reach, more, items }, node, now), dictionary);
  const fits = (some: readonly ReportItem[]): boolean => pack(some, true).length <= room;
  if (!fits([])) return undefined;
  let rest = selectFacts(node, self, chronicle, now - within);
  for (let skipped = 0; skipped < page; skipped += 1) rest = rest.slice(takenOf(rest, fits));
  const taken = takenOf(rest, fits);
  const own = rest.slice(0, taken).filter((item) => fits([item]));
  return pack(own, taken < rest.length);
}

/**
 * Returns the number of items that belong on the next page. This is at least one, so that an
 * oversized item is skipped instead of blocking later pages.
 */
function takenOf(
  items: readonly ReportItem[],
  fits: (some: readonly ReportItem[]) => boolean,
): number {
  const most = Math.min(items.length, maxItems);
  const leftOut = binarySearch(0, most, (count) => fits(items.slice(0, most - count)));
  return Math.max(most - leftOut, Math.min(1, items.length));
}
