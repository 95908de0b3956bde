import type { MetricsRecorder } from "../../../src/base/metrics-recorder.ts";

/** A `MetricsRecorder` that records every value for assertions. */
export class RecordedMeter implements MetricsRecorder {
  readonly #values = new Map<string, number[]>();

  count(name: string, by = 1): void {
    this.#record(name, by);
  }

  sample(name: string, value: number): void {
    this.#record(name, value);
  }

  gauge(name: string, value: number): void {
    this.#record(name, value);
  }

  /** Returns and clears the values recorded for a metric. */
  take(name: string): number[] {
    const values = this.#values.get(name) ?? [];
    this.#values.delete(name);
    return values;
  }

  #record(name: string, value: number): void {
    const values = this.#values.get(name);
    if (values === undefined) this.#values.set(name, [value]);
    else values.push(value);
  }
}
