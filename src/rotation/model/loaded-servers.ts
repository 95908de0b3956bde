// nginx and generic proxies cannot list their servers, so their drivers record the servers of each
// file that they load. Every change needs a reload.
import { formatHostPort } from "../../base/cluster/address.ts";
import { isObject } from "../../base/json/json-object.ts";
import { lenientArray, type Schema, unknown } from "../../base/json/json-schema.ts";
import type { Millis } from "../../base/units.ts";
import { type DesiredState, receivesTraffic } from "./desired-state.ts";
import type { LiveServer, ProxyPlan } from "./live-state.ts";
import { validateIp, validateNodeName, validatePort } from "./validation.ts";

/** Interval at which a removed server's connections are counted. */
const drainPollInterval: Millis = 200;

/**
 * Builds a {@link LiveServer} whose name is its address, because these servers have no names.
 * Returns undefined if any value is invalid.
 */
export function toLiveServer(values: Readonly<Record<string, unknown>>): LiveServer | undefined {
  const { pool } = values;
  const ip = validateIp(String(values.ip)).value;
  const port = validatePort(String(values.port)).value;
  const weight = Number(values.weight);
  if (typeof pool !== "string" || !ip || !port || !Number.isSafeInteger(weight)) return undefined;
  const node = validateNodeName(String(values.node)).value;
  const name = formatHostPort(ip, port);
  return { pool, name, ip, port, weight, node, state: "ready", up: true, inUse: 0 };
}

/** Converts the desired servers that `isIncluded` accepts with {@link toLiveServer}. */
export function toLiveServers(
  desired: DesiredState | undefined,
  isIncluded = receivesTraffic,
): readonly LiveServer[] {
  return (desired?.pools ?? []).flatMap(({ name: pool, servers }) =>
    servers.filter(isIncluded).flatMap((server) => toLiveServer({ pool, ...server }) ?? []),
  );
}

/** Reads the valid servers of a stored list, which may be corrupt or from another version. */
export const storedServers: Schema<readonly LiveServer[]> = lenientArray(
  unknown.transform((item) => (isObject(item) ? toLiveServer(item) : undefined)),
);

/** Returns a plan that reloads for `reason`, if there is one, and waits for the draining servers. */
export function planReload(
  reason: string | undefined,
  servers: readonly LiveServer[],
  otherWaits: readonly string[] = [],
): ProxyPlan {
  const draining = servers.filter(({ state }) => state === "drain");
  const waits = [...draining.map(describeDrain), ...otherWaits];
  const recheckAfter = waits.length === 0 ? undefined : drainPollInterval;
  return { steps: [], reload: reason, waits, recheckAfter };
}

function describeDrain({ pool, name, node, inUse }: LiveServer): string {
  const open = inUse === 1 ? "1 connection is open" : `${inUse} connections are open`;
  return `${pool}/${node ?? name}: ${inUse === 0 ? "requests may be in flight" : open}`;
}
