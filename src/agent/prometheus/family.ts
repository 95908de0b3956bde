import type { Instant } from "../../base/units.js";
import type { HttpFigures } from "../../http/server.js";
import type { LbStatus } from "../../lb/report/status.js";
import type { Chronicle } from "../../observe/chronicle.js";
import type { HandlerState } from "../../observe/handler-run.js";
import type { LoopDelays } from "../../observe/member-info.js";
import type { RpcCounters } from "../../rpc/host.js";
import type { Serf } from "../../serf/serf.js";
import type { QueueCounts } from "../handlers/handler-queue.js";
import type { DnsFigures } from "../net/dns-server.js";

/**
 * A number, or readings by the values of the next label. A truth counts as 1 or 0. `undefined` is not told at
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

/** Plain counters of one part of the agent: by the field a name, a blank and the help. */
export function counterFamilies<Field extends string, Of = MetricSource>(
  countersOf: (of: Of) => NoInfer<Readonly<Record<Field, number>>>,
  rows: Readonly<Record<Field, string>>,
): Families<Of> {
  const families = Object.entries<string>(rows).map(([field, text]) => {
    const [name = "", help = ""] = text.split(/ (.*)/, 2);
    return [name, { help, read: (of: Of) => countersOf(of)[field as Field] }] as const;
  });
  return Object.fromEntries(families);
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

/** Where the numbers come from: plain counters and states of the agent, read at each scrape. */
export interface MetricSource {
  /** When the process began, in milliseconds since 1970. */
  readonly startedAt: number;
  readonly now: () => Instant;
  readonly serf: Pick<
    Serf,
    | "coordinateCounters"
    | "counters"
    | "health"
    | "holdings"
    | "instances"
    | "local"
    | "members"
    | "queuedClaims"
    | "stats"
    | "swimCounters"
  >;
  /** False while the agent may not know all members. */
  readonly isJoined: () => boolean;
  /** Joined, no member is suspected, and nothing has changed lately. */
  readonly isSettled: () => boolean;
  readonly chronicle: Pick<Chronicle, "follow" | "followRoundTrips" | "since">;
  /** Datagrams that this machine did not send. */
  readonly sendErrors: () => number;
  readonly handlers: () => QueueCounts;
  /** In the order of the configuration. */
  readonly handlerStates: () => readonly HandlerState[];
  readonly rpc: { readonly counters: Readonly<RpcCounters>; readonly connections: number };
  /** undefined: nothing is balanced. */
  readonly balancing: () => LbStatus | undefined;
  /** How late timers came in the last minute. */
  readonly loopDelays: () => LoopDelays;
  /** undefined: no HTTP is served. */
  readonly http?: () => HttpFigures | undefined;
  /** undefined: DNS is not answered. */
  readonly dns?: () => DnsFigures | undefined;
}
