import { parseDuration } from "../../base/duration.js";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { parseBoolean, parseInteger } from "../../base/go-values.js";
import { isTexts, parseJson, parseObject } from "../../base/json-object.js";
import { unquoted } from "../../base/shell-words.js";
import { suggest } from "../../base/suggest.js";
import type { Environment } from "../../system/process-group.js";
import { orRefuse, type Refuse } from "./faults.js";
import type { Layer } from "./merge.js";
import { type Option, options, type Settings, takesCommands, type Values } from "./settings.js";

const prefix = "GOSSIPD_";

/** Names the file that health checks without flags may read in place of asking the agent; the image sets it. */
export const healthFileVariable = "GOSSIPD_HEALTH_FILE";

/** Every variable that the agent reads. */
const knownVariables = options.map(({ variable }) => variable);

/**
 * What the environment says, for images, where a variable is easier to give than a flag. An empty
 * variable counts as none. What cannot be read is refused.
 *
 * Quotes around the whole value are left out where they cannot be meant. Single values are written as for a
 * flag. A list is a JSON array, or has an item on each line; commas separate addresses, too. Tags are a JSON
 * object, or `key=value` separated by commas or newlines.
 */
export function environmentLayer(environment: Environment, refuse: Refuse): Layer {
  const values: Partial<Record<keyof Settings, unknown>> = {};
  for (const option of options) {
    const given = environment[option.variable] ?? "";
    const text = isLiteral(option, given) ? given : unquoted(given);
    if (text === "") continue;
    const value = orRefuse(refuse, () => readVariable(option, text));
    if (value !== undefined) values[option.field] = value;
  }
  return {
    values: values as Values,
    sourceOf: ({ variable }) => ({ kind: "environment", name: variable }),
  };
}

/** A warning for every variable that looks like one of the agent's and is none. */
export function unknownVariableWarnings(environment: Environment): string[] {
  // The prefix, which all have, says nothing of what was meant.
  const known = knownVariables.map((name) => name.slice(prefix.length));
  const unknown = Object.entries(environment).flatMap(([name, value = ""]) =>
    value !== "" && isUnknownVariable(name, value) ? name : [],
  );
  return unknown.sort().map((name) => {
    const near = suggest(name.slice(prefix.length), known);
    const hint = near === undefined ? "" : `, did you mean ${prefix}${near}?`;
    return `Warning: the environment variable ${name} is unknown${hint}`;
  });
}

/** Clients may have the quotes of a secret as well; a command may need its own, but not around a filter. */
function isLiteral(option: Option, text: string): boolean {
  if (option.secret === true) return true;
  return takesCommands(option) && !/^\s*["'][^\s/]*=/.test(text);
}

/** Refuses a variable; `found` is the part at fault, by default all of it. */
type Fail = (what: string, found?: string) => never;

function readVariable(option: Option, text: string): unknown {
  const fail: Fail = (what, found = text) => {
    throw new OperatorError(
      `Invalid value ${JSON.stringify(found)} of ${option.variable}: ${what}`,
    );
  };
  switch (option.kind) {
    case "text":
      return text;
    case "integer": {
      const value = parseInteger(text);
      return typeof value === "number" ? value : fail("expected a whole number");
    }
    case "switch":
    case "toggle":
      return parseBoolean(text) ?? fail("expected true or false");
    case "duration":
    case "limit":
      try {
        return parseDuration(text);
      } catch (error) {
        return fail(`${reasonOf(error)}, expected a duration like 30s or 1m30s`);
      }
    case "list":
      return readList(option, text, fail);
    case "tags":
      return readTags(text, fail);
    case "object":
      return parseObject(text) ?? fail("expected a JSON object");
  }
}

function readList(option: Option, text: string, fail: Fail): string[] {
  const isAddresses = option.value === "address";
  if (isAddresses ? /^\s*\[\s*["\]]/.test(text) : /^\s*\[/.test(text)) {
    const value = parseJson(text);
    return isTexts(value)
      ? value
      : fail("expected a JSON array of strings, since it begins with [");
  }
  return nonBlank(text.split("\n").flatMap((line) => (isAddresses ? splitAddresses(line) : line)));
}

/** A command that finds members to join has the rest of its line, commas and all. */
function splitAddresses(line: string): string[] {
  const at = line.search(/(?<![^,\s])exec=/);
  return at < 0 ? line.split(",") : [...line.slice(0, at).split(","), line.slice(at)];
}

function readTags(text: string, fail: Fail): Map<string, unknown> {
  if (/^\s*\{/.test(text)) {
    const object = parseObject(text);
    if (object && isTexts(Object.values(object))) return new Map(Object.entries(object));
    return fail("expected a JSON object of strings, since it begins with {");
  }
  const tags = new Map<string, string>();
  for (const item of nonBlank(text.split(/[,\n]/))) {
    const at = item.indexOf("=");
    if (at < 1) fail("expected key=value; a value with a comma needs a JSON object", item);
    tags.set(item.slice(0, at), item.slice(at + 1));
  }
  return tags;
}

function nonBlank(items: readonly string[]): string[] {
  return items.map((item) => item.trim()).filter(Boolean);
}

/**
 * True if a variable looks like one of the agent's and is not. Left out are what handlers/log.sh reads, what the image
 * sets, and what Kubernetes sets for services that are called gossipd or gossipd-something.
 */
export function isUnknownVariable(name: string, value: string): boolean {
  if (!name.startsWith(prefix) || knownVariables.includes(name)) return false;
  if (name === "GOSSIPD_EVENT_LOG" || name === healthFileVariable) return false;
  if (/^GOSSIPD_(\w+_)?(SERVICE_(HOST|PORT)|PORT_\d)/.test(name)) return false;
  return !(/^GOSSIPD_(\w+_)?PORT$/.test(name) && /^(tcp|udp|sctp):\/\//.test(value));
}
