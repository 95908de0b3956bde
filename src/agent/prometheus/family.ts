import type { Instant } from "../../base/units.js";
import type { QueueCounts } from "../../handlers/dispatch/handler-queue.js";
import type { HttpServer } from "../../http/server.js";
import type { LbStatus } from "../../lb/report/status.js";
import type { EventHistory } from "../../observe/chronicle.js";
import type { HandlerState } from "../../observe/handler-run.js";
import type { LoopDelays } from "../../observe/member-info.js";
import type { RpcCounters } from "../../rpc/host.js";
import type { Serf } from "../../serf/serf.js";
import type { DnsFigures } from "../net/dns-server.js";

/**
 * A sample value, or nested values keyed by the next label. Booleans are exported as 1 or 0.
 * `undefined` omits the sample because it is unknown or not applicable.
 */
export type MetricValue =
  | number
  | boolean
  | undefined
  | { readonly [value: string]: MetricValue }
  | (readonly [value: string, MetricValue])[];

/** A metric family, whose samples are read on each scrape. */
export interface Family<Of = MetricSource> {
  /** The HELP text: one sentence without a trailing period. */
  readonly help: string;
  readonly read: (of: Of) => MetricValue;
}

/**
 * Metric families keyed by `name` or `name{label,label}`. Names follow the Prometheus conventions:
 * base units, and a `_total` suffix for counters. All others are gauges. Label values never come
 * from other members, which keeps cardinality bounded.
 */
export type Families<Of = MetricSource> = Readonly<Record<string, Family<Of>>>;

export function parseKey(key: string): { name: string; labels: string[] } {
  const [name = "", ...labels] = key.match(/\w+/g) ?? [];
  return { name, labels };
}

/**
 * Creates one family per field of the object that `select` returns. `rows` maps each field to its
 * metric key and help text, separated by a space.
 */
export function fieldFamilies<Field extends string, Of = MetricSource>(
  partOf: (of: Of) => NoInfer<Readonly<Record<Field, MetricValue>>> | undefined,
  rows: Readonly<Record<Field, string>>,
): Families<Of> {
  const families = Object.entries<string>(rows).map(([field, text]) => {
    const [key = "", help = ""] = text.split(/ (.*)/, 2);
    return [key, { help, read: (of: Of) => partOf(of)?.[field as Field] }] as const;
  });
  return Object.fromEntries(families);
}

/** Counts `items` by label value, with an entry for each of `values`. */
export function countsOf<Thing, Value extends string>(
  values: readonly Value[],
  things: readonly Thing[],
  readOf: (thing: Thing) => Value | undefined,
): MetricValue {
  return values.map((value) => [value, things.filter((one) => readOf(one) === value).length]);
}

/** Repeats `itemFamilies` for each item, with the item's name as an additional first label. */
export function each<Of, Thing extends { readonly name: string }>(
  label: string,
  thingsOf: (of: Of) => readonly Thing[],
  ofOne: Families<Thing>,
): Families<Of> {
  const families = Object.entries(ofOne).map(([key, { help, read }]) => {
    const { labels, name } = parseKey(key);
    const readAll = (of: Of): MetricValue => thingsOf(of).map((thing) => [thing.name, read(thing)]);
    return [`${name}{${[label, ...labels]}}`, { help, read: readAll }] as const;
  });
  return Object.fromEntries(families);
}

/** The agent components that a scrape reads from. */
export interface MetricSource {
  readonly now: () => Instant;
  readonly serf: Serf;
  readonly arrival: { readonly isComplete: boolean; readonly isSettled: boolean };
  readonly chronicle: Pick<EventHistory, "subscribe" | "subscribeToRoundTrips" | "since">;
  readonly driver: { readonly sendErrors: number };
  readonly hub: { readonly counters: QueueCounts };
  /** Returns the handler states in configuration order. */
  readonly handlerStates: () => readonly HandlerState[];
  readonly rpc: { readonly counters: Readonly<RpcCounters>; readonly connections: number };
  readonly balancing: { readonly status: LbStatus | undefined };
  readonly loop: { delays(): LoopDelays };
  readonly http: Pick<HttpServer, "stats"> | undefined;
  readonly names: { readonly figures: DnsFigures | undefined };
}
