import { isDeepStrictEqual } from "node:util";
import { connectOnlyTransport, type HealthCheckTransport } from "../health-check.js";
import { listHandWrittenOptions } from "./block-entries.js";
import { getPoolServerDefaults, parseCheckTransport } from "./config-servers.js";
import { findEffectiveDirective, type PoolLocation } from "./parsed-config.js";

/**
 * Returns the transport that HAProxy uses for a pool whose members have the given `options`. Health
 * checks only connect unless HAProxy speaks HTTP/1 to every member in the same way.
 */
export function detectPoolTransport(location: PoolLocation, options: string): HealthCheckTransport {
  const defaults = getPoolServerDefaults(location);
  const transport = parseCheckTransport(`${defaults} ${options}`);
  const isUniform = listHandWrittenOptions(location).every((own) =>
    isDeepStrictEqual(parseCheckTransport(`${defaults} ${own}`), transport),
  );
  if (!isUniform) return connectOnlyTransport;
  const setting = (keyword: string) => findEffectiveDirective(location.section, keyword)?.words[1];
  const isHttp = setting("mode") === "http" && setting("use-fcgi-app") === undefined;
  return isHttp ? transport : { ...transport, protocol: "tcp" };
}
