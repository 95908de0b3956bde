import { servicePoolPrefix } from "../config/service-pools.js";
import { listServicesInRotation } from "../file/service-markers.js";
import type { DesiredState } from "../model.js";
import { placeholderLine } from "./pool-lines.js";

/** The variable that names the upstream of the request's host. It is empty for an unknown host. */
export const upstreamVariable = "$gossipd_upstream";

/**
 * The upstream of all services that have no server in rotation. nginx answers 502 for it, so the
 * operator's location compares the variable with this name to answer 503. No service can have the
 * name, because a DNS label cannot contain "_".
 */
export const emptyUpstream = `${servicePoolPrefix}no_servers`;

/**
 * Returns the lines of the `services` block: the upstreams, and the map from hosts to them.
 *
 * The map's keys are regular expressions. Plain keys are stored in a hash table, and nginx rejects
 * the config if one is too long for `map_hash_bucket_size`. That setting cannot be written here,
 * because it is an error after any other `map` or if the operator has set it too.
 */
export function renderServicesBlock(
  desired: DesiredState,
  getServerLines: (pool: string) => readonly string[],
): readonly string[] {
  const serving = listServicesInRotation(desired);
  const upstreams = serving.flatMap(({ pool }) =>
    formatBlock(`upstream ${pool}`, [...getServerLines(pool), "keepalive 32;"]),
  );
  const entries = (desired.services ?? []).flatMap((service) => {
    const upstream = serving.includes(service) ? service.pool : emptyUpstream;
    return service.hosts.map((host) => `~^${host.replaceAll(".", "\\.")}$ ${upstream};`);
  });
  return [
    ...formatBlock(`map $host ${upstreamVariable}`, ['default "";', ...entries]),
    ...formatBlock(`upstream ${emptyUpstream}`, [placeholderLine]),
    ...upstreams,
  ];
}

function formatBlock(header: string, lines: readonly string[]): readonly string[] {
  return [`${header} {`, ...lines.map((line) => `    ${line}`), "}"];
}
