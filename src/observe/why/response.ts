import { isObject } from "../../base/json/json-object.ts";
import * as json from "../../base/json/json-schema.ts";
import type { Millis } from "../../base/units.ts";
import type { RttSample, WallTime } from "../event-history.ts";
import { parseAgentEvent } from "./event-descriptors.ts";
import {
  eventAgeSchema,
  type MemberReport,
  type MergedHistoryEntry,
  maxMemberReportPages,
  type PeerFailure,
} from "./member-report.ts";
import type { WhyReportItem } from "./select-report-items.ts";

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

const memberName = json.nonEmptyString.refine(({ length }) => length <= maxNameLength);

/** A `gossipd-why` request. */
export const whyRequestSchema = json.object({
  node: memberName,
  /** The maximum event age. */
  within: eventAgeSchema.refine((age) => age <= maxLookback),
  /** Page 0 holds the most relevant items. */
  page: json.integerInRange(0, maxMemberReportPages - 1),
});

const responsePage = json.object({
  v: json.integerInRange(1, 1),
  reach: eventAgeSchema,
  more: json.boolean.orElse(false),
  items: json.lenientArray(json.array(json.unknown), maxItems),
});

// Items are sent as arrays to save space. These schemas name the elements after the first, which is
// the item's type.
const roundTripItem = json.tuple({ age: eventAgeSchema, rtt: eventAgeSchema });
const peerFailureItem = json.tuple({
  node: memberName,
  age: eventAgeSchema,
  outcome: json.oneOf("lost", "tcp", "helped", "told"),
  isolated: json.number.orElse(0),
});
const eventItem = json.tuple({
  seq: json.count,
  age: eventAgeSchema,
  fields: json.unknown,
  times: json.count.orElse(1),
  lastAge: eventAgeSchema.orUndefined,
});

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
  const page = responsePage.parse(value);
  if (page === undefined) return undefined;
  const items = page.items.flatMap((item) => parseItem(item, node, now) ?? []);
  return { reach: page.reach, more: page.more, items };
}

function parseItem(
  [kind, ...rest]: readonly unknown[],
  node: string,
  now: WallTime,
): WhyReportItem | undefined {
  if (kind === "+") {
    const item = roundTripItem.parse(rest);
    return item && { kind: "rtt", roundTrip: { at: now - item.age, rtt: item.rtt } };
  }
  if (kind === "-") {
    const item = peerFailureItem.parse(rest);
    if (item === undefined) return undefined;
    const { age, isolated, ...failure } = item;
    return { kind: "loss", loss: { ...failure, at: now - age, wasIsolated: isolated === 1 } };
  }
  const item = eventItem.parse(rest);
  if (item === undefined || !isObject(item.fields)) return undefined;
  const event = parseAgentEvent({ node, ...item.fields, kind });
  if (event === undefined) return undefined;
  const { age, lastAge, seq } = item;
  const at = now - age;
  const isRepeated = item.times > 1 && lastAge !== undefined;
  const [times, until] = isRepeated ? [item.times, Math.max(at, now - lastAge)] : [1, at];
  return { kind: "fact", fact: { seq, at, deed: event, times, until } };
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

/**
 * Preset deflate dictionary for `gossipd-why` responses, with the most frequent strings last. It is
 * part of the protocol and must never change, or peers would decode garbage. Responses that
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
