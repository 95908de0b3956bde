import { isObject, isStringArray } from "../../base/json/json-object.js";
import { maxPools } from "../config/config-keys.js";
import { getServicePoolName, servicePoolPrefix } from "../config/service-pools.js";
import { isHostName } from "../model/host-names.js";
import {
  adminStateCauses,
  adminStates,
  type DesiredServer,
  type DesiredService,
  type DesiredState,
} from "../model/state.js";
import { parseSavedEndpoint, parseSavedObjectList, serializeEndpoint } from "./saved-state.js";
import { validateServiceName } from "./service-claims.js";
import type { Routing } from "./state-changes.js";

// Stores and recovers the servers and services that the proxy last accepted.

export function serializeRouting({ pools, services = [] }: Routing): unknown {
  return {
    pools: pools.map(({ name, servers }) => ({
      name,
      servers: servers.map(({ admission, cause, ...endpoint }) => ({
        ...serializeEndpoint(endpoint),
        admission,
        cause,
      })),
    })),
    services: services.map(({ name, hosts }) => ({ name, hosts })),
  };
}

/** Restores the result of {@link serializeRouting}, skipping invalid entries. */
export function parseRouting(saved: unknown, hasServices: boolean): Routing | undefined {
  if (!isObject(saved)) return undefined;
  const pools = parseSavedObjectList(saved.pools, 2 * maxPools).map(({ name, servers }) => ({
    name: String(name),
    servers: Array.isArray(servers) ? servers.filter(isObject).flatMap(parseServer) : [],
  }));
  const services = parseSavedObjectList(hasServices && saved.services, maxPools).flatMap(
    ({ name, hosts }) => createService(String(name), isStringArray(hosts) ? hosts : []),
  );
  return { pools, services };
}

/**
 * Estimates what the proxy has accepted if there is no record of it: everything that the config file
 * mentions. An error on this side is safe, because nothing that is accepted is ever left out.
 */
export function inferRouting({ pools, services }: DesiredState, text: string): Routing {
  const words = new Set(splitWords(text));
  const isMentioned = ({ node, ip, port }: DesiredServer): boolean =>
    words.has(node) || splitWords(`${ip} ${port}`).every((word) => words.has(word));
  const mentioned = pools.map(({ name, servers }) => ({
    name,
    servers: servers.filter(isMentioned),
  }));
  if (services === undefined) return { pools: mentioned };
  const routed = services.filter(({ pool }) =>
    mentioned.some(({ name, servers }) => name === pool && servers.length > 0),
  );
  const retired = [...words]
    .filter(
      (word) => word.startsWith(servicePoolPrefix) && !pools.some(({ name }) => name === word),
    )
    .flatMap((pool) => createService(pool.slice(servicePoolPrefix.length), []));
  return { pools: mentioned, services: [...routed, ...retired] };
}

function parseServer(item: Readonly<Record<string, unknown>>): readonly DesiredServer[] {
  const endpoint = parseSavedEndpoint(item);
  const admission = adminStates.find((state) => state === item.admission);
  const cause = adminStateCauses.find((known) => known === item.cause);
  return endpoint && admission && cause ? [{ ...endpoint, admission, cause }] : [];
}

function createService(name: string, hosts: readonly string[]): readonly DesiredService[] {
  if (validateServiceName(name).error !== undefined) return [];
  return [{ name, pool: getServicePoolName(name), hosts: hosts.filter(isHostName) }];
}

function splitWords(text: string): readonly string[] {
  return text.match(/[\w.-]+/g) ?? [];
}
