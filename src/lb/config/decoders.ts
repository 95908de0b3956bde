import { resolve } from "node:path";
import { formatDuration, parseDuration } from "../../base/duration.js";
import { catchOperatorError, tryOrUndefined } from "../../base/errors.js";
import { type Millis, maxTimerDelay } from "../../base/units.js";
import { parseNetwork } from "../ipv4-network.js";
import { parseSelector } from "../selector.js";
import { type Decoder, describeValue, invalid, list, mapDecoder } from "./decode.js";

/** Extends a decoder to accept `false`, which disables the feature. */
export function orFalse<T>(decoder: Decoder<T>): Decoder<T | undefined> {
  return {
    expects: `${decoder.expects}, or false`,
    decode: (value, location) => (value === false ? undefined : decoder.decode(value, location)),
  };
}

/** Extends a decoder to accept `true` (enabled with all defaults) and `false` (disabled). */
export function orBoolean<T>(decoder: Decoder<T>): Decoder<T | undefined> {
  return orFalse({
    expects: `true, ${decoder.expects}`,
    decode: (value, location) => decoder.decode(value === true ? {} : value, location),
  });
}

/** Decodes an integer from `min` to `max`. `label` names the value in errors, such as "a port". */
export function integer(label: string, min: number, max: number): Decoder<number> {
  return numberInRange(label, min, max, Number.isInteger);
}

/** Decodes a number from `min` to `max` that satisfies `isAllowed`. */
export function numberInRange(
  label: string,
  min: number,
  max: number,
  isAllowed = Number.isFinite,
): Decoder<number> {
  const expects = `${label}, ${min} to ${max}`;
  const isValid = (value: number): boolean => isAllowed(value) && value >= min && value <= max;
  return {
    expects,
    decode: (value, location) => {
      if (typeof value === "number" && isValid(value)) return value;
      const isQuoted = typeof value === "string" && value !== "" && isValid(Number(value));
      const hint = isQuoted ? "; write it without quotes" : "";
      return location.reject(`${describeValue(value)} is no ${stripArticle(expects)}${hint}`);
    },
  };
}

function stripArticle(expects: string): string {
  return expects.replace(/^an? /, "");
}

export const booleanValue: Decoder<boolean> = {
  expects: "true or false",
  decode: (value, location) =>
    typeof value === "boolean"
      ? value
      : location.reject(`${describeValue(value)} is neither true nor false`),
};

/** Decodes one of a fixed set of strings. */
export function oneOf<T extends string>(...choices: readonly T[]): Decoder<T> {
  const quoted = choices.map((choice) => `"${choice}"`);
  const expects = `${quoted.slice(0, -1).join(", ")} or ${quoted.at(-1)}`;
  return {
    expects,
    decode: (value, location) => {
      const match = choices.find((choice) => choice === value);
      return match ?? location.reject(`${describeValue(value)} is none of ${quoted.join(", ")}`);
    },
  };
}

/** Decodes a duration in Go syntax, such as "1.5s". */
export function duration(min: Millis, max: Millis = maxTimerDelay): Decoder<Millis> {
  const upTo = max === maxTimerDelay ? "or more" : `to ${formatDuration(max)}`;
  const range = `${formatDuration(min)} ${upTo}`;
  return {
    expects: `a duration, ${range}`,
    decode: (value, location) => {
      if (typeof value === "number") {
        return location.reject(
          `${describeValue(value)} has no unit; "${describeValue(value)}s" are seconds`,
        );
      }
      const millis =
        typeof value === "string" ? tryOrUndefined(() => parseDuration(value)) : undefined;
      if (millis === undefined)
        return location.reject(`${describeValue(value)} is no duration, "1.5s" is one`);
      return millis >= min && millis <= max
        ? millis
        : location.reject(`${describeValue(value)} is out of range, ${range}`);
    },
  };
}

/** Maximum length of a string value, which is enough for any path. */
const maxStringLength = 4_096;

/**
 * Decodes a single-line string. Control characters are rejected, because a terminal or a proxy
 * config would interpret them.
 */
export function singleLine(expects: string, { empty = false } = {}): Decoder<string> {
  return {
    expects,
    decode: (value, location) => {
      if (typeof value !== "string")
        return location.reject(`${describeValue(value)} is no string; ${expects} would be right`);
      if (value === "" && !empty) return location.reject(`is empty; ${expects} would be right`);
      if (value.length > maxStringLength)
        return location.reject(`has ${value.length} characters, more than ${maxStringLength}`);
      return /[\p{Cc}\p{Zl}\p{Zp}]/u.test(value)
        ? location.reject(`${describeValue(value)} has control characters or line ends in it`)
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
  return mapDecoder(decoder, (value, location) =>
    isValid(value) ? value : location.reject(`${describeValue(value)} ${message}`),
  );
}

/** Decodes an identifier that is safe in proxy configs, file names and tags. */
export function identifier(label: string): Decoder<string> {
  const expects = `${label} of letters, digits and . _ -, at most 64`;
  return withValidation(singleLine(expects), isIdentifier, `is no ${stripArticle(expects)}`);
}

/**
 * Returns true for a valid identifier. It must start with a letter, digit or `_`, so that it is
 * neither a hidden file nor a command-line option.
 */
export function isIdentifier(text: string): boolean {
  return /^\w[\w.-]{0,63}$/.test(text);
}

/** Decodes a path. Relative paths are resolved against the directory of the config file. */
export function filePath(expects: string): Decoder<string> {
  return mapDecoder(singleLine(expects), (name, { baseDir }) => resolve(baseDir, name));
}

/** Decodes the path of an executable, or a bare name to look up in PATH. */
export function executable(expects: string): Decoder<string> {
  return mapDecoder(singleLine(expects), (name, { baseDir }) =>
    name.includes("/") ? resolve(baseDir, name) : name,
  );
}

/** Decodes a command as an array of the program and its arguments. */
export const argv: Decoder<readonly string[]> = {
  expects: 'a program and its arguments: ["nginx", "-t"]',
  decode: (value, location) => {
    if (typeof value === "string") {
      return location.reject(
        `${describeValue(value)} is no list; there is no shell, write ["program", "argument"]`,
      );
    }
    const args = list(singleLine("an argument", { empty: true }), 1, 100).decode(value, location);
    if (args === invalid) return invalid;
    const first = executable("a program").decode(args[0], location.item(0));
    return first === invalid ? invalid : [first, ...args.slice(1)];
  },
};

/** Decodes a `[min, max]` pair of durations. */
export function durationRange(decoder: Decoder<Millis>): Decoder<readonly [Millis, Millis]> {
  const { decode } = mapDecoder(list(decoder, 2, 2), ([low = 0, high = 0], location) =>
    low <= high ? ([low, high] as const) : location.reject("the first is longer than the second"),
  );
  return { expects: 'two durations: ["1s", "30s"]', decode };
}

export const selector = mapDecoder(
  singleLine('a selector such as "role=web"'),
  (value, location) => {
    const parsed = catchOperatorError(() => parseSelector(value));
    return parsed instanceof Error ? location.reject(parsed.message) : parsed;
  },
);

export const serverOptions = withValidation(
  singleLine("what follows the address on each server line", { empty: true }),
  (value) => !value.includes("#"),
  "has a # in it, which begins a comment",
);

/** Decodes an `http://` URL that the proxy itself serves. */
export const httpUrl = withValidation(
  { ...singleLine("a URL"), expects: 'a URL such as "http://127.0.0.1:8081/generation"' },
  (value) => URL.canParse(value) && new URL(value).protocol === "http:",
  "is no URL that begins with http://",
);

export const urlPath = withValidation(
  { ...singleLine("a path"), expects: 'the path of a URL, such as "/health"' },
  (value) => /^\/[!-~]*$/.test(value),
  'is no path of a URL, "/health" is one',
);

export const ipv4Prefix = withValidation(
  singleLine("an IPv4 address with its prefix, such as 192.0.2.10/24"),
  (value) => parseNetwork(value) !== undefined,
  'is no IPv4 address with its prefix, "192.0.2.10/24" is one',
);
