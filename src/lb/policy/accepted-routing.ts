import * as json from "../../base/json/json-schema.js";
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
import { endpointFields, serializeEndpoint } from "./saved-state.js";
import { validateServiceName } from "./service-claims.js";
import type { Routing } from "./state-changes.js";

// Stores and recovers the servers and services that the proxy last accepted.

const savedServer: json.Schema<DesiredServer> = json.object({
  ...endpointFields,
  admission: json.oneOf(...adminStates),
  cause: json.oneOf(...adminStateCauses),
});
const savedPool = json.object({ name: json.string, servers: json.lenientArray(savedServer) });
const savedService = json
  .object({ name: json.string, hosts: json.strings.orElse([]) })
  .transform(({ name, hosts }) => createService(name, hosts));
const savedRouting = json.object({
  pools: json.lenientArray(savedPool, 2 * maxPools).orElse([]),
  services: json.lenientArray(savedService, maxPools).orElse([]),
});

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
  const routing = savedRouting.parse(saved);
  return routing && !hasServices ? { ...routing, services: [] } : routing;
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
    .flatMap((pool) => createService(pool.slice(servicePoolPrefix.length), []) ?? []);
  return { pools: mentioned, services: [...routed, ...retired] };
}

function createService(name: string, hosts: readonly string[]): DesiredService | undefined {
  if (validateServiceName(name).error !== undefined) return undefined;
  return { name, pool: getServicePoolName(name), hosts: hosts.filter(isHostName) };
}

function splitWords(text: string): readonly string[] {
  return text.match(/[\w.-]+/g) ?? [];
}
