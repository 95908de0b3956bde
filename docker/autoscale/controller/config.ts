import { ConfigError, ConfigReader } from "./config-reader.ts";
import { type BusinessHours, daysOfWeek, isTimeZone, type PoolSize } from "./schedule.ts";

/** The available load metrics. Each is summed over all servers of a pool. */
const metrics = ["requests_in_flight", "requests_per_second", "cpu_percent"] as const;
export type Metric = (typeof metrics)[number];

/**
 * Per-server load thresholds. The pool grows above `grow`, and shrinks if the remaining servers
 * would stay below `shrink`.
 */
export interface Threshold {
  readonly grow: number;
  readonly shrink: number;
}

/** A pool of identical containers. All durations in this file are in ms. */
export interface ServiceConfig {
  /** Prefix of the container and member names, which are NAME-1, NAME-2 and so on. */
  readonly name: string;
  readonly image: string;
  readonly environment: Readonly<Record<string, string>>;
  /**
   * Variables passed through from the controller's environment, which keeps secrets out of the
   * config file.
   */
  readonly inheritEnvironment: readonly string[];
  /** Memory limit in bytes, or 0 for no limit. */
  readonly memory: number;
  readonly size: PoolSize;
  readonly businessHours: BusinessHours | undefined;
  readonly thresholds: ReadonlyMap<Metric, Threshold>;
  /** Minimum time between the last size change and a scale-up. */
  readonly growCooldown: number;
  /**
   * Minimum time since the last size change, and minimum duration of low load, before a scale-down.
   */
  readonly shrinkCooldown: number;
  /** A container is replaced if its member is not ready within this time. */
  readonly startTimeout: number;
  /** Grace period between SIGTERM and SIGKILL. */
  readonly stopTimeout: number;
  /** Where to read HAProxy statistics on the members that have a `balancer` tag. */
  readonly balancer: {
    readonly backend: string;
    readonly port: number;
  };
}

export interface Config {
  /** Listen address of the HTTP API. */
  readonly listen: { readonly host: string; readonly port: number };
  readonly dockerSocket: string;
  /** Seed addresses. */
  readonly join: readonly string[];
  readonly checkInterval: number;
  readonly sampleInterval: number;
  /** Period over which load is averaged, so that short spikes do not trigger scaling. */
  readonly loadWindow: number;
  readonly services: readonly ServiceConfig[];
}

/**
 * Parses the config file. Throws a {@link ConfigError} that lists every problem with its key path.
 */
export function parseConfig(text: string, file: string): Config {
  const problems: string[] = [];
  const config = readConfig(new ConfigReader(parseJson(text, file), "", problems), problems);
  if (problems.length > 0) throw new ConfigError(`${file}: ${problems.join("; ")}`);
  return config;
}

function parseJson(text: string, file: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new ConfigError(`${file} is not valid JSON: ${(error as Error).message}`);
  }
}

function readConfig(reader: ConfigReader, problems: string[]): Config {
  const services = reader.object("services");
  const names = services.keys();
  if (names.length === 0) problems.push("services must define at least one service");
  const config: Config = {
    listen: {
      host: reader.string("listen_host", "0.0.0.0"),
      port: reader.integer("listen_port", { fallback: 8000, min: 0, max: 65_535 }),
    },
    dockerSocket: reader.string("docker_socket", "/var/run/docker.sock"),
    join: reader.stringArray("join"),
    checkInterval: reader.duration("check_interval", "30s"),
    sampleInterval: reader.duration("sample_interval", "1s"),
    loadWindow: reader.duration("load_window", "30s"),
    services: names.map((name) => readService(name, services.object(name))),
  };
  for (const name of names) {
    // The name must be valid as a container name, member name and hostname.
    if (!/^[a-z][a-z0-9-]{0,40}$/.test(name)) {
      problems.push(
        `services.${name} has an invalid name (use up to 41 lowercase letters, digits and hyphens, starting with a letter)`,
      );
    }
  }
  if (config.checkInterval < 1_000) reader.addProblem("check_interval", 'must be at least "1s"');
  if (config.sampleInterval < 100) reader.addProblem("sample_interval", 'must be at least "100ms"');
  if (config.loadWindow < 2 * config.sampleInterval) {
    reader.addProblem("load_window", "must be at least twice sample_interval");
  }
  reader.rejectUnknownKeys();
  return config;
}

function readService(name: string, reader: ConfigReader): ServiceConfig {
  const size = readSize(reader, { minimum: 1, maximum: 1 });
  const balancer = reader.object("balancer");
  const service: ServiceConfig = {
    name,
    image: reader.string("image"),
    environment: reader.record("environment"),
    inheritEnvironment: reader.stringArray("inherit_environment"),
    memory: reader.number("memory_mb", { fallback: 0, min: 0, max: 1_000_000 }) * 1024 * 1024,
    size,
    businessHours: readHours(reader, size),
    thresholds: readThresholds(reader),
    growCooldown: reader.duration("grow_cooldown", "0s"),
    shrinkCooldown: reader.duration("cooldown_period", "60s"),
    startTimeout: reader.duration("start_timeout", "60s"),
    stopTimeout: reader.duration("stop_timeout", "15s"),
    balancer: {
      backend: balancer.string("backend", name),
      port: balancer.integer("stats_port", { fallback: 8404, min: 1, max: 65_535 }),
    },
  };
  balancer.rejectUnknownKeys();
  reader.rejectUnknownKeys();
  return service;
}

function readSize(reader: ConfigReader, fallback: PoolSize): PoolSize {
  const range = { min: 1, max: 100 };
  const minimum = reader.integer("minimum", { ...range, fallback: fallback.minimum });
  const maximum = reader.integer("maximum", { ...range, fallback: fallback.maximum });
  if (minimum > maximum) reader.addProblem("minimum", `must not exceed maximum (${maximum})`);
  return { minimum, maximum };
}

function readHours(service: ConfigReader, size: PoolSize): BusinessHours | undefined {
  const isPresent = service.has("business_hours");
  const reader = service.object("business_hours");
  if (!isPresent) return undefined;
  const timeZone = reader.string("time_zone", "UTC");
  if (!isTimeZone(timeZone))
    reader.addProblem("time_zone", "must be an IANA time zone such as Europe/Berlin");
  const days = reader.stringArray("days");
  const invalidDays = days.filter((day) => !(daysOfWeek as readonly string[]).includes(day));
  if (days.length === 0 || invalidDays.length > 0) {
    reader.addProblem("days", `must list one or more of ${daysOfWeek.join(", ")}`);
  }
  const hours = {
    timeZone,
    days: daysOfWeek.filter((day) => days.includes(day)),
    from: readTime(reader, "from"),
    to: readTime(reader, "to"),
    size: readSize(reader, size),
  };
  reader.rejectUnknownKeys();
  return hours;
}

/** Reads a time of day such as "08:30" as minutes since midnight. */
function readTime(reader: ConfigReader, key: string): number {
  const [, hour, minute] = /^([01]\d|2[0-3]):([0-5]\d)$/.exec(reader.string(key)) ?? [];
  if (hour === undefined) reader.addProblem(key, 'must be a time such as "08:30"');
  return Number(hour ?? 0) * 60 + Number(minute ?? 0);
}

function readThresholds(service: ConfigReader): Map<Metric, Threshold> {
  const all = service.object("thresholds");
  const thresholds = new Map<Metric, Threshold>();
  for (const metric of metrics) {
    const isPresent = all.has(metric);
    const reader = all.object(metric);
    if (!isPresent) continue;
    const grow = reader.number("grow", { min: 0.01, max: 1_000_000 });
    const shrink = reader.number("shrink", { min: 0, max: 1_000_000 });
    if (shrink >= grow)
      reader.addProblem(
        "shrink",
        "must be less than grow, or the pool would scale up and down repeatedly",
      );
    thresholds.set(metric, { grow, shrink });
    reader.rejectUnknownKeys();
  }
  if (thresholds.size === 0)
    service.addProblem("thresholds", `must define at least one of ${metrics.join(", ")}`);
  all.rejectUnknownKeys();
  return thresholds;
}
