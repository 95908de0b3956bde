import { hostname } from "node:os";
import { formatDuration, parseDuration } from "../../base/duration.js";
import { OperatorError, withPrefix } from "../../base/errors.js";
import { stripQuotes } from "../../base/shell-words.js";
import type { Warn } from "../../base/trailing-data.js";
import { type AnyHandlerSpec, parseHandler } from "../../handlers/dispatch/handler-spec.js";
import type { Environment } from "../../system/process-group.js";
import { interfaceAddresses } from "../net/interfaces.js";
import { serviceName } from "../net/mdns-records.js";
import { readConfigPaths } from "./config-file.js";
import { environmentLayer, unknownVariableWarnings } from "./environment-layer.js";
import { orRefuse, type Refuse, refuseAtOnce } from "./faults.js";
import {
  defaultSource,
  defaults,
  describeSource,
  type Layer,
  type Merged,
  mergeLayers,
  type Source,
  sourcesOf,
} from "./merge.js";
import { type Option, options, type Settings, takesCommands, type Values } from "./settings.js";

/** The flags and environment variables that the agent was started with. */
export interface Given {
  readonly flags: readonly GivenFlag[];
  readonly environment: Environment;
}

export interface Config extends Merged {
  readonly handlers: readonly AnyHandlerSpec[];
  /** Warnings to print for the operator, in order. */
  readonly warnings: readonly string[];
}

/**
 * Serf's lower bound for the retry interval and the broadcast timeout. Shorter values would flood
 * the network.
 */
const shortest = 1_000;

/** A parsed command-line flag. For a boolean flag, `value` is `"true"` or `"false"`. */
export interface GivenFlag {
  readonly flag: string;
  readonly value: string;
}

/**
 * Loads and validates the configuration. Precedence from lowest to highest is defaults, files,
 * environment and flags. A reload calls this again with the same `inputs`.
 *
 * Errors go to `onError`, which by default throws {@link OperatorError}. `warn` receives a warning
 * for each file with trailing data, even if loading then fails.
 */
export function loadConfig(given: Given, refuse: Refuse = refuseAtOnce, warn?: Warn): Config {
  const flags = flagLayer(given.flags, refuse);
  const environment = environmentLayer(given.environment, refuse);
  const paths = [environment, flags].flatMap(({ values }) => values.configPaths ?? []);
  const files = readConfigPaths(paths, refuse, warn);
  const config = checked(mergeLayers([...files, environment, flags]), refuse);
  const warnings = [...unknownVariableWarnings(given.environment), ...config.warnings];
  return { ...config, warnings };
}

/**
 * Builds the configuration of an embedded agent from `values` and the defaults only. Throws {@link
 * OperatorError}.
 */
export function configOf(values: Values): Config {
  return checked(mergeLayers([{ values, sourceOf: () => defaultSource }]), refuseAtOnce);
}

/** Validates and normalizes the merged settings, in the same order as Serf. */
function checked(merged: Merged, refuse: Refuse): Config {
  const warnings = quoteWarnings(merged);
  const [settings, origins] = [{ ...merged.settings }, { ...merged.origins }];
  settings.nodeName ||= hostname();
  const handlers = settings.eventHandlers.flatMap((text, index) => {
    const from = origins.eventHandlers.slice(index, index + 1);
    return orRefuse(refuse, () => parseHandler(text), from) ?? [];
  });
  refuseBadNetwork(merged, refuse);
  if (settings.role !== "") {
    warnings.push("Deprecation warning: 'Role' has been replaced with 'Tags'");
    settings.tags = new Map(settings.tags).set("role", settings.role);
    origins.tags = new Map(origins.tags).set("role", origins.role);
  }
  const notTooShort = (name: string, interval: number): number => {
    if (interval < shortest) warnings.push(tooLow(name, formatDuration(shortest)));
    return Math.max(interval, shortest);
  };
  settings.retryInterval = notTooShort("RetryInterval", settings.retryInterval);
  settings.broadcastTimeout = notTooShort("BroadcastTimeout", settings.broadcastTimeout);
  for (const option of options.filter(({ field }) => Number(settings[field]) < 0)) {
    const { field, kind } = option;
    if (kind === "limit" || option.ofRun === true) {
      const fault = new OperatorError(`${spelled(option)}: must not be negative`);
      refuse(fault, sourcesOf(origins[field]));
      continue;
    }
    // Serf accepts negative values here, so fall back to the default. Users write -1 for
    // "unlimited", which is only meaningful for the retry count.
    const value = defaults[field] as number;
    const text = kind === "duration" ? formatDuration(value) : `${value}`;
    if (field !== "retryMaxAttempts") warnings.push(tooLow(`${option.key}`, text));
    Object.assign(settings, { [field]: value });
  }
  if (settings.rejoinAfterLeave && settings.snapshotPath === "") {
    warnings.push("Warning: 'RejoinAfterLeave' enabled without snapshot file");
  }
  return { settings, origins, handlers, warnings };
}

function tooLow(name: string, value: string): string {
  return `Warning: '${name}' is too low. Setting to ${value}`;
}

/**
 * Returns a warning for each setting whose value is wrapped in quotes. Commands are exempt, because
 * their quotes may be intentional.
 */
function quoteWarnings({ settings, origins }: Merged): string[] {
  return options.flatMap((option) => {
    if (takesCommands(option)) return [];
    const value = settings[option.field];
    const texts = value instanceof Map ? [...value.values()] : [value].flat();
    if (!texts.some((text) => typeof text === "string" && stripQuotes(text) !== text)) return [];
    const sources = sourcesOf(origins[option.field]).map(describeSource).join(", ");
    return `Warning: ${spelled(option)} has quotes that belong to its value (${sources})`;
  });
}

function refuseBadNetwork({ settings, origins }: Merged, refuse: Refuse): void {
  const { discover, mdnsDisableIpv4, mdnsDisableIpv6, mdnsInterface } = settings;
  for (const field of ["interface", "mdnsInterface"] as const) {
    const name = settings[field];
    if (name !== "") orRefuse(refuse, () => interfaceAddresses(name), [origins[field]]);
  }
  const fail = (from: Source, text: string): void => refuse(new OperatorError(text), [from]);
  if (mdnsInterface !== "" && discover === "") {
    fail(origins.mdnsInterface, "-mdns-iface (mdns.interface): needs -discover");
  } else if (mdnsInterface !== "" && mdnsDisableIpv4 && mdnsDisableIpv6) {
    // This only applies with -mdns-iface. Without it Serf starts and can be discovered, but
    // discovers no members itself.
    fail(origins.mdnsDisableIpv6, "-mdns-iface: both IPv4 and IPv6 are disabled for mDNS");
  }
  if (discover !== "") orRefuse(refuse, () => serviceName(discover), [origins.discover]);
}

/** Formats an option with its flag and its config key, for example `-snapshot (snapshot_path)`. */
function spelled({ flag, key }: Option): string {
  if (flag === undefined) return `${key}`;
  return key === undefined ? `-${flag}` : `-${flag} (${key})`;
}

/**
 * Builds the configuration layer for the command-line flags. Invalid durations and tags are passed
 * to `onError`.
 */
export function flagLayer(given: readonly GivenFlag[], refuse: Refuse): Layer {
  const values: Partial<Record<keyof Settings, unknown>> = {};
  for (const { flag, value } of given) {
    orRefuse(refuse, () => {
      const option = options.find((one) => one.flag === flag || one.alias?.flag === flag);
      if (option === undefined) throw new OperatorError(`flag provided but not defined: -${flag}`);
      values[option.field] = flagValue(option, flag, value, values[option.field]);
    });
  }
  return {
    values: values as Values,
    sourceOf: ({ flag }) => ({ kind: "flag", name: `-${flag}` }),
  };
}

function flagValue(option: Option, flag: string, value: string, before: unknown): unknown {
  switch (option.kind) {
    case "text":
      return value;
    case "integer":
      return Number(value);
    case "switch":
    case "toggle":
      return (value === "true") !== (option.negated === true);
    case "duration":
    case "limit":
      if (value === "") return option.kind === "duration" ? 0 : before;
      return withPrefix(`Error: -${flag}`, () => parseDuration(value));
    case "list":
      return [...((before as readonly string[] | undefined) ?? []), value];
    case "object":
      throw new OperatorError(`Error: -${flag} takes no object`);
    case "tags": {
      const at = value.indexOf("=");
      if (at < 1) throw new OperatorError(`Error: Invalid tag: '${value}'`);
      const tags = new Map(before as ReadonlyMap<string, string> | undefined);
      return tags.set(value.slice(0, at), value.slice(at + 1));
    }
  }
}
