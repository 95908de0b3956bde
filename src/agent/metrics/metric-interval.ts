import { sortedByKey } from "../../base/compare-texts.js";

/** What became of one counter or sample within an interval. */
export class Aggregate {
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

  get mean(): number {
    return this.count === 0 ? 0 : this.sum / this.count;
  }

  /** Of a sample, as go-metrics computes it. */
  get deviation(): number {
    const divisor = this.count * (this.count - 1);
    if (divisor === 0) return 0;
    const squared = (this.count * this.#sumOfSquares - this.sum ** 2) / divisor;
    return Math.sqrt(Math.max(0, squared));
  }
}

/** How many names of a kind are told apart in an interval; names come from scripts and events. */
const maxNames = 4_096;

/** What was measured within one interval; at most {@link maxNames} names of each kind. */
export class MetricInterval {
  /** Milliseconds since 1970. */
  readonly start: number;
  readonly gauges = new Map<string, number>();
  readonly counters = new Map<string, Aggregate>();
  readonly samples = new Map<string, Aggregate>();

  constructor(start: number) {
    this.start = start;
  }

  gauge(name: string, value: number): void {
    if (this.gauges.size < maxNames || this.gauges.has(name)) this.gauges.set(name, value);
  }

  count(name: string, value: number, time: number, times = 1): void {
    aggregateOf(this.counters, name)?.add(value, time, times);
  }

  sample(name: string, value: number, time: number): void {
    aggregateOf(this.samples, name)?.add(value, time);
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
 * Intervals as go-metrics writes them on a signal: kinds in its order, names
 * sorted where go-metrics takes them as they come.
 *
 * `startedAt` is when the process began, in milliseconds since 1970: Go adds its monotonic clock.
 */
export function formatDump(intervals: readonly MetricInterval[], startedAt: number): string {
  let text = "";
  for (const { start, gauges, counters, samples } of intervals) {
    const head = `[${goTime(start)}]`;
    for (const [name, value] of sortedByKey(gauges)) {
      text += `${head}[G] '${name}': ${value.toFixed(3)}\n`;
    }
    for (const [name, aggregate] of sortedByKey(counters)) {
      text += `${head}[C] '${name}': ${formatAggregate(aggregate, startedAt)}\n`;
    }
    for (const [name, aggregate] of sortedByKey(samples)) {
      text += `${head}[S] '${name}': ${formatAggregate(aggregate, startedAt)}\n`;
    }
  }
  return text;
}

/** Values that are all the same have no more to tell than their number and sum. */
function formatAggregate(aggregate: Aggregate, startedAt: number): string {
  const { count, deviation, lastUpdated, max, mean, min, sum } = aggregate;
  const spread =
    deviation === 0
      ? ""
      : ` Min: ${min.toFixed(3)} Mean: ${mean.toFixed(3)} Max: ${max.toFixed(3)} Stddev: ${deviation.toFixed(3)}`;
  const since = ((lastUpdated - startedAt) / 1_000).toFixed(9);
  const when = `${goTime(lastUpdated)} m=+${since}`;
  return `Count: ${count}${spread} Sum: ${sum.toFixed(3)} LastUpdated: ${when}`;
}

/** A time as Go prints it, `2006-01-02 15:04:05.999999999 -0700 MST`, in local time. */
function goTime(time: number): string {
  const date = new Date(time);
  const day = [date.getFullYear(), two(date.getMonth() + 1), two(date.getDate())].join("-");
  const clock = [two(date.getHours()), two(date.getMinutes()), two(date.getSeconds())].join(":");
  const micros = Math.floor(time * 1_000) % 1_000_000;
  const fraction = micros === 0 ? "" : `.${String(micros).padStart(6, "0")}`.replace(/0+$/, "");
  return `${day} ${clock}${fraction} ${zone(date)}`;
}

/** Offset and name of the local zone; where the name is not known, Go repeats the offset. */
function zone(date: Date): string {
  const minutes = -date.getTimezoneOffset();
  const [hours, rest] = [Math.trunc(Math.abs(minutes) / 60), Math.abs(minutes) % 60];
  const sign = minutes < 0 ? "-" : "+";
  const parts = new Intl.DateTimeFormat("en-GB", { timeZoneName: "short" }).formatToParts(date);
  const name = parts.find(({ type }) => type === "timeZoneName")?.value ?? "";
  const short = `${sign}${two(hours)}${rest === 0 ? "" : two(rest)}`;
  return `${sign}${two(hours)}${two(rest)} ${/^[A-Z]{3,5}$/.test(name) ? name : short}`;
}

function two(value: number): string {
  return String(value).padStart(2, "0");
}
