import { sortedByKey } from "../../base/compare-texts.js";
import type { Meter } from "../../base/meter.js";
import { type Millis, seconds } from "../../base/units.js";
import { localTime } from "../../system/timers.js";

/** Over how long values are put together, and for how long the result is kept. */
const interval: Millis = seconds(10);
const keptIntervals = 6;

/** The first part of all names. */
const prefix = "serf-agent.";

/** How many names of a kind are told apart in an interval; names come from scripts and events. */
const maxNames = 4_096;

/** What was measured within one interval; at most {@link maxNames} names of each kind. */
interface MetricInterval {
  /** Milliseconds since 1970. */
  readonly start: number;
  readonly gauges: Map<string, number>;
  readonly counters: Map<string, Aggregate>;
  readonly samples: Map<string, Aggregate>;
}

/** A server elsewhere that puts metrics together. */
export interface MetricSink {
  /** Takes one line, newline included; drops it if that is more than the server takes. */
  write(line: string): void;
  close(): void;
}

export interface MetricsOptions {
  readonly sinks?: readonly MetricSink[];
  /** Stands in the names of gauges, which cannot be added up, when there are sinks. */
  readonly hostName: string;
  /** Milliseconds since 1970. */
  readonly clock: () => number;
  /** When the process began, on the same clock. */
  readonly startedAt: number;
}

/** Puts the agent's numbers together as go-metrics does, and passes them on. */
export class Metrics implements Meter {
  readonly #options: MetricsOptions;
  readonly #sinks: readonly MetricSink[];
  readonly #gaugePrefix: string;
  /** At most {@link keptIntervals}, the oldest first; the last one may still run. */
  readonly #intervals: MetricInterval[] = [];

  constructor(options: MetricsOptions) {
    const { hostName, sinks = [] } = options;
    this.#options = options;
    this.#sinks = sinks;
    this.#gaugePrefix = sinks.length === 0 ? prefix : `${prefix}${hostName}.`;
  }

  /** True if a server is told of everything at once. */
  get sends(): boolean {
    return this.#sinks.length > 0;
  }

  /** `times`: so often since it was last told, each time by as much. */
  count(name: string, by = 1, times = 1): void {
    const time = this.#options.clock();
    aggregateOf(this.#current(time).counters, keptName(prefix + name))?.add(by, time, times);
    this.#send(prefix + name, by * times, "c");
  }

  sample(name: string, value: number): void {
    const time = this.#options.clock();
    aggregateOf(this.#current(time).samples, keptName(prefix + name))?.add(value, time);
    this.#send(prefix + name, value, "ms");
  }

  gauge(name: string, value: number): void {
    const { gauges } = this.#current(this.#options.clock());
    const kept = keptName(this.#gaugePrefix + name);
    if (gauges.size < maxNames || gauges.has(kept)) gauges.set(kept, value);
    this.#send(this.#gaugePrefix + name, value, "g");
  }

  /** What was measured in the intervals that are over, as text. */
  dump(): string {
    const { clock, startedAt } = this.#options;
    const running = intervalStart(clock());
    const over = this.#intervals.filter(({ start }) => start < running);
    return over.map((one) => formatInterval(one, startedAt)).join("");
  }

  /** Sends what waits, and nothing more. */
  close(): void {
    for (const sink of this.#sinks) sink.close();
  }

  #current(time: number): MetricInterval {
    const start = intervalStart(time);
    const last = this.#intervals.at(-1);
    if (last?.start === start) return last;
    const fresh = { start, gauges: new Map(), counters: new Map(), samples: new Map() };
    if (this.#intervals.push(fresh) > keptIntervals) this.#intervals.shift();
    return fresh;
  }

  #send(name: string, value: number, type: "c" | "g" | "ms"): void {
    if (this.#sinks.length === 0) return;
    const line = `${sentName(name)}:${value.toFixed(6)}|${type}\n`;
    for (const sink of this.#sinks) sink.write(line);
  }
}

/** Intervals begin at whole multiples of their length. */
function intervalStart(time: number): number {
  return time - (time % interval);
}

/** Names hold scripts and events of others: one line stays one line. */
function keptName(name: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what has to go
  return name.replace(/[\u0000- \u007f]/g, "_");
}

/** What would end the name, too. Serf leaves the bar, and servers misread the line. */
function sentName(name: string): string {
  return keptName(name).replace(/[:|]/g, "_");
}

/** What became of one counter or sample within an interval. */
class Aggregate {
  count = 0;
  sum = 0;
  min = Number.POSITIVE_INFINITY;
  max = Number.NEGATIVE_INFINITY;
  /** Milliseconds since 1970. */
  lastUpdated = 0;
  #sumOfSquares = 0;

  /** `times` values of the same size. */
  add(value: number, time: number, times = 1): void {
    this.count += times;
    this.sum += value * times;
    this.#sumOfSquares += value * value * times;
    this.min = Math.min(this.min, value);
    this.max = Math.max(this.max, value);
    this.lastUpdated = time;
  }

  /** Of a sample, as go-metrics computes it. */
  get deviation(): number {
    const divisor = this.count * (this.count - 1);
    if (divisor === 0) return 0;
    const squared = (this.count * this.#sumOfSquares - this.sum ** 2) / divisor;
    return Math.sqrt(Math.max(0, squared));
  }
}

function aggregateOf(table: Map<string, Aggregate>, name: string): Aggregate | undefined {
  const known = table.get(name);
  if (known !== undefined || table.size >= maxNames) return known;
  const fresh = new Aggregate();
  table.set(name, fresh);
  return fresh;
}

/**
 * An interval as go-metrics writes it on a signal: kinds in its order, names
 * sorted where go-metrics takes them as they come.
 *
 * `startedAt` is when the process began, in milliseconds since 1970: Go adds its monotonic clock.
 */
function formatInterval({ counters, gauges, samples, start }: MetricInterval, startedAt: number) {
  const head = `[${goTime(start)}]`;
  const lines = <Value>(kind: string, table: Map<string, Value>, say: (value: Value) => string) =>
    sortedByKey(table).map(([name, value]) => `${head}[${kind}] '${name}': ${say(value)}\n`);
  return [
    ...lines("G", gauges, (value) => value.toFixed(3)),
    ...lines("C", counters, (counter) => formatAggregate(counter, startedAt)),
    ...lines("S", samples, (sample) => formatAggregate(sample, startedAt)),
  ].join("");
}

/** Values that are all the same have no more to tell than their number and sum. */
function formatAggregate(aggregate: Aggregate, startedAt: number): string {
  const { count, deviation, lastUpdated, max, min, sum } = aggregate;
  const spread =
    deviation === 0
      ? ""
      : ` Min: ${min.toFixed(3)} Mean: ${(sum / count).toFixed(3)} Max: ${max.toFixed(3)} Stddev: ${deviation.toFixed(3)}`;
  const since = ((lastUpdated - startedAt) / 1_000).toFixed(9);
  const when = `${goTime(lastUpdated)} m=+${since}`;
  return `Count: ${count}${spread} Sum: ${sum.toFixed(3)} LastUpdated: ${when}`;
}

/** A time as Go prints it, `2006-01-02 15:04:05.999999999 -0700 MST`, in local time. */
function goTime(time: number): string {
  const date = new Date(time);
  const micros = Math.floor(time * 1_000) % 1_000_000;
  const fraction = micros === 0 ? "" : `.${String(micros).padStart(6, "0")}`.replace(/0+$/, "");
  return `${localTime(date, "-")}${fraction} ${zone(date)}`;
}

/** Offset and name of the local zone; where the name is not known, Go repeats the offset. */
function zone(date: Date): string {
  // ECMAScript fixes this form for all locales: `15:04:05 GMT-0700`.
  const offset = date.toTimeString().slice(12, 17);
  const parts = new Intl.DateTimeFormat("en-GB", { timeZoneName: "short" }).formatToParts(date);
  const name = parts.find(({ type }) => type === "timeZoneName")?.value ?? "";
  return `${offset} ${/^[A-Z]{3,5}$/.test(name) ? name : offset.replace(/00$/, "")}`;
}
