import { findMistake, type MistakeRule, quoteValue } from "../../base/input/input-mistakes.js";
import { findSelectorMistake, findTagNameMistake } from "../../base/input/tag-mistakes.js";
import type { GenericProxyConfig, LbConfig, PoolConfig, ServicesConfig } from "./config.js";

/** A config key, its value as displayed, and a description of the mistake, if any. */
type CheckedKey = readonly [key: string, value: string, mistake: string | undefined];

const serverLineRules: readonly MistakeRule[] = [
  [/%[^napwh]/, "has an unknown placeholder; use %n, %a, %p, %w, %h or %%"],
  [/^(?!.*%[nah])/, "would generate the same line for every server; include %h, or %a and %p"],
];

const shellSyntaxPattern = /^(&&|\|\|?|;|\d?>>?(&\d)?)$|^\$\(.*\)$/;

/**
 * Returns a description of each value in a valid configuration that is probably misread, prefixed
 * with its JSON path. Paths are checked by their decoders, which see them before they are resolved.
 */
export function findLbConfigMistakes({ balancers }: LbConfig): string[] {
  return balancers.flatMap(({ pools, proxy, services }, index) => {
    const path = `balancers[${index}]`;
    return [
      ...(proxy.kind === "command" ? describe(path, checkCommands(proxy)) : []),
      ...pools.flatMap((pool, poolIndex) =>
        describe(`${path}.pools[${poolIndex}]`, checkPool(pool)),
      ),
      ...(services === undefined ? [] : describe(`${path}.services`, checkServices(services))),
    ];
  });
}

function describe(path: string, keys: readonly CheckedKey[]): string[] {
  return keys.flatMap(([key, value, mistake]) =>
    mistake === undefined ? [] : `${path}.${key}: ${quoteValue(value)} ${mistake}`,
  );
}

function checkServices({ nameTag, pool }: ServicesConfig): CheckedKey[] {
  return [checkTagName("name_tag", nameTag), ...checkPool(pool)];
}

function checkPool(pool: Omit<PoolConfig, "name">): CheckedKey[] {
  const { addressTag, exclusive, portTag, requiredTags, select, weightTag } = pool;
  return [
    ["members", select.text, findSelectorMistake(select.text)],
    checkTagName("port_tag", portTag),
    checkTagName("address_tag", addressTag),
    checkTagName("weight_tag", weightTag),
    ...(exclusive ? [checkTagName("exclusive.epoch_tag", exclusive.epochTag)] : []),
    ...requiredTags.map((name, index) => checkTagName(`required_tags[${index}]`, name)),
  ];
}

function checkTagName(key: string, name: string): CheckedKey {
  const isValue = /^[\d.]+$/.test(name);
  return [
    key,
    name,
    isValue ? "looks like a tag value; specify a tag name instead" : findTagNameMistake(name),
  ];
}

function checkCommands({ check, confirm, line, reload }: GenericProxyConfig): CheckedKey[] {
  return [
    ...Object.entries({ check, reload, confirm }).flatMap(([key, command]) =>
      command === undefined ? [] : checkCommand(key, command),
    ),
    ["line", line, findMistake(serverLineRules, line.replaceAll("%%", ""))],
  ];
}

/** Shows only the program and shell operators, because other arguments may be secrets. */
function checkCommand(key: string, [program = "", ...args]: readonly string[]): CheckedKey[] {
  const [firstWord = ""] = program.split(" ");
  if (/ -/.test(program) || /^[^/ ]+ /.test(program)) {
    const mistake =
      "is treated as a single program name; specify each argument as a separate item in the array";
    return [[key, `${firstWord} ...`, mistake]];
  }
  const operator = args.find((argument) => shellSyntaxPattern.test(argument));
  if (operator === undefined || args.includes("-c")) return [];
  return [
    [
      key,
      operator,
      'is shell syntax, but no shell is used; to run a shell, use ["sh", "-c", "COMMAND"]',
    ],
  ];
}
