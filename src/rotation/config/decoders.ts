import { tryParseIpRange } from "../../base/cluster/ip-ranges.ts";
import { catchOperatorError, runIgnoringOperatorError } from "../../base/errors.ts";
import {
  findMistake,
  type MistakeRule,
  pathRules,
  quoteValue,
} from "../../base/input/input-mistakes.ts";
import { findSelectorMistake, findTagNameMistake } from "../../base/input/tag-mistakes.ts";
import { formatDuration, parseDuration } from "../../base/time/duration.ts";
import { type Millis, maxTimerDelay } from "../../base/units.ts";
import { isHostPattern, toLowerCaseHost } from "../model/host-names.ts";
import { parseSelector } from "../model/selector.ts";
import {
  type Decoder,
  formatValueForError,
  guardDecoder,
  invalidValue,
  listDecoder,
  refineDecoder,
} from "./decode.ts";

/** Extends a decoder to accept `false`, which disables the feature. */
export function allowFalseAsDisabled<T>(decoder: Decoder<T>): Decoder<T | undefined> {
  return {
    expects: `${decoder.expects}, or false`,
    decode: (value, location) => (value === false ? undefined : decoder.decode(value, location)),
  };
}

/** Extends a decoder to accept `true` (enabled with all defaults) and `false` (disabled). */
export function withBooleanToggle<T>(decoder: Decoder<T>): Decoder<T | undefined> {
  return allowFalseAsDisabled({
    expects: `true, ${decoder.expects}`,
    decode: (value, location) => decoder.decode(value === true ? {} : value, location),
  });
}

/** Decodes an integer from `min` to `max`. `label` names the value in errors, such as "a port". */
export function integerDecoder(label: string, min: number, max: number): Decoder<number> {
  return numberDecoder(label, min, max, Number.isInteger);
}

/** Decodes a number from `min` to `max` that satisfies `isAllowed`. */
export function numberDecoder(
  label: string,
  min: number,
  max: number,
  isAllowed = Number.isFinite,
): Decoder<number> {
  const expects = `${label} from ${min} to ${max}`;
  const isValid = (value: number): boolean => isAllowed(value) && value >= min && value <= max;
  return {
    expects,
    decode: (value, location) => {
      if (typeof value === "number" && isValid(value)) return value;
      const isQuoted = typeof value === "string" && value !== "" && isValid(Number(value));
      const hint = isQuoted ? "; remove the quotes" : "";
      return location.reject(`expected ${expects}, got ${formatValueForError(value)}${hint}`);
    },
  };
}

export const booleanDecoder = guardDecoder("true or false", (value) => typeof value === "boolean");

/** Decodes one of a fixed set of strings. */
export function enumDecoder<T extends string>(...choices: readonly T[]): Decoder<T> {
  const quoted = choices.map((choice) => `"${choice}"`);
  const expects = `${quoted.slice(0, -1).join(", ")} or ${quoted.at(-1)}`;
  return guardDecoder(expects, (value): value is T => choices.includes(value as T));
}

/** Decodes a duration in Go syntax, such as "1.5s". */
export function durationDecoder(min: Millis, max: Millis = maxTimerDelay): Decoder<Millis> {
  const upTo = max === maxTimerDelay ? "or more" : `to ${formatDuration(max)}`;
  const range = `${formatDuration(min)} ${upTo}`;
  return {
    expects: `a duration of ${range}`,
    decode: (value, location) => {
      if (typeof value === "number") {
        return location.reject(
          `duration ${formatValueForError(value)} has no unit; use "${formatValueForError(value)}s" for seconds`,
        );
      }
      const millis =
        typeof value === "string"
          ? runIgnoringOperatorError(() => parseDuration(value))
          : undefined;
      if (millis === undefined)
        return location.reject(
          `expected a duration such as "1.5s", got ${formatValueForError(value)}`,
        );
      return millis >= min && millis <= max
        ? millis
        : location.reject(`${formatValueForError(value)} is out of range (expected ${range})`);
    },
  };
}

/** Maximum length of a string value, which is enough for any path. */
const maxStringLength = 4_096;

/**
 * Decodes a single-line string. Control characters are rejected, because a terminal or a proxy
 * config would interpret them.
 */
export function singleLineDecoder(expects: string, { empty = false } = {}): Decoder<string> {
  return {
    expects,
    decode: (value, location) => {
      if (typeof value !== "string")
        return location.reject(`expected a string (${expects}), got ${formatValueForError(value)}`);
      if (value === "" && !empty) return location.reject(`must not be empty (expected ${expects})`);
      if (value.length > maxStringLength)
        return location.reject(
          `is too long (${value.length} characters; the limit is ${maxStringLength})`,
        );
      return /[\p{Cc}\p{Zl}\p{Zp}]/u.test(value)
        ? location.reject(
            `${formatValueForError(value)} must not contain control characters or line breaks`,
          )
        : value;
    },
  };
}

/**
 * Restricts a string decoder to the values that satisfy `isValid`. The error is the value followed
 * by `message`.
 */
function withValidation(
  decoder: Decoder<string>,
  isValid: (text: string) => boolean,
  message: string,
) {
  return refineDecoder(decoder, (value, location) =>
    isValid(value) ? value : location.reject(`${formatValueForError(value)} ${message}`),
  );
}

/** Extends a string decoder to warn about a value that is valid but probably misread. */
function withWarning(
  decoder: Decoder<string>,
  describeMistake: (text: string) => string | undefined,
): Decoder<string> {
  return refineDecoder(decoder, (value, location) => {
    const mistake = describeMistake(value);
    if (mistake !== undefined) location.warn(`${quoteValue(value)} ${mistake}`);
    return value;
  });
}

export const tagNameDecoder = withWarning(singleLineDecoder("a tag name"), (name) =>
  /^[\d.]+$/.test(name)
    ? "looks like a tag value; specify a tag name instead"
    : findTagNameMistake(name),
);

const serverLineRules: readonly MistakeRule[] = [
  [/%[^napwh]/, "has an unknown placeholder; use %n, %a, %p, %w, %h or %%"],
  [/^(?!.*%[nah])/, "would generate the same line for every server; include %h, or %a and %p"],
];

export const serverLineDecoder = withWarning(singleLineDecoder("a server line"), (line) =>
  findMistake(serverLineRules, line.replaceAll("%%", "")),
);

/** Decodes an identifier that is safe in proxy configs, file names and tags. */
export function identifierDecoder(label: string): Decoder<string> {
  const expects = `${label} of up to 64 letters, digits, ".", "_" or "-"`;
  return withValidation(
    singleLineDecoder(expects),
    isIdentifier,
    `is invalid (expected ${expects})`,
  );
}

/**
 * Returns true for a valid identifier. It must start with a letter, digit or `_`, so that it is
 * neither a hidden file nor a command-line option.
 */
export function isIdentifier(text: string): boolean {
  return /^\w[\w.-]{0,63}$/.test(text);
}

const filePathRules: readonly MistakeRule[] = [
  ...pathRules,
  [/^[^/]*:\d+$/, "is treated as a file name, not as a network address; specify a path"],
];

/** Decodes a path as it is written, and warns about syntax that paths do not support. */
function rawPathDecoder(expects: string): Decoder<string> {
  return withWarning(singleLineDecoder(expects), (name) => findMistake(filePathRules, name));
}

/** Decodes a path. Relative paths are resolved against the directory of the config file. */
export function filePathDecoder(expects: string): Decoder<string> {
  return refineDecoder(rawPathDecoder(expects), (name, location) => location.resolvePath(name));
}

/** Decodes the path of an executable, or a bare name to look up in PATH. */
export function executableDecoder(expects: string): Decoder<string> {
  return refineDecoder(rawPathDecoder(expects), (name, location) =>
    name.includes("/") ? location.resolvePath(name) : name,
  );
}

/** Decodes a command as an array of the program and its arguments. */
export const commandLineDecoder: Decoder<readonly string[]> = {
  expects: 'a command as a list, such as ["nginx", "-t"]',
  decode: (value, location) => {
    if (typeof value === "string") {
      return location.reject(
        `expected a list such as ["program", "argument"], got ${formatValueForError(value)}; commands are not run through a shell`,
      );
    }
    const args = listDecoder(singleLineDecoder("an argument", { empty: true }), 1, 100).decode(
      value,
      location,
    );
    if (args === invalidValue) return invalidValue;
    const mistake = findCommandMistake(args);
    if (mistake !== undefined) location.warn(mistake);
    const first = executableDecoder("a program").decode(args[0], location.item(0));
    return first === invalidValue ? invalidValue : [first, ...args.slice(1)];
  },
};

const shellSyntaxPattern = /^(&&|\|\|?|;|\d?>>?(&\d)?)$|^\$\(.*\)$/;

/** Shows only the program and shell operators, because other arguments may be secrets. */
function findCommandMistake([program = "", ...args]: readonly string[]): string | undefined {
  const [firstWord = ""] = program.split(" ");
  if (/ -/.test(program) || /^[^/ ]+ /.test(program))
    return `${quoteValue(`${firstWord} ...`)} is treated as a single program name; specify each argument as a separate item in the array`;
  const operator = args.find((argument) => shellSyntaxPattern.test(argument));
  if (operator === undefined || args.includes("-c")) return undefined;
  return `${quoteValue(operator)} is shell syntax, but no shell is used; to run a shell, use ["sh", "-c", "COMMAND"]`;
}

/** Decodes a `[min, max]` pair of durations. */
export function durationRangeDecoder(decoder: Decoder<Millis>): Decoder<readonly [Millis, Millis]> {
  const { decode } = refineDecoder(listDecoder(decoder, 2, 2), ([low = 0, high = 0], location) =>
    low <= high
      ? ([low, high] as const)
      : location.reject("the first duration must not be longer than the second"),
  );
  return { expects: 'two durations, such as ["1s", "30s"]', decode };
}

export const selectorDecoder = refineDecoder(
  withWarning(singleLineDecoder('a selector such as "role=web"'), findSelectorMistake),
  (value, location) => {
    const parsed = catchOperatorError(() => parseSelector(value));
    return parsed instanceof Error ? location.reject(parsed.message) : parsed;
  },
);

/** Decodes a host name whose first label may be `*`, and converts it to lower case. */
export const hostPatternDecoder = refineDecoder(
  singleLineDecoder('a host name such as "*.apps.example.com"'),
  (value, location) => {
    const pattern = toLowerCaseHost(value);
    if (isHostPattern(pattern)) return pattern;
    return location.reject(
      `${formatValueForError(value)} is not a valid host name (expected a name such as "www.example.com" or "*.apps.example.com", without a scheme, port or path; "*" must be the whole first label)`,
    );
  },
);

export const serverOptionsDecoder = withValidation(
  singleLineDecoder('server options such as "check inter 1s"', { empty: true }),
  (value) => !value.includes("#"),
  'must not contain "#", which starts a comment',
);

/** Decodes an `http://` URL, such as that of an endpoint on the proxy. */
export const httpUrlDecoder = withValidation(
  { ...singleLineDecoder("a URL"), expects: 'a URL such as "http://127.0.0.1:8081/generation"' },
  (value) => URL.canParse(value) && new URL(value).protocol === "http:",
  "is not a valid http:// URL",
);

export const urlPathDecoder = withValidation(
  { ...singleLineDecoder("a path"), expects: 'a URL path such as "/health"' },
  (value) => /^\/[!-~]*$/.test(value),
  'is not a valid URL path (for example "/health")',
);

export const ipv4CidrDecoder = withValidation(
  singleLineDecoder("an IPv4 address in CIDR notation, such as 192.0.2.10/24"),
  (value) => /^[\d.]+\/0?[1-9]\d?$/.test(value) && tryParseIpRange(value) !== undefined,
  'is not an IPv4 address in CIDR notation (for example "192.0.2.10/24")',
);
