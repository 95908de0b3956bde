/** An invalid config file. The message lists all problems on one line. */
export class ConfigError extends Error {}

/**
 * Reads typed values from one object of the config file. Problems are collected with their key
 * paths instead of being thrown.
 */
export class ConfigReader {
  readonly #value: Readonly<Record<string, unknown>>;
  readonly #path: string;
  readonly #problems: string[];
  readonly #knownKeys = new Set<string>();

  constructor(value: unknown, path: string, problems: string[]) {
    this.#path = path;
    this.#problems = problems;
    this.#value = isObject(value) ? value : {};
    if (!isObject(value)) this.#report("", "must be an object");
  }

  keys(): string[] {
    return Object.keys(this.#value);
  }

  has(key: string): boolean {
    return this.#value[key] !== undefined;
  }

  /** Returns a reader for the object at `key`. A missing key is treated as an empty object. */
  object(key: string): ConfigReader {
    const value = this.#read(key);
    return new ConfigReader(value ?? {}, this.#pathTo(key), this.#problems);
  }

  string(key: string, fallback?: string): string {
    const value = this.#read(key) ?? fallback;
    if (typeof value === "string" && value !== "") return value;
    this.#report(key, "must be a non-empty string");
    return "";
  }

  stringArray(key: string): string[] {
    const value = this.#read(key) ?? [];
    if (Array.isArray(value) && value.every((item) => typeof item === "string")) return value;
    this.#report(key, "must be an array of strings");
    return [];
  }

  /** Reads an object whose values are all strings. */
  record(key: string): Record<string, string> {
    const value = this.#read(key) ?? {};
    if (isObject(value) && Object.values(value).every((item) => typeof item === "string")) {
      return value as Record<string, string>;
    }
    this.#report(key, "must be an object with string values");
    return {};
  }

  number(key: string, { fallback, min, max }: NumberRange): number {
    const value = this.#read(key) ?? fallback;
    if (typeof value === "number" && value >= min && value <= max) return value;
    this.#report(key, `must be a number from ${min} to ${max}`);
    return min;
  }

  integer(key: string, range: NumberRange): number {
    const value = this.number(key, range);
    if (!Number.isInteger(value)) this.#report(key, "must be an integer");
    return value;
  }

  /** Reads a duration such as "500ms", "5s", "1.5m" or "1h" and returns it in ms. */
  duration(key: string, fallback: string): number {
    const value = this.#read(key) ?? fallback;
    const match = typeof value === "string" ? /^(\d+(?:\.\d+)?)(ms|s|m|h)$/.exec(value) : null;
    const millis = Number(match?.[1]) * (millisPerUnit[match?.[2] ?? ""] ?? Number.NaN);
    if (millis <= 24 * 3_600_000) return millis;
    this.#report(key, 'must be a duration such as "500ms", "5s" or "1m", at most "24h"');
    return 0;
  }

  /** Records a problem with the value at `key`. */
  addProblem(key: string, message: string): void {
    this.#report(key, message);
  }

  /** Reports every key that was not read, so that a misspelled option is not silently ignored. */
  rejectUnknownKeys(): void {
    for (const key of this.keys()) {
      if (!this.#knownKeys.has(key)) {
        this.#report(
          key,
          `is not a known key (expected one of ${[...this.#knownKeys].join(", ")})`,
        );
      }
    }
  }

  #read(key: string): unknown {
    this.#knownKeys.add(key);
    return this.#value[key];
  }

  #pathTo(key: string): string {
    return [this.#path, key].filter((part) => part !== "").join(".");
  }

  #report(key: string, message: string): void {
    const path = this.#pathTo(key);
    this.#problems.push(`${path === "" ? "the configuration" : path} ${message}`);
  }
}

interface NumberRange {
  readonly fallback?: number;
  readonly min: number;
  readonly max: number;
}

const millisPerUnit: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
};

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
