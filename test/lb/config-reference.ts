import { formatDuration } from "../../src/base/duration.js";
import { isObject } from "../../src/base/json-object.js";
import {
  balancerKeys,
  dampingKeys,
  exclusiveKeys,
  governorKeys,
  guardKeys,
  poolKeys,
  probeKeys,
  proxyKeys,
  topLevelKeys,
  virtualIpKeys,
} from "../../src/lb/config/config-keys.js";
import { type ConfigKey, type ConfigSchema, keyName } from "../../src/lb/config/decode.js";

/** Renders the reference of all config keys as Markdown, with one table per object. */
export function renderConfigReference(): string {
  return [
    table("The whole", "", topLevelKeys, ["`balancers`", "required", "The proxies, one or more."]),
    table(
      "`virtual_ip`",
      "An address that one of several balancers has, elected by gossip.",
      virtualIpKeys,
    ),
    table("`balancers[]`", "One proxy with one configuration file.", balancerKeys, [
      "`kind`",
      "guessed",
      "`haproxy`, `nginx` or `command`; guessed from the content of `config`, or else its name, and `command` if there is `reload`.",
    ]),
    table("`balancers[]` of the kind `haproxy`", "", proxyKeys.haproxy),
    table("`balancers[]` of the kind `nginx`", "", proxyKeys.nginx),
    table(
      "`balancers[]` of the kind `command`",
      "Any other program: its file is checked and loaded by commands.",
      proxyKeys.command,
    ),
    table("`pools[]`", "Servers that share a block of the file.", poolKeys),
    table("`pools[].probe`", "", probeKeys),
    table("`pools[].exclusive`", "", exclusiveKeys),
    table("`governor`", "When changes are acted on.", governorKeys),
    table("`guard`", "What is never taken out.", guardKeys),
    table("`damping`", "How members that flap are held out.", dampingKeys),
  ].join("\n");
}

function table<T>(
  title: string,
  description: string,
  schema: ConfigSchema<T>,
  ...first: readonly string[][]
): string {
  const rows = Object.entries<ConfigKey<unknown>>(schema).map(([field, key]) => {
    const expects = key.decoder.expects === "an object" ? "" : `; ${key.decoder.expects}`;
    return [
      `\`${keyName(field, key)}\``,
      formatDefault(key),
      `${key.description}${formatValidValues(expects)}`,
    ];
  });
  const all = [["key", "default", "meaning"], ["---", "---", "---"], ...first, ...rows];
  const lines = all.map(
    (row) => `| ${row.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`,
  );
  const intro = description === "" ? "" : `${description}\n\n`;
  return `### ${title}\n\n${intro}${lines.join("\n")}\n`;
}

/** Formats the description of the valid values in parentheses. */
function formatValidValues(expects: string): string {
  const text = expects.replace(/^; /, "");
  return text === "" ? "" : ` (${text})`;
}

/** Formats a key's default as it would be written in the config file. */
function formatDefault({ fallback, decoder, whenOmitted }: ConfigKey<unknown>): string {
  if (fallback === undefined) return "required";
  if (whenOmitted !== undefined) return whenOmitted;
  const value = fallback() ?? false;
  if (isObject(value)) return "see below";
  const replacer = (_key: string, item: unknown): unknown =>
    typeof item === "number" && decoder.expects.includes("duration") ? formatDuration(item) : item;
  return `\`${JSON.stringify(value, replacer)}\``;
}
