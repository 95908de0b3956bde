import { binarySearch } from "../../base/collections.ts";
import type { Bytes } from "../../base/units.ts";
import type { EventHistory, WallTime } from "../../observe/event-history.ts";
import {
  encodeWhyResponse,
  whyCompressionDictionary,
  whyRequestSchema,
} from "../../observe/why/response.ts";
import { selectWhyReportItems, type WhyReportItem } from "../../observe/why/select-report-items.ts";
import { compressJson } from "../../rpc/compressed-json.ts";
import { decodeText, encodeText } from "../../wire/text.ts";
import { getMaxResponsePayloadBytes, type QueryResponseSizeParams } from "./introspection.ts";

export interface MemberHistoryQueryDeps extends QueryResponseSizeParams {
  readonly history: EventHistory;
  readonly wallClock: () => WallTime;
}

const dictionary = encodeText(whyCompressionDictionary);

/**
 * Maximum number of items considered for one page of a response. It only bounds the work, because
 * fewer items than this fit into a 1,024-byte response.
 */
const maxItems = 128;

/**
 * Answers the `gossipd-why` query with this agent's observations of a member. Returns undefined if
 * the request is invalid or not even an empty response fits.
 */
export function handleMemberHistoryQuery(
  deps: MemberHistoryQueryDeps,
  payload: Bytes,
  from: string,
): Bytes | undefined {
  const request = whyRequestSchema.parseText(decodeText(payload));
  if (request === undefined) return undefined;
  const { history, self, wallClock } = deps;
  const { node, page, within } = request;
  const now = wallClock();
  const maxBytes = getMaxResponsePayloadBytes(from, deps);
  const coveredPeriod = Math.min(within, now - (history.since(0)[0]?.at ?? now));
  const pack = (items: readonly WhyReportItem[], more: boolean): Bytes =>
    compressJson(encodeWhyResponse({ reach: coveredPeriod, more, items }, node, now), dictionary);
  const fits = (subset: readonly WhyReportItem[]): boolean => pack(subset, true).length <= maxBytes;
  if (!fits([])) return undefined;
  let remaining = selectWhyReportItems(node, self, history, now - within);
  for (let skipped = 0; skipped < page; skipped += 1)
    remaining = remaining.slice(countPageItems(remaining, fits));
  const count = countPageItems(remaining, fits);
  const pageItems = remaining.slice(0, count).filter((item) => fits([item]));
  return pack(pageItems, count < remaining.length);
}

/**
 * Returns the number of items that belong on the next page. This is at least one, so that an
 * oversized item is skipped instead of blocking later pages.
 */
function countPageItems(
  items: readonly WhyReportItem[],
  fits: (subset: readonly WhyReportItem[]) => boolean,
): number {
  const maxCount = Math.min(items.length, maxItems);
  const omitted = binarySearch(0, maxCount, (count) => fits(items.slice(0, maxCount - count)));
  return Math.max(maxCount - omitted, Math.min(1, items.length));
}
