import { readFileSync, statSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { OperatorError, withPrefix } from "../../base/errors.js";
import { getJsonField, isObject } from "../../base/json-object.js";
import { parseFirstJson } from "../../base/json-value.js";
import { type Warn, warnOfTrailingData } from "../../base/trailing-data.js";
import { decodeLossless } from "../../files/file-text.js";
import { readTextFile } from "../../files/read-text.js";
import type { BalancerConfig, LbConfig, PoolConfig, ProxyConfig, ProxyKind } from "./config.js";
import { balancerKeys, maxBalancers, type poolKeys, proxyKeys, topKeys } from "./config-keys.js";
import { isWord, oneOf } from "./config-kinds.js";
import {
  brief,
  ConfigPlace,
  type Decoded,
  type DecodedKeys,
  type JsonObject,
  keyNames,
  list,
  readShape,
  refuseUnknown,
  type ValueKind,
  wrong,
} from "./decode.js";

/** Maximum number of errors that are reported at once. */
const maxFaults = 50;

type PoolKeys = DecodedKeys<typeof poolKeys>;
type CommonKeys = DecodedKeys<typeof balancerKeys>;

const kinds = Object.keys(proxyKeys) as ProxyKind[];

/** The key that holds the load balancer configuration in an agent config file. */
const section = "load_balancer";

/**
 * Reads the file passed to `-lb`. It contains one JSON object, either on its own or as the
 * `load_balancer` section of an agent config.
 *
 * Throws {@link OperatorError} with one line per error.
 */
export function readLbConfig(path: string, warn?: Warn): LbConfig {
  const unread = `The load balancer's configuration ${path} cannot be read`;
  const text = withPrefix(unread, () => readTextFile(path));
  const knownKeys = new Set([...keyNames(topKeys), "balancers", section]);
  warnOfTrailingData({ path, text, knownKeys }, warn);
  const value = withPrefix(path, () => parseFirstJson(text));
  const folder = dirname(resolve(path));
  const isOfAgent = isObject(value) && getJsonField(value, "balancers") === undefined;
  const inside = isOfAgent ? getJsonField(value, section) : undefined;
  if (inside !== undefined) return decodeLbConfig(inside, `${path}: ${section}`, folder);
  return decodeLbConfig(value, path, folder);
}

/**
 * Validates a JSON value as a load balancer configuration and applies defaults.
 *
 * Relative paths are resolved against `baseDir`. Throws {@link OperatorError} with one line per
 * error, each prefixed with `source` and the JSON path.
 */
export function decodeLbConfig(value: unknown, where: string, folder = process.cwd()): LbConfig {
  const faults: string[] = [];
  const config = readConfig(value, new ConfigPlace("", folder, faults));
  if (config !== wrong && faults.length === 0) return config;
  const lines = faults.slice(0, maxFaults).map((fault) => `${where}: ${fault}`);
  if (faults.length > maxFaults)
    lines.push(`${where}: and ${faults.length - maxFaults} faults more`);
  throw new OperatorError(lines.join("\n"));
}

function readConfig(value: unknown, place: ConfigPlace): Decoded<LbConfig> {
  if (!isObject(value))
    return place.refuse(`${brief(value)} is no object, {"balancers": [...]} is one`);
  refuseUnknown(value, [...keyNames(topKeys), "balancers"], place);
  const top = readShape(topKeys, value, place);
  const given = getJsonField(value, "balancers");
  const balancersPlace = place.key("balancers");
  if (given === undefined)
    return balancersPlace.refuse("is missing; a list of one or more would be right");
  const balancers = list(balancerKind, 1, maxBalancers).read(given, balancersPlace);
  if (top === wrong || balancers === wrong) return wrong;
  if (top.settleTime > top.settleLimit) {
    return place.key("settle_time").refuse("is longer than settle_limit");
  }
  refuseDoubles(balancers, "name", balancersPlace);
  refuseDoubles(balancers, "file", balancersPlace);
  return { ...top, balancers };
}

/**
 * Reports items that share a value of `field`. Balancer names, config files and a balancer's pool
 * names must be unique.
 */
function refuseDoubles<Field extends string>(
  items: readonly Readonly<Record<Field, string>>[],
  field: Field,
  place: ConfigPlace,
): void {
  for (const [index, item] of items.entries()) {
    const first = items.findIndex((other) => other[field] === item[field]);
    const at = place.item(index).key(field === "file" ? "config" : field);
    if (first < index)
      at.refuse(`${brief(item[field])} is that of ${place.item(first).path} as well`);
  }
}

const balancerKind: ValueKind<BalancerConfig> = {
  expects:
    'an object such as {"config": "/etc/haproxy/haproxy.cfg", "pools": [{"members": "role=web"}]}',
  read: (value, place) => {
    if (!isObject(value)) return place.refuse(`${brief(value)} is no object`);
    const common = readShape(balancerKeys, value, place);
    const kind = kindOf(value, place);
    if (kind === wrong) {
      const all = kinds.flatMap((one) => keyNames<unknown>(proxyKeys[one]));
      refuseUnknown(value, ["kind", ...keyNames(balancerKeys), ...all], place);
      return wrong;
    }
    refuseForeign(value, kind, place);
    const own = readShape<object>(proxyKeys[kind], value, place);
    if (common === wrong || own === wrong) return wrong;
    return balancerOf(common, { ...own, kind } as ProxyConfig, place);
  },
};

/**
 * Returns the explicit `kind`, or infers it from the presence of `reload` or from the config file.
 */
function kindOf(value: JsonObject, place: ConfigPlace): Decoded<ProxyKind> {
  const given = getJsonField(value, "kind");
  if (given !== undefined) return oneOf(...kinds).read(given, place.key("kind"));
  if (getJsonField(value, "reload") !== undefined) return "command";
  const file = getJsonField(value, "config");
  if (typeof file !== "string") return wrong;
  const choice = kinds.map((kind) => `"${kind}"`).join(", ");
  const fault = `is missing, and ${brief(file)} does not tell by name or content; one of ${choice} would be right`;
  return guessKind(resolve(place.folder, file)) ?? place.key("kind").refuse(fault);
}

/** Reports unknown keys and keys that belong to another kind of proxy. */
function refuseForeign(value: JsonObject, kind: ProxyKind, place: ConfigPlace): void {
  const own = ["kind", ...keyNames(balancerKeys), ...keyNames<unknown>(proxyKeys[kind])];
  const rest: Record<string, unknown> = {};
  for (const [key, one] of Object.entries(value)) {
    const owners = kinds.filter((other) => keyNames<unknown>(proxyKeys[other]).includes(key));
    if (own.includes(key) || owners.length === 0) rest[key] = one;
    else if (one !== null)
      place.key(key).refuse(`is for the kind ${owners.join(" and ")}, this one is ${kind}`);
  }
  refuseUnknown(rest, own, place);
}

function balancerOf(
  common: CommonKeys,
  proxy: ProxyConfig,
  place: ConfigPlace,
): Decoded<BalancerConfig> {
  const { governor, damping } = common;
  const poolsPlace = place.key("pools");
  const pools = common.pools.map((pool, index) => poolOf(pool, poolsPlace.item(index)));
  if (governor.quiet > governor.maxDelay) {
    place.key("governor").key("quiet").refuse("is longer than max_delay");
  }
  if (damping !== undefined) {
    const { reuse, suppress, ceiling } = damping;
    const at = place.key("damping");
    if (reuse >= suppress) at.key("reuse").refuse(`${reuse} is not below suppress, ${suppress}`);
    if (suppress > ceiling) at.key("suppress").refuse(`${suppress} is above ceiling, ${ceiling}`);
  }
  if (!pools.every((pool) => pool !== wrong)) return wrong;
  refuseDoubles(pools, "name", poolsPlace);
  return { ...common, name: common.name ?? proxy.kind, proxy, pools };
}

function poolOf(pool: PoolKeys, place: ConfigPlace): Decoded<PoolConfig> {
  const { probe, select } = pool;
  // The default name comes from the first non-negated selector term: its value, or its tag if it
  // has no value.
  const terms = select.terms.filter(({ negated }) => !negated);
  const name = pool.name ?? terms.flatMap(({ tag, values }) => [...(values ?? [tag])]).find(isWord);
  if (name === undefined) {
    const fault = `is missing, and members ${brief(select.text)} gives none; a word would be right`;
    return place.key("name").refuse(fault);
  }
  const path = probe?.type === "tcp" ? undefined : probe?.path;
  return { ...pool, name, probe: probe && { path, timeout: probe.timeout, tries: probe.tries } };
}

/** The same size limit as for all proxy config files. */
const mostBytes = 16 * 1024 * 1024;

/**
 * Detects which proxy a config file is for, by its content or else by its name. Returns undefined
 * if neither is conclusive.
 */
export function guessKind(file: string): ProxyKind | undefined {
  const kind = kindOfText(textIfReadable(file));
  if (kind !== undefined) return kind;
  const name = basename(file).toLowerCase();
  if (name.includes("haproxy")) return "haproxy";
  return name.includes("nginx") ? "nginx" : undefined;
}

/**
 * Matches an HAProxy section header (captured in group 1) or the opening line of an nginx block.
 */
const headers =
  /^[ \t]*(?:(global|defaults|(?:frontend|backend|listen)[ \t]+[^\s{;]+)[^{;\n]*$|(?:events|http|stream|server|upstream[ \t]+[^\s{;]+)\s*\{)/gm;

/**
 * Detects the proxy kind from the section that contains the first marker or, without markers, from
 * the first section.
 */
export function kindOfText(text: string): ProxyKind | undefined {
  const marker = text.search(/^[ \t]*# gossipd begin\b/m);
  const found = [...text.slice(0, marker < 0 ? undefined : marker).matchAll(headers)];
  const header = marker < 0 ? found[0] : found.at(-1);
  if (header === undefined) return undefined;
  return header[1] === undefined ? "nginx" : "haproxy";
}

/**
 * Returns an empty string if the file is unreadable. The balancer reports that error when it opens
 * the file.
 */
function textIfReadable(path: string): string {
  try {
    const stats = statSync(path);
    // Reading a FIFO would block.
    return stats.isFile() && stats.size <= mostBytes ? decodeLossless(readFileSync(path)).text : "";
  } catch {
    return "";
  }
}
