import { formatDuration } from "../../../src/base/duration.js";
import { isObject } from "../../../src/base/json-object.js";
import {
  balancerKeys,
  exclusivePoolKeys,
  flapDampingKeys,
  healthCheckKeys,
  keysByProxyKind,
  lbTopLevelKeys,
  maxBalancers,
  poolKeys,
  poolSafeguardKeys,
  reloadThrottleKeys,
  virtualIpKeys,
} from "../../../src/lb/config/config-keys.js";
import {
  type ConfigKey,
  type ConfigSchema,
  getJsonKeyName,
} from "../../../src/lb/config/decode.js";
import { capitalise, code, prose, type Sections, table } from "./markdown.js";

export function renderLbJson(): Sections {
  // "balancers" and "kind" select the schema for the other keys, so no schema declares them.
  return {
    "top-level": renderKeys(lbTopLevelKeys, [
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
    haproxy: renderKeys(keysByProxyKind.haproxy),
    nginx: renderKeys(keysByProxyKind.nginx),
    command: renderKeys(keysByProxyKind.command),
    pool: renderKeys(poolKeys),
    probe: renderKeys(healthCheckKeys),
    exclusive: renderKeys(exclusivePoolKeys),
    governor: renderKeys(reloadThrottleKeys),
    guard: renderKeys(poolSafeguardKeys),
    damping: renderKeys(flapDampingKeys),
    "virtual-ip": renderKeys(virtualIpKeys),
  };
}

function renderKeys<T>(schema: ConfigSchema<T>, ...extraRows: readonly string[][]): string {
  const rows = Object.entries<ConfigKey<unknown>>(schema).map(([field, key]) => [
    code(getJsonKeyName(field, key)),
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
