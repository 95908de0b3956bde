import { isNonNegativeInteger, isObject } from "../../base/json-object.js";
import type { Millis } from "../../base/units.js";
import type { RttSample, WallTime } from "../event-history.js";
import { parseAgentEvent } from "./event-descriptors.js";
import {
  isValidEventAge,
  type MemberReport,
  type MergedHistoryEntry,
  maxMemberReportPages,
  type PeerFailure,
} from "./member-report.js";
import type { WhyReportItem } from "./select-report-items.js";

/**
 * One page of a member's response to a `gossipd why` query. Times are sent as ages so that clocks
 * need not be synchronised; the querying agent subtracts them from the time of receipt.
 */
export interface WhyResponsePage {
  /** Age of the oldest entry in the responder's history. */
  readonly reach: Millis;
  /** Whether another page follows. */
  readonly more: boolean;
  readonly items: readonly WhyReportItem[];
}

/** Maximum number of items parsed from one response. */
const maxItems = 512;

/** Maximum time range of a request, so that subtracting it from the clock yields a valid time. */
const maxLookback: Millis = 366 * 24 * 3_600_000;

/** Maximum length of a member name, in characters. */
const maxNameLength = 128;

/** Encodes a response page as JSON. `now` and the item times must come from the same clock. */
export function encodeWhyResponse(response: WhyResponsePage, node: string, now: WallTime): string {
  const { items, more, reach: historyAge } = response;
  return JSON.stringify({
    v: 1,
    ...(more ? { more } : {}),
    reach: Math.max(0, Math.round(historyAge)),
    items: items.map((item) => encodeItem(item, node, now)),
  });
}

function encodeItem(item: WhyReportItem, node: string, now: WallTime) {
  const age = (at: WallTime): number => Math.max(0, Math.round(now - at));
  switch (item.kind) {
    case "fact": {
      const { at, deed: event, seq, times, until } = item.fact;
      const { kind, ...fields } = event;
      // Omit `node` when it is the subject of the query, which it nearly always is.
      const rest =
        "node" in fields && fields.node === node ? { ...fields, node: undefined } : fields;
      const repeated = times > 1 ? [times, age(until)] : [];
      return [kind, seq, age(at), rest, ...repeated] as const;
    }
    case "loss": {
      const { at, outcome, node: peer, wasIsolated } = item.loss;
      return ["-", peer, age(at), outcome, ...(wasIsolated ? [1] : [])] as const;
    }
    case "rtt": {
      const { at, rtt } = item.roundTrip;
      return ["+", age(at), Math.round(rtt * 100) / 100] as const;
    }
  }
}

/**
 * Parses a response that was received at `now`. Skips malformed items, and returns undefined if
 * `value` is not a response.
 */
export function parseWhyResponse(
  value: unknown,
  node: string,
  now: WallTime,
): WhyResponsePage | undefined {
  if (
    !isObject(value) ||
    value.v !== 1 ||
    !isValidEventAge(value.reach) ||
    !Array.isArray(value.items)
  ) {
    return undefined;
  }
  const lists = value.items.slice(0, maxItems).filter(Array.isArray);
  const items = lists.flatMap((list) => parseItem(list, node, now) ?? []);
  return { reach: value.reach, more: value.more === true, items };
}

function parseItem(
  item: readonly unknown[],
  node: string,
  now: WallTime,
): WhyReportItem | undefined {
  const [kind, first, second, third, fourth, fifth] = item;
  if (kind === "+") {
    if (!isValidEventAge(first) || !isValidEventAge(second)) return undefined;
    return { kind: "rtt", roundTrip: { at: now - first, rtt: second } };
  }
  if (kind === "-") {
    if (!isName(first) || !isValidEventAge(second) || !isPeerFailureOutcome(third))
      return undefined;
    const failure: PeerFailure = {
      node: first,
      at: now - second,
      outcome: third,
      wasIsolated: fourth === 1,
    };
    return { kind: "loss", loss: failure };
  }
  if (!isNonNegativeInteger(first) || !isValidEventAge(second) || !isObject(third))
    return undefined;
  const event = parseAgentEvent({ node, ...third, kind });
  if (event === undefined) return undefined;
  const at = now - second;
  const isRepeated = isNonNegativeInteger(fourth) && fourth > 1 && isValidEventAge(fifth);
  const [times, until] = isRepeated ? [fourth, Math.max(at, now - fifth)] : [1, at];
  return { kind: "fact", fact: { seq: first, at, deed: event, times, until } };
}

/**
 * Parses a `gossipd-why` request, or returns undefined if it is invalid. `within` is the maximum
 * event age in milliseconds. `page` is 0-based, and page 0 holds the most relevant items.
 */
export function parseWhyRequest(value: unknown) {
  if (!isObject(value)) return undefined;
  const { node, page, within } = value;
  if (!isName(node) || !isNonNegativeInteger(page) || page >= maxMemberReportPages)
    return undefined;
  if (!isValidEventAge(within) || within > maxLookback) return undefined;
  return { node, within, page };
}

/**
 * Merges the items of all pages from one member into a report. `historyStart` is derived from the
 * first {@link WhyResponsePage}.
 */
export function buildMemberReport(
  from: string,
  items: readonly WhyReportItem[],
  historyStart: WallTime,
  isComplete: boolean,
): MemberReport {
  const events = new Map<number, MergedHistoryEntry>();
  const peerFailures = new Map<string, PeerFailure>();
  const roundTrips = new Map<number, RttSample>();
  for (const item of items) {
    if (item.kind === "fact") events.set(item.fact.seq, item.fact);
    else if (item.kind === "loss") peerFailures.set(item.loss.node, item.loss);
    else roundTrips.set(Math.round(item.roundTrip.at), item.roundTrip);
  }
  return {
    from,
    historyStart,
    events: [...events.values()].sort((a, b) => a.seq - b.seq),
    roundTrips: [...roundTrips.values()].sort((a, b) => a.at - b.at),
    peerFailures: [...peerFailures.values()],
    isComplete,
  };
}

function isName(value: unknown): value is string {
  return typeof value === "string" && value !== "" && value.length <= maxNameLength;
}

function isPeerFailureOutcome(value: unknown): value is PeerFailure["outcome"] {
  return value === "lost" || value === "tcp" || value === "helped" || value === "told";
}

/**
 * Preset deflate dictionary for `gossipd-why` responses, with the most frequent strings last. It is
 * part of the protocol and must never change, or older agents would decode garbage. Responses that
 * use another dictionary must start with a byte that cannot start a deflate stream
 * (docs/reference/formats.md).
 */
export const whyCompressionDictionary = [
  '"clock""busy""stalled""leaving""started","address":"10.0.0.127.0.0.1:7946"',
  '"balancer":"version":"way":"runtime""reload""applied""cause":"handler""script":"failure":"run":',
  '"member-reap""member-update""member-leave""member-join""state"["told"',
  '"member-failed","nodes":[],"count":1}],["health",{"score":',
  '["moved","from":"to":["appeared",{"address":"before":"left""failed"',
  '["accused",{"of":"dead""suspect"["cleared",{"why":"we were cut off""refuted","incarnation":"after":',
  '"late""helped""tcp""unreachable""silent""acked""paused"',
  '["confirmed",{"by":"confirmations":2}],["gone",{"state":"left","by":"why":"refused""told""timeout"',
  '["gone",{"state":"failed","by":"","why":"timeout","incarnation":1,"confirmations":1}],',
  '["-","","lost",1],["-","","lost"],["+",',
  '["suspected",{"by":"","incarnation":1,"unheard":false}],',
  '["probe",{"outcome":"lost","took":1000,"helpers":["",""],"nacks":0,"tcp":"refused","unheard":true}],',
  '["probe",{"outcome":"lost","took":500.,"helpers":["",""],"nacks":0,"tcp":"untried","unheard":false}],',
  '{"v":1,"more":true,"reach":3600000,"items":[["',
].join("");
