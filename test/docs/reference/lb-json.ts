import { formatDuration } from "../../../src/base/duration.js";
import { isObject } from "../../../src/base/json-object.js";
import {
  balancerKeys,
  dampingKeys,
  exclusiveKeys,
  governorKeys,
  guardKeys,
  maxBalancers,
  poolKeys,
  probeKeys,
  proxyKeys,
  topLevelKeys,
  virtualIpKeys,
} from "../../../src/lb/config/config-keys.js";
import { type ConfigKey, type ConfigSchema, keyName } from "../../../src/lb/config/decode.js";
import { capitalise, code, prose, type Sections, table } from "./markdown.js";

export function renderLbJson(): Sections {
  // "balancers" and "kind" select the schema for the other keys, so no schema declares them.
  return {
    "top-level": renderKeys(topLevelKeys, [
      "`balancers`",
      `A list of 1 to ${maxBalancers} objects`,
      "Required",
      "The [balancers](#balancer-keys), one for each proxy.",
    ]),
    balancer: renderKeys(balancerKeys, [
      "`kind`",
      prose('"haproxy", "nginx" or "command"'),
      "`command` if `reload` is set, otherwise detected from the content or name of `config`",
      "Type of the proxy.",
    ]),
    haproxy: renderKeys(proxyKeys.haproxy),
    nginx: renderKeys(proxyKeys.nginx),
    command: renderKeys(proxyKeys.command),
    pool: renderKeys(poolKeys),
    probe: renderKeys(probeKeys),
    exclusive: renderKeys(exclusiveKeys),
    governor: renderKeys(governorKeys),
    guard: renderKeys(guardKeys),
    damping: renderKeys(dampingKeys),
    "virtual-ip": renderKeys(virtualIpKeys),
  };
}

function renderKeys<T>(schema: ConfigSchema<T>, ...extraRows: readonly string[][]): string {
  const rows = Object.entries<ConfigKey<unknown>>(schema).map(([field, key]) => [
    code(keyName(field, key)),
    prose(
      key.decoder.expects === "true or false"
        ? "`true` or `false`"
        : capitalise(key.decoder.expects),
    ),
    formatDefault(key),
    prose(key.description),
  ]);
  return table(["Key", "Value", "Default", "Description"], [...extraRows, ...rows]);
}

/** Formats a key's default as it would be written in the file. */
function formatDefault({ fallback, decoder, whenOmitted }: ConfigKey<unknown>): string {
  if (fallback === undefined) return "Required";
  if (whenOmitted !== undefined) return capitalise(prose(whenOmitted));
  const value = fallback() ?? false;
  if (isObject(value)) return code("{}");
  const replacer = (_key: string, item: unknown): unknown =>
    typeof item === "number" && decoder.expects.includes("duration") ? formatDuration(item) : item;
  return code(JSON.stringify(value, replacer));
}
