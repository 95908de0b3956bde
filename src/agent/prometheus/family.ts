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

/** One number of a family: the values of its labels, in their order. */
export interface Sample {
  readonly labels: readonly string[];
  readonly value: number;
}

/**
 * All numbers of one name, read at each scrape. Names follow Prometheus: base units, `_total` for what
 * only grows. No label takes its values from what other members say, so that nobody can grow our answer.
 */
export interface Family {
  readonly name: string;
  /** One sentence without a full stop. */
  readonly help: string;
  readonly kind: "counter" | "gauge";
  readonly labels: readonly string[];
  /** Without a sample it is not told at all. */
  readonly read: (source: MetricSource) => Iterable<Sample>;
}

type Reading = (source: MetricSource) => number | undefined;
type Readings = (source: MetricSource) => Readonly<Record<string, number>>;

/** Only grows. `undefined`: not known, or there is nothing of the kind here. */
export function counter(name: string, help: string, read: Reading): Family {
  return { name, help, kind: "counter", labels: [], read: single(read) };
}

export function gauge(name: string, help: string, read: Reading): Family {
  return { name, help, kind: "gauge", labels: [], read: single(read) };
}

/** Plain counters of one part of the agent: by the field a name, a blank and the help. */
export function counted<Field extends string>(
  of: (source: MetricSource) => NoInfer<Readonly<Record<Field, number>>>,
  rows: Readonly<Record<Field, string>>,
): Family[] {
  return Object.entries<string>(rows).map(([field, text]) => {
    const [name = "", help = ""] = text.split(/ (.*)/, 2);
    return counter(name, help, (source) => of(source)[field as Field]);
  });
}

/** Several that only grow, told apart by one label. */
export function counters(name: string, help: string, label: string, read: Readings): Family {
  return { name, help, kind: "counter", labels: [label], read: byLabel(read) };
}

export function gauges(name: string, help: string, label: string, read: Readings): Family {
  return { name, help, kind: "gauge", labels: [label], read: byLabel(read) };
}

function single(read: Reading): Family["read"] {
  return (source) => {
    const value = read(source);
    return value === undefined ? [] : [{ labels: [], value }];
  };
}

function byLabel(read: Readings): Family["read"] {
  return (source) =>
    Object.entries(read(source)).map(([label, value]) => ({ labels: [label], value }));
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
  /** False while the members that we see are not all there is. */
  readonly isJoined: () => boolean;
  /** Joined, nobody is suspected, and nothing has changed lately. */
  readonly isSettled: () => boolean;
  readonly chronicle: Pick<Chronicle, "follow" | "followRoundTrips" | "since">;
  /** Datagrams that our own machine did not send. */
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
