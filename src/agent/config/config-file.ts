import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { parseDuration } from "../../base/duration.js";
import { OperatorError } from "../../base/errors.js";
import { isObject } from "../../base/json-object.js";
import { parseFirstJson } from "../../base/json-value.js";
import { formatTruncatedList } from "../../base/phrases.js";
import { suggest } from "../../base/suggest.js";
import { type Warn, warnOfTrailingData } from "../../base/trailing-data.js";
import { readTextFile } from "../../files/read-text.js";
import { wrapSystemError } from "../../system/system-errors.js";
import { orRefuse, type Refuse } from "./faults.js";
import type { Layer } from "./merge.js";
import { type Option, options, type Settings, type Values } from "./settings.js";

/**
 * Reads configuration files in the given order. A directory expands to its `*.json` files in byte
 * order, without recursion. Error messages include the file name.
 */
export function readConfigPaths(paths: readonly string[], refuse: Refuse, warn?: Warn): Layer[] {
  const files = paths.flatMap((path) => orRefuse(refuse, () => configFiles(path)) ?? []);
  return files.flatMap((path) => orRefuse(refuse, () => readConfigFile(path, refuse, warn)) ?? []);
}

function configFiles(path: string): string[] {
  if (!isDirectory(path)) return [path];
  return reading(path, () => readdirSync(path))
    .filter((name) => name.endsWith(".json"))
    .sort((one, other) => Buffer.compare(Buffer.from(one), Buffer.from(other)))
    .map((name) => join(path, name))
    .filter((file) => !isDirectory(file));
}

function isDirectory(path: string): boolean {
  return reading(path, () => statSync(path).isDirectory());
}

function readConfigFile(path: string, refuse: Refuse, warn?: Warn): Layer {
  const text = reading(path, () => readTextFile(path));
  warnOfTrailingData({ path, text, knownKeys: knownNames("") }, warn);
  const refuseContent: Refuse = (fault) => {
    refuse(new OperatorError(`Error decoding '${path}': ${fault.message}`, { cause: fault }));
  };
  const object = orRefuse(refuseContent, () => parseFirstJson(text)) ?? null;
  const { values, faults } = decodeValues(object);
  if (faults.length > 0) refuseContent(new OperatorError(faults.join("; ")));
  return { values, sourceOf: () => ({ kind: "file", name: path }) };
}

function reading<T>(path: string, read: () => T): T {
  return wrapSystemError(`Error reading '${path}': open ${path}`, read);
}

/**
 * Decodes a configuration object into settings. Keys are case-insensitive, types are strict, `null`
 * counts as absent, and unknown keys are errors. Returns all errors, sorted.
 */
export function decodeValues(value: unknown): { values: Values; faults: readonly string[] } {
  const values: Partial<Record<keyof Settings, unknown>> = {};
  const faults: string[] = [];
  if (value !== null) decodeObject("", value);
  return { values: values as Values, faults: faults.sort() };

  function decodeObject(path: string, given: unknown): void {
    const object = readMap(path, given, faults);
    const unused = new Set(Object.keys(object));
    for (const name of knownNames(path)) {
      const key = unused.has(name) ? name : findFolded(unused, name);
      if (key === undefined) continue;
      unused.delete(key);
      if (object[key] === null) continue;
      const full = path === "" ? name : `${path}.${name}`;
      const option = options.find((one) => one.key === full);
      if (option === undefined) decodeObject(full, object[key]);
      else {
        const before = faults.length;
        const decoded = decodeValue(option, full, object[key], faults);
        if (faults.length === before && decoded !== undefined) values[option.field] = decoded;
      }
    }
    if (unused.size > 0) faults.push(invalidKeys(path, [...unused].sort()));
  }
}

/**
 * Maximum number of invalid keys to list. A file with more is probably not a configuration file.
 */
const shownKeys = 32;

/** Formats Serf's invalid keys error and appends spelling suggestions. */
function invalidKeys(path: string, keys: readonly string[]): string {
  // A known key can be left over if the object contains it twice with different case.
  const known = knownNames(path);
  const unknown = keys.slice(0, shownKeys).filter((key) => findFolded(known, key) === undefined);
  const near = unknown.flatMap((key) => suggest(key, known) ?? []);
  const hint = near.map((key) => `"${key}"`).join(", ");
  const text = `'${path}' has invalid keys: ${formatTruncatedList(keys, shownKeys)}`;
  return hint === "" ? text : `${text}, did you mean ${hint}?`;
}

/** Returns the keys allowed in the object at `path`, including those of nested objects. */
function knownNames(path: string): Set<string> {
  const prefix = path === "" ? "" : `${path}.`;
  const keys = options.flatMap(({ key }) => (key?.startsWith(prefix) ? [key] : []));
  return new Set(keys.map((key) => key.slice(prefix.length).split(".")[0] as string));
}

function findFolded(keys: Iterable<string>, name: string): string | undefined {
  return [...keys].find((key) => key.toLowerCase() === name.toLowerCase());
}

/** Decodes one option value. The result is only valid if nothing was added to `errors`. */
function decodeValue(option: Option, key: string, value: unknown, faults: string[]): unknown {
  const expect = (type: string, isRight: boolean): unknown => {
    if (!isRight) faults.push(wrongType(key, type, value, option.secret));
    return value;
  };
  const refuse: Refuse = ({ message }) => faults.push(`'${key}': ${message}`);
  switch (option.kind) {
    case "text":
      return expect("string", typeof value === "string");
    case "integer":
      // Truncate fractions, as Go's decoder does.
      return typeof value === "number" ? Math.trunc(value) : expect("int", false);
    case "switch":
    case "toggle":
      return expect("bool", typeof value === "boolean");
    case "duration":
    case "limit":
      if (typeof value !== "string") return expect("string", false);
      return value === "" ? undefined : orRefuse(refuse, () => parseDuration(value));
    case "list":
      if (!Array.isArray(value)) {
        faults.push(`'${key}': source data must be an array or slice, got ${goKind(value)}`);
        return undefined;
      }
      return value.map((item, index) => readString(`${key}[${index}]`, item, faults));
    case "tags": {
      const tags = Object.entries(readMap(key, value, faults));
      return new Map(tags.map(([tag, text]) => [tag, readString(`${key}[${tag}]`, text, faults)]));
    }
    case "object":
      return readMap(key, value, faults);
  }
}

function readMap(path: string, value: unknown, faults: string[]): Record<string, unknown> {
  if (isObject(value)) return value;
  faults.push(`'${path}' expected a map, got '${goKind(value)}'`);
  return {};
}

/** Reads a list item or map value. As in Go, `null` becomes the empty string. */
function readString(path: string, value: unknown, faults: string[]): string {
  if (typeof value === "string") return value;
  if (value !== null) faults.push(wrongType(path, "string", value));
  return "";
}

function wrongType(path: string, expected: string, value: unknown, isSecret = false): string {
  const fault = `'${path}' expected type '${expected}', got unconvertible type '${goType(value)}'`;
  if (isSecret) return fault;
  return `${fault}, value: '${typeof value === "string" ? value : JSON.stringify(value)}'`;
}

function goKind(value: unknown): string {
  if (Array.isArray(value)) return "slice";
  return typeof value === "object" ? "map" : goType(value);
}

/** Returns the Go type name of a JSON value, as it appears in Serf's error messages. */
function goType(value: unknown): string {
  if (Array.isArray(value)) return "[]interface {}";
  if (typeof value === "number") return "float64";
  if (typeof value === "boolean") return "bool";
  return typeof value === "string" ? "string" : "map[string]interface {}";
}
