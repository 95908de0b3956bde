import { basename, dirname } from "node:path";
import { OperatorError, withErrorPrefix } from "../../base/errors.ts";
import type { WarningCallback } from "../../base/json/ignored-json.ts";
import { warnAboutIgnoredJson } from "../../base/json/ignored-json.ts";
import { getJsonField, isObject } from "../../base/json/json-object.ts";
import { parseFirstJsonValue } from "../../base/json/json-value.ts";
import { pluralize } from "../../base/text/format-text.ts";
import { readTextFile } from "../../system/files/read-text.ts";
import { toAbsolutePath } from "../../system/working-directory.ts";
import { generationBlock, routesBlock, servicesBlock } from "../model/block-names.ts";
import type { BalancerConfig, LbConfig, PoolConfig, ProxyConfig, ProxyKind } from "./config.ts";
import {
  balancerConfigSchema,
  configSchemaByProxyKind,
  lbTopLevelConfigSchema,
  maxBalancers,
  type poolConfigSchema,
} from "./config-keys.ts";
import {
  ConfigLocation,
  type DecodeResult,
  decodeFields,
  formatValueForError,
  guardDecoder,
  type InferConfig,
  invalidValue,
  type JsonObject,
  listDecoder,
  listJsonKeyNames,
  objectDecoder,
  refineDecoder,
  rejectUnknownKey,
  requiredKey,
} from "./decode.ts";
import { enumDecoder, isIdentifier } from "./decoders.ts";
import { findMistypedMarkers, tryReadProxyFile } from "./proxy-file-warnings.ts";
import { servicePoolPrefix } from "./service-pools.ts";

/** Maximum number of errors or warnings that are reported at once. */
const maxErrors = 50;

type PoolKeys = InferConfig<typeof poolConfigSchema>;
type CommonKeys = InferConfig<typeof balancerConfigSchema>;

const proxyKinds = Object.keys(configSchemaByProxyKind) as ProxyKind[];

/** The key that holds the load balancer configuration in an agent config file. */
const agentSectionKey = "load_balancer";

const balancerDecoder = refineDecoder(guardDecoder("an object", isObject), decodeBalancer);

const lbConfigSchema = {
  ...lbTopLevelConfigSchema,
  balancers: requiredKey({
    ...listDecoder(balancerDecoder, 1, maxBalancers),
    expects: "a list of at least one balancer",
  }).describe("The balancers, one for each proxy."),
};

/**
 * Reads the file passed to `-lb`. It contains one JSON object, either on its own or as the
 * `load_balancer` section of an agent config.
 *
 * Throws {@link OperatorError} with one line per error.
 */
export function readLbConfig(path: string, warn?: WarningCallback): LbConfig {
  const errorPrefix = `Cannot read load balancer config ${path}`;
  const text = withErrorPrefix(errorPrefix, () => readTextFile(path));
  const knownKeys = new Set([...listJsonKeyNames(lbConfigSchema), agentSectionKey]);
  warnAboutIgnoredJson({ path, text, knownKeys }, warn);
  const value = withErrorPrefix(path, () => parseFirstJsonValue(text));
  const baseDir = dirname(toAbsolutePath(path));
  const isAgentConfig = isObject(value) && getJsonField(value, "balancers") === undefined;
  const section = isAgentConfig ? getJsonField(value, agentSectionKey) : undefined;
  if (section !== undefined)
    return decodeLbConfig(section, `${path}: ${agentSectionKey}`, baseDir, warn);
  return decodeLbConfig(value, path, baseDir, warn);
}

/**
 * Validates a JSON value as a load balancer configuration and applies defaults.
 *
 * Relative paths are resolved against `baseDir`. Throws {@link OperatorError} with one line per
 * error, each prefixed with `source` and the JSON path. `warn` receives the values and marker
 * lines that are probably misread.
 */
export function decodeLbConfig(
  value: unknown,
  source: string,
  baseDir = ".",
  warn?: WarningCallback,
): LbConfig {
  return runDecoder((location) => decodeTopLevel(value, location), source, baseDir, warn);
}

/** Returns the defaults, with one balancer that has no file. Throws like {@link decodeLbConfig}. */
export function decodeFilelessConfig(
  keys: JsonObject,
  proxy: ProxyConfig,
  source: string,
): LbConfig {
  const { file: _file, ...schema } = balancerConfigSchema;
  return runDecoder((location) => {
    const defaults = decodeFields(lbTopLevelConfigSchema, {}, location);
    const common = decodeFields(schema, keys, location);
    if (defaults === invalidValue || common === invalidValue) return invalidValue;
    const balancer = buildBalancerConfig({ ...common, file: "" }, proxy, location);
    return balancer === invalidValue ? balancer : { ...defaults, balancers: [balancer] };
  }, source);
}

function runDecoder(
  decode: (root: ConfigLocation) => DecodeResult<LbConfig>,
  source: string,
  baseDir = ".",
  warn?: WarningCallback,
): LbConfig {
  const errors: string[] = [];
  const warnings: string[] = [];
  const config = decode(new ConfigLocation("", { baseDir, errors, warnings }));
  // These warnings also come before errors, because a misread value may be the cause of an error.
  for (const warning of warnings.slice(0, maxErrors)) warn?.(`Warning: ${source}: ${warning}`);
  if (config !== invalidValue && errors.length === 0) {
    const markers = warn === undefined ? [] : config.balancers.flatMap(findMistypedMarkers);
    for (const mistake of markers) warn?.(`Warning: ${mistake}`);
    return config;
  }
  const lines = errors.slice(0, maxErrors).map((message) => `${source}: ${message}`);
  if (errors.length > maxErrors)
    lines.push(`${source}: and ${pluralize(errors.length - maxErrors, "more error")}`);
  throw new OperatorError(lines.join("\n"));
}

function decodeTopLevel(value: unknown, location: ConfigLocation): DecodeResult<LbConfig> {
  const decoder = objectDecoder(lbConfigSchema, 'an object such as {"balancers": [...]}');
  const config = decoder.decode(value, location);
  if (config === invalidValue) return invalidValue;
  if (config.settleTime > config.settleLimit)
    location.key("settle_time").reject("must not be longer than settle_limit");
  rejectDuplicates(config.balancers, "name", location.key("balancers"));
  rejectDuplicates(config.balancers, "file", location.key("balancers"));
  return config;
}

/**
 * Reports items that share a value of `field`. Balancer names, config files and a balancer's pool
 * names must be unique.
 */
function rejectDuplicates<Field extends string>(
  items: readonly Readonly<Record<Field, string>>[],
  field: Field,
  location: ConfigLocation,
): void {
  for (const [index, item] of items.entries()) {
    const first = items.findIndex((candidate) => candidate[field] === item[field]);
    const fieldLocation = location.item(index).key(field === "file" ? "config" : field);
    if (first < index)
      fieldLocation.reject(
        `${formatValueForError(item[field])} is already used by ${location.item(first).path}`,
      );
  }
}

function decodeBalancer(value: JsonObject, location: ConfigLocation): DecodeResult<BalancerConfig> {
  const common = decodeFields(balancerConfigSchema, value, location);
  requirePoolsOrServices(value, location);
  const kind = resolveProxyKind(value, location);
  rejectInvalidKeys(value, kind === invalidValue ? undefined : kind, location);
  if (kind === invalidValue) return invalidValue;
  const specific = decodeFields<object>(configSchemaByProxyKind[kind], value, location);
  if (common === invalidValue || specific === invalidValue) return invalidValue;
  return buildBalancerConfig(common, { ...specific, kind } as ProxyConfig, location);
}

function requirePoolsOrServices(value: JsonObject, location: ConfigLocation): void {
  if (getJsonField(value, "services") !== undefined) return;
  const pools = getJsonField(value, "pools");
  const expected = 'expected a list such as [{"members": "role=web"}], unless "services" is set';
  if (pools === undefined) location.key("pools").reject(`required key is missing (${expected})`);
  else if (Array.isArray(pools) && pools.length === 0)
    location.key("pools").reject(`must not be empty (${expected})`);
}

/**
 * Returns the configured proxy `kind`. If it is omitted, infers it from the presence of a `reload`
 * key or from the proxy's config file.
 */
function resolveProxyKind(value: JsonObject, location: ConfigLocation): DecodeResult<ProxyKind> {
  const raw = getJsonField(value, "kind");
  if (raw !== undefined) return enumDecoder(...proxyKinds).decode(raw, location.key("kind"));
  if (getJsonField(value, "reload") !== undefined) return "command";
  const file = getJsonField(value, "config");
  if (typeof file !== "string") return invalidValue;
  const choice = proxyKinds.map((kind) => `"${kind}"`).join(", ");
  const path = location.resolvePath(file);
  const kind = detectProxyKind(path);
  if (kind !== undefined) return kind;
  const text = tryReadProxyFile(path);
  if (typeof text !== "string") location.key("config").warn(`cannot read ${path}: ${text.message}`);
  const message = `cannot detect the proxy type from the name or content of ${formatValueForError(file)}; set it to one of ${choice}`;
  return location.key("kind").reject(message);
}

/** Reports unknown keys and, if `kind` is known, keys that belong to another kind of proxy. */
function rejectInvalidKeys(
  value: JsonObject,
  kind: ProxyKind | undefined,
  location: ConfigLocation,
): void {
  const proxyKeys = (kind === undefined ? proxyKinds : [kind]).flatMap(listProxyKeys);
  const allowed = ["kind", ...listJsonKeyNames(balancerConfigSchema), ...proxyKeys];
  for (const key of Object.keys(value).filter((name) => !allowed.includes(name))) {
    const owners = proxyKinds.filter((candidate) => listProxyKeys(candidate).includes(key));
    const message = `only applies to kind ${owners.join(" or ")}, but this balancer's kind is ${kind}`;
    if (owners.length === 0) rejectUnknownKey(key, allowed, location);
    else if (value[key] !== null) location.key(key).reject(message);
  }
}

function listProxyKeys(kind: ProxyKind): string[] {
  return listJsonKeyNames<unknown>(configSchemaByProxyKind[kind]);
}

function buildBalancerConfig(
  common: CommonKeys,
  proxy: ProxyConfig,
  location: ConfigLocation,
): DecodeResult<BalancerConfig> {
  const { damping, governor, pools: poolKeys = [], services, template } = common;
  const poolsLocation = location.key("pools");
  const pools = poolKeys.map((pool, index) => buildPoolConfig(pool, poolsLocation.item(index)));
  if (governor.quiet > governor.maxDelay) {
    location.key("governor").key("quiet").reject("must not be longer than max_delay");
  }
  if (damping !== undefined) {
    const { reuse, suppress, ceiling } = damping;
    const dampingLocation = location.key("damping");
    if (reuse >= suppress)
      dampingLocation.key("reuse").reject(`must be less than suppress (${suppress}), got ${reuse}`);
    if (suppress > ceiling)
      dampingLocation
        .key("suppress")
        .reject(`must not exceed ceiling (${ceiling}), got ${suppress}`);
  }
  if (!pools.every((pool) => pool !== invalidValue)) return invalidValue;
  rejectDuplicates(pools, "name", poolsLocation);
  if (services !== undefined) rejectReservedPoolNames(pools, poolsLocation);
  const index = pools.findIndex(({ name }) => name === generationBlock);
  if (index >= 0 && proxy.kind === "nginx" && proxy.generation && template === undefined) {
    const message = `"${generationBlock}" is reserved when the "generation" key is set; choose another name for the pool and its markers`;
    poolsLocation.item(index).key("name").reject(message);
  }
  if (services !== undefined && proxy.kind === "command" && template === undefined) {
    const message = `requires "template" for kind command, because gossipd cannot write routes in this proxy's syntax; see the Caddy and Traefik examples in handlers/lb`;
    location.key("services").reject(message);
  }
  return { ...common, name: common.name ?? proxy.kind, proxy, pools };
}

function rejectReservedPoolNames(pools: readonly PoolConfig[], location: ConfigLocation): void {
  for (const [index, { name }] of pools.entries()) {
    const isBlockName = name === servicesBlock || name === routesBlock;
    if (!isBlockName && !name.startsWith(servicePoolPrefix)) continue;
    const message = `${formatValueForError(name)} is reserved when "services" is set; choose a name other than "${servicesBlock}" or "${routesBlock}" that does not start with "${servicePoolPrefix}"`;
    location.item(index).key("name").reject(message);
  }
}

function buildPoolConfig(pool: PoolKeys, location: ConfigLocation): DecodeResult<PoolConfig> {
  const { select } = pool;
  const name = pool.name ?? derivePoolName(select);
  if (name === undefined) {
    const message = `cannot derive a pool name from the selector ${formatValueForError(select.text)}; set "name", or use a KEY=VALUE selector such as "role=web"`;
    return location.key("name").reject(message);
  }
  return { ...pool, name };
}

/** Returns the value of the first non-negated selector term, or its tag if it has no value. */
export function derivePoolName({ terms }: PoolConfig["select"]): string | undefined {
  const positive = terms.filter(({ negated }) => !negated);
  return positive.flatMap(({ tag, values }) => [...(values ?? [tag])]).find(isIdentifier);
}

/**
 * Detects which proxy a config file is for, by its content or else by its name. Returns undefined
 * if neither is conclusive.
 */
export function detectProxyKind(file: string): ProxyKind | undefined {
  const text = tryReadProxyFile(file);
  const kind = typeof text === "string" ? detectProxyKindFromContent(text) : undefined;
  if (kind !== undefined) return kind;
  const name = basename(file).toLowerCase();
  if (name.includes("haproxy")) return "haproxy";
  return name.includes("nginx") ? "nginx" : undefined;
}

/**
 * Matches an HAProxy section header (captured in group 1) or the opening line of an nginx block.
 */
const sectionHeaderPattern =
  /^[ \t]*(?:(global|defaults|(?:frontend|backend|listen)[ \t]+[^\s{;]+)[^{;\n]*$|(?:events|http|stream|server|(?:upstream|map)[ \t]+[^\n{;]+)\s*\{)/gm;

/**
 * Detects the proxy kind from the section that contains the first marker, or else from the first
 * section.
 */
export function detectProxyKindFromContent(text: string): ProxyKind | undefined {
  const marker = text.search(/^[ \t]*# gossipd begin\b/m);
  const headers = [...text.matchAll(sectionHeaderPattern)];
  const header = headers.findLast(({ index }) => index < marker) ?? headers[0];
  if (header === undefined) return undefined;
  return header[1] === undefined ? "nginx" : "haproxy";
}
