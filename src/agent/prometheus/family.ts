import type { Instant } from "../../base/units.js";
import type { QueueCounts } from "../../handlers/dispatch/handler-queue.js";
import type { HttpServer } from "../../http/server.js";
import type { LbStatus } from "../../lb/report/status.js";
import type { Chronicle } from "../../observe/chronicle.js";
import type { HandlerState } from "../../observe/handler-run.js";
import type { LoopDelays } from "../../observe/member-info.js";
import type { RpcCounters } from "../../rpc/host.js";
import type { Serf } from "../../serf/serf.js";
import type { DnsFigures } from "../net/dns-server.js";

/**
 * A number, or readings by the values of the next label. A boolean counts as 1 or 0. `undefined` is not told at
 * all: it is not known, or there is nothing of the kind here.
 */
export type MetricValue =
  | number
  | boolean
  | undefined
  | { readonly [value: string]: MetricValue }
  | (readonly [value: string, MetricValue])[];

/** All numbers of one name, read at each scrape. */
export interface Family<Of = MetricSource> {
  /** One sentence without a full stop. */
  readonly help: string;
  readonly read: (of: Of) => MetricValue;
}

/**
 * By `name` or `name{label,label}`. Names follow Prometheus: base units, and `_total` for a counter; all others
 * are gauges. No label takes its values from what other members say, so that they cannot grow the answer.
 */
export type Families<Of = MetricSource> = Readonly<Record<string, Family<Of>>>;

export function parseKey(key: string): { name: string; labels: string[] } {
  const [name = "", ...labels] = key.match(/\w+/g) ?? [];
  return { name, labels };
}

/** Families that tell one field each of what `partOf` gives: by the field a key, a blank and the help. */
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

/** How many of `things` have each of a label's `values`. */
export function countsOf<Thing, Value extends string>(
  values: readonly Value[],
  things: readonly Thing[],
  readOf: (thing: Thing) => Value | undefined,
): MetricValue {
  return values.map((value) => [value, things.filter((one) => readOf(one) === value).length]);
}

/** The same families for each of several things, whose names are the values of one more label, the first. */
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

/** The parts of the agent whose counters and states each scrape reads. */
export interface MetricSource {
  readonly now: () => Instant;
  readonly serf: Serf;
  readonly arrival: { readonly isComplete: boolean; readonly isSettled: boolean };
  readonly chronicle: Pick<Chronicle, "follow" | "followRoundTrips" | "since">;
  readonly driver: { readonly sendErrors: number };
  readonly hub: { readonly counters: QueueCounts };
  /** In the order of the configuration. */
  readonly handlerStates: () => readonly HandlerState[];
  readonly rpc: { readonly counters: Readonly<RpcCounters>; readonly connections: number };
  readonly balancing: { readonly status: LbStatus | undefined };
  readonly loop: { delays(): LoopDelays };
  readonly http: Pick<HttpServer, "figures"> | undefined;
  readonly names: { readonly figures: DnsFigures | undefined };
}
