import { resolve } from "node:path";
import { formatDuration, parseDuration } from "../../base/duration.js";
import { catchOperatorError, tryOrUndefined } from "../../base/errors.js";
import { type Millis, maxTimerDelay } from "../../base/units.js";
import { parseNetwork } from "../ipv4-network.js";
import { parseSelector } from "../selector.js";
import { brief, list, refined, type ValueKind, wrong } from "./decode.js";

/** Extends a decoder to accept `false`, which disables the feature. */
export function orOff<T>(kind: ValueKind<T>): ValueKind<T | undefined> {
  return {
    expects: `${kind.expects}, or false`,
    read: (value, place) => (value === false ? undefined : kind.read(value, place)),
  };
}

/** Extends a decoder to accept `true` (enabled with all defaults) and `false` (disabled). */
export function orOn<T>(kind: ValueKind<T>): ValueKind<T | undefined> {
  return orOff({
    expects: `true, ${kind.expects}`,
    read: (value, place) => kind.read(value === true ? {} : value, place),
  });
}

/** Decodes an integer from `min` to `max`. `label` names the value in errors, such as "a port". */
export function integer(what: string, min: number, max: number): ValueKind<number> {
  return real(what, min, max, Number.isInteger);
}

/** Decodes a number from `min` to `max` that satisfies `isAllowed`. */
export function real(
  what: string,
  min: number,
  max: number,
  isOne = Number.isFinite,
): ValueKind<number> {
  const expects = `${what}, ${min} to ${max}`;
  const isRight = (value: number): boolean => isOne(value) && value >= min && value <= max;
  return {
    expects,
    read: (value, place) => {
      if (typeof value === "number" && isRight(value)) return value;
      const isQuoted = typeof value === "string" && value !== "" && isRight(Number(value));
      const hint = isQuoted ? "; write it without quotes" : "";
      return place.refuse(`${brief(value)} is no ${bare(expects)}${hint}`);
    },
  };
}

function bare(expects: string): string {
  return expects.replace(/^an? /, "");
}

export const toggle: ValueKind<boolean> = {
  expects: "true or false",
  read: (value, place) =>
    typeof value === "boolean" ? value : place.refuse(`${brief(value)} is neither true nor false`),
};

/** Decodes one of a fixed set of strings. */
export function oneOf<T extends string>(...words: readonly T[]): ValueKind<T> {
  const quoted = words.map((word) => `"${word}"`);
  const expects = `${quoted.slice(0, -1).join(", ")} or ${quoted.at(-1)}`;
  return {
    expects,
    read: (value, place) => {
      const word = words.find((one) => one === value);
      return word ?? place.refuse(`${brief(value)} is none of ${quoted.join(", ")}`);
    },
  };
}

/** Decodes a duration in Go syntax, such as "1.5s". */
export function duration(min: Millis, max: Millis = maxTimerDelay): ValueKind<Millis> {
  const upTo = max === maxTimerDelay ? "or more" : `to ${formatDuration(max)}`;
  const range = `${formatDuration(min)} ${upTo}`;
  return {
    expects: `a duration, ${range}`,
    read: (value, place) => {
      if (typeof value === "number") {
        return place.refuse(`${brief(value)} has no unit; "${brief(value)}s" are seconds`);
      }
      const millis =
        typeof value === "string" ? tryOrUndefined(() => parseDuration(value)) : undefined;
      if (millis === undefined)
        return place.refuse(`${brief(value)} is no duration, "1.5s" is one`);
      return millis >= min && millis <= max
        ? millis
        : place.refuse(`${brief(value)} is out of range, ${range}`);
    },
  };
}

/** Maximum length of a string value, which is enough for any path. */
const longestText = 4_096;

/**
 * Decodes a single-line string. Control characters are rejected, because a terminal or a proxy
 * config would interpret them.
 */
export function text(expects: string, { empty = false } = {}): ValueKind<string> {
  return {
    expects,
    read: (value, place) => {
      if (typeof value !== "string")
        return place.refuse(`${brief(value)} is no string; ${expects} would be right`);
      if (value === "" && !empty) return place.refuse(`is empty; ${expects} would be right`);
      if (value.length > longestText)
        return place.refuse(`has ${value.length} characters, more than ${longestText}`);
      return /[\p{Cc}\p{Zl}\p{Zp}]/u.test(value)
        ? place.refuse(`${brief(value)} has control characters or line ends in it`)
        : value;
    },
  };
}

/**
 * Restricts a string decoder to the values that satisfy `isValid`. The error is the value followed
 * by `message`.
 */
function checked(kind: ValueKind<string>, isRight: (text: string) => boolean, fault: string) {
  return refined(kind, (value, place) =>
    isRight(value) ? value : place.refuse(`${brief(value)} ${fault}`),
  );
}

/** Decodes an identifier that is safe in proxy configs, file names and tags. */
export function word(what: string): ValueKind<string> {
  const expects = `${what} of letters, digits and . _ -, at most 64`;
  return checked(text(expects), isWord, `is no ${bare(expects)}`);
}

/**
 * Returns true for a valid identifier. It must start with a letter, digit or `_`, so that it is
 * neither a hidden file nor a command-line option.
 */
export function isWord(text: string): boolean {
  return /^\w[\w.-]{0,63}$/.test(text);
}

/** Decodes a path. Relative paths are resolved against the directory of the config file. */
export function path(expects: string): ValueKind<string> {
  return refined(text(expects), (name, { folder }) => resolve(folder, name));
}

/** Decodes the path of an executable, or a bare name to look up in PATH. */
export function program(expects: string): ValueKind<string> {
  return refined(text(expects), (name, { folder }) =>
    name.includes("/") ? resolve(folder, name) : name,
  );
}

/** Decodes a command as an array of the program and its arguments. */
export const argv: ValueKind<readonly string[]> = {
  expects: 'a program and its arguments: ["nginx", "-t"]',
  read: (value, place) => {
    if (typeof value === "string") {
      return place.refuse(
        `${brief(value)} is no list; there is no shell, write ["program", "argument"]`,
      );
    }
    const words = list(text("an argument", { empty: true }), 1, 100).read(value, place);
    if (words === wrong) return wrong;
    const first = program("a program").read(words[0], place.item(0));
    return first === wrong ? wrong : [first, ...words.slice(1)];
  },
};

/** Decodes a `[min, max]` pair of durations. */
export function bounds(kind: ValueKind<Millis>): ValueKind<readonly [Millis, Millis]> {
  const { read } = refined(list(kind, 2, 2), ([low = 0, high = 0], place) =>
    low <= high ? ([low, high] as const) : place.refuse("the first is longer than the second"),
  );
  return { expects: 'two durations: ["1s", "30s"]', read };
}

export const selector = refined(text('a selector such as "role=web"'), (value, place) => {
  const parsed = catchOperatorError(() => parseSelector(value));
  return parsed instanceof Error ? place.refuse(parsed.message) : parsed;
});

export const serverOptions = checked(
  text("what follows the address on each server line", { empty: true }),
  (value) => !value.includes("#"),
  "has a # in it, which begins a comment",
);

/** Decodes an `http://` URL that the proxy itself serves. */
export const url = checked(
  { ...text("a URL"), expects: 'a URL such as "http://127.0.0.1:8081/generation"' },
  (value) => URL.canParse(value) && new URL(value).protocol === "http:",
  "is no URL that begins with http://",
);

export const urlPath = checked(
  { ...text("a path"), expects: 'the path of a URL, such as "/health"' },
  (value) => /^\/[!-~]*$/.test(value),
  'is no path of a URL, "/health" is one',
);

export const ipv4Prefix = checked(
  text("an IPv4 address with its prefix, such as 192.0.2.10/24"),
  (value) => parseNetwork(value) !== undefined,
  'is no IPv4 address with its prefix, "192.0.2.10/24" is one',
);
