import { getServerKey } from "../../base/cluster/pool-handlers.ts";
import { groupBy, weakMemoize } from "../../base/collections.ts";
import * as json from "../../base/json/json-schema.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import { maxPools } from "../config/config-keys.ts";
import { getServicePoolName, servicePoolPrefix } from "../config/service-pools.ts";
import {
  adminStateCauses,
  adminStates,
  type DesiredPool,
  type DesiredServer,
  type DesiredService,
  type DesiredState,
  type MemberRejection,
  serviceClaimsPool,
} from "../model/desired-state.ts";
import { isHostName } from "../model/host-names.ts";
import { getAddressKey } from "../model/live-state.ts";
import { computeShortHash } from "../model/text-hash.ts";
import { compareServers } from "./candidates.ts";
import { endpointFields, serializeEndpoint } from "./saved-state.ts";
import { validateServiceName } from "./service-claims.ts";

/** The part of a desired state that determines the config file. */
export type Routing = Pick<DesiredState, "pools" | "services">;

export const changeKinds = ["service", "host", "server", "admission"] as const;

/**
 * The smallest difference between two states that can be left out. A server's line and its admin
 * state are separate changes, so that it can be drained even if its line has to stay as it is. A
 * member's move to another address is one change, which has the key of the new server.
 */
export interface StateChange {
  readonly kind: (typeof changeKinds)[number];
  readonly pool: string;
  /** The name of the service or host, or the server's key. */
  readonly id: string;
}

/** Returns a key that identifies a change. A host keeps its key when it moves to another service. */
export function getChangeKey({ kind, pool, id }: StateChange): string {
  return kind === "host" ? `${kind} ${id}` : `${kind} ${id} ${pool}`;
}

/** Compares two states, and builds the states that lie between them. */
export class StateDiff {
  readonly #from: RoutingIndex;
  readonly #to: RoutingIndex;
  readonly #target: DesiredState;
  readonly #exclusivePools: ReadonlySet<string>;

  constructor(from: Routing, to: DesiredState, exclusivePools: ReadonlySet<string>) {
    this.#from = indexRouting(from);
    this.#to = indexRouting(to);
    this.#target = to;
    this.#exclusivePools = exclusivePools;
  }

  /** Returns the changes by pool, each after those that it depends on. */
  list(): readonly StateChange[] {
    const [from, to] = [this.#from, this.#to];
    const hosts = [...new Set([...to.hosts.keys(), ...from.hosts.keys()])];
    const moved = hosts.filter((host) => from.hosts.get(host) !== to.hosts.get(host));
    const hostsByPool = groupBy(moved, (host) => to.hosts.get(host) ?? from.hosts.get(host));
    return [...new Set([...to.pools.keys(), ...from.services.keys()])].flatMap((pool) => {
      const [before, after] = [from.services.get(pool), to.services.get(pool)];
      const servers = this.#listServerChanges(pool);
      const removals = servers.filter((change) => this.isRemoval(change));
      const others = servers.filter((change) => !this.isRemoval(change));
      const changes: StateChange[] = [
        ...(hostsByPool.get(pool) ?? []).map((id) => ({ kind: "host", pool, id }) as const),
        // A pool should never be empty, and an exclusive pool must never have two primaries.
        ...(this.#exclusivePools.has(pool) ? [...removals, ...others] : [...others, ...removals]),
      ];
      if (after && !before) changes.unshift({ kind: "service", pool, id: after.name });
      if (before && !after) changes.push({ kind: "service", pool, id: before.name });
      return changes;
    });
  }

  /** Returns true if the change concerns a server that is to leave the rotation. */
  isRemoval(change: StateChange): boolean {
    const [before, after] = this.findServers(change);
    return isReady(before) && !isReady(after);
  }

  /** Returns the server that a change concerns, as it is before and after. */
  findServers({ pool, id }: StateChange): readonly (DesiredServer | undefined)[] {
    return [this.#from, this.#to].map(({ pools }) => pools.get(pool)?.get(id));
  }

  /**
   * Divides two or more changes, as returned by {@link list}, into two groups that can be applied
   * one after the other. Removals are urgent, so they come first unless they would empty their pool.
   * Otherwise, the changes of a pool stay together for as long as possible.
   */
  split(changes: readonly StateChange[]): readonly (readonly StateChange[])[] {
    const pools = [...new Set(changes.map(({ pool }) => pool))];
    const staying = pools.filter((pool) =>
      this.#listReady(pool).some((key) => isReady(this.#from.pools.get(pool)?.get(key))),
    );
    const firstPools = pools.slice(0, Math.floor(pools.length / 2));
    const urgent = changes.filter((each) => this.isRemoval(each) && staying.includes(each.pool));
    const first = new Set(
      [urgent, changes.filter(({ pool }) => firstPools.includes(pool))].find(
        ({ length }) => length > 0 && length < changes.length,
      ) ?? changes.slice(0, Math.floor(changes.length / 2)),
    );
    return [[...first], changes.filter((change) => !first.has(change))];
  }

  /** Returns a hash of the values on which it depends whether the proxy accepts a change. */
  hashValues(change: StateChange): string {
    const { kind, pool, id } = change;
    if (kind === "service") return String(this.#to.services.has(pool));
    if (kind === "host") return this.#to.hosts.get(id) ?? "";
    const [, after] = this.findServers(change);
    // A removal is usually rejected because it would empty the pool.
    const remaining = this.isRemoval(change) ? this.#listReady(pool) : [];
    return computeShortHash([formatLineValues(after), after?.admission, ...remaining].join());
  }

  /** Returns the target state without `changes` and without the changes that depend on them. */
  omit(changes: readonly StateChange[]): DesiredState {
    const [from, to, target] = [this.#from, this.#to, this.#target];
    const keys = new Set(changes.map(getChangeKey));
    const hosts = new Map<string, string | undefined>(to.hosts);
    const services = new Map<string, DesiredService | undefined>(to.services);
    for (const { kind, pool, id } of changes) {
      if (kind === "host") hosts.set(id, from.hosts.get(id));
      if (kind === "service") services.set(pool, from.services.get(pool));
    }
    const routed = [...services.values()]
      .filter((service) => service !== undefined)
      .sort((a, b) => compareStrings(a.name, b.name))
      .map((service) => ({
        ...service,
        hosts: [...hosts.keys()].filter((host) => hosts.get(host) === service.pool).sort(),
      }));
    const configured = [...to.pools.keys()].filter((name) => !to.services.has(name));
    const pools = [...configured, ...routed.map(({ pool }) => pool)].map((name) => ({
      ...target.pools.find((pool) => pool.name === name),
      name,
      servers: this.#omitServerChanges(name, keys),
    }));
    return { ...target, pools, ...(target.services && { services: routed }) };
  }

  /** Returns a rejection for each member that is affected if `change` is left out. */
  describe(change: StateChange, error: string): readonly MemberRejection[] {
    const { kind, pool, id } = change;
    const kept = `cannot be removed from the config: ${error}`;
    const omitted = `is left out of the config: ${error}`;
    if (kind === "server" || kind === "admission") {
      const [before, after] = this.findServers(change);
      const subject = kind === "server" && before ? "the change to the server" : "the server";
      const isKept = after === undefined || (kind === "admission" && this.isRemoval(change));
      const reason = isKept ? `the server ${kept}` : `${subject} ${omitted}`;
      return [{ pool, node: (after ?? before)?.node ?? "", reason }];
    }
    if (!(kind === "host" ? this.#to.hosts.has(id) : this.#to.services.has(pool)))
      return [{ pool, node: "", reason: `${kind} ${id} ${kept}` }];
    const members = [...(this.#to.pools.get(pool)?.values() ?? [])];
    const tagged = members.filter(
      ({ tags }) => kind === "host" && tags.get("host")?.toLowerCase() === id,
    );
    const reason = `${kind} ${id} ${omitted}`;
    if (members.length === 0) return [{ pool, node: "", reason }];
    const affected = tagged.length > 0 ? tagged : members;
    return affected.map(({ node }) => ({ pool: serviceClaimsPool, node, reason }));
  }

  #listServerChanges(pool: string): readonly StateChange[] {
    return this.#listServerKeys(pool).flatMap((id) => {
      const line = { kind: "server", pool, id } as const;
      const [before, after] = this.findServers(line);
      const changes: StateChange[] = [];
      const move = this.#findMove(pool, id);
      if (!move && formatLineValues(before) !== formatLineValues(after)) changes.push(line);
      if (before && before.admission !== (move?.fallback ?? after ?? toDeparted(before)).admission)
        changes.push({ kind: "admission", pool, id });
      return changes;
    });
  }

  /**
   * If the member of the server `id` has moved, returns the change that adds its new line, and the
   * server that stays if that change is left out. A drain or a failure applies to it too.
   */
  #findMove(
    pool: string,
    id: string,
  ): { change: StateChange; fallback: DesiredServer } | undefined {
    const [before, after] = this.findServers({ kind: "server", pool, id });
    const wanted = this.#to.pools.get(pool);
    // An exclusive pool lists its primary's previous address as a rival.
    if (!before || !wanted || (after && after.cause !== "rival")) return undefined;
    if (before.admission === "out") return undefined;
    const moved = groupByNode(wanted)
      .get(before.node)
      ?.find((server) => !this.#from.pools.get(pool)?.has(getServerKey(server)));
    if (moved === undefined) return undefined;
    const { admission, cause } = moved.cause === "pending" ? before : moved;
    const change = { kind: "server", pool, id: getServerKey(moved) } as const;
    return { change, fallback: { ...before, admission, cause } };
  }

  #omitServerChanges(pool: string, keys: ReadonlySet<string>): DesiredPool["servers"] {
    const byAddress = new Map<string, DesiredServer>();
    let hasFormerPrimary = false;
    for (const id of this.#listServerKeys(pool)) {
      const isOmitted = (kind: StateChange["kind"]) => keys.has(getChangeKey({ kind, pool, id }));
      const [before, target] = this.findServers({ kind: "server", pool, id });
      const move = this.#findMove(pool, id);
      const after = move && keys.has(getChangeKey(move.change)) ? move.fallback : target;
      const line = isOmitted("server") ? before : after;
      // The wanted servers come first, and replace a departed server that had their address.
      if (line === undefined || byAddress.has(getAddressKey(line))) continue;
      const state = (isOmitted("admission") ? before : undefined) ?? after ?? toDeparted(line);
      const { admission, cause } = state;
      byAddress.set(getAddressKey(line), { ...line, admission, cause });
      hasFormerPrimary ||= this.#exclusivePools.has(pool) && isReady(state) && !isReady(after);
    }
    const wanted = hasFormerPrimary ? this.#listReady(pool) : [];
    return [...byAddress.values()]
      .filter((server) => !wanted.includes(getServerKey(server)))
      .sort(compareServers);
  }

  #listServerKeys(pool: string): readonly string[] {
    const keys = [this.#to, this.#from].flatMap(({ pools }) => [
      ...(pools.get(pool)?.keys() ?? []),
    ]);
    return [...new Set(keys)];
  }

  /** Returns the keys of the servers that the target state has in rotation. */
  #listReady(pool: string): readonly string[] {
    return [...(this.#to.pools.get(pool)?.values() ?? [])].filter(isReady).map(getServerKey);
  }
}

interface RoutingIndex {
  /** The servers by pool and by server key. */
  readonly pools: ReadonlyMap<string, ReadonlyMap<string, DesiredServer>>;
  /** The services by pool. */
  readonly services: ReadonlyMap<string, DesiredService>;
  /** The pool of each host. */
  readonly hosts: ReadonlyMap<string, string>;
}

const indexRouting = weakMemoize(
  ({ pools, services = [] }: Routing): RoutingIndex => ({
    pools: new Map(
      pools.map(({ name, servers }) => [
        name,
        new Map(servers.map((server) => [getServerKey(server), server])),
      ]),
    ),
    services: new Map(services.map((service) => [service.pool, service])),
    hosts: new Map(services.flatMap(({ hosts, pool }) => hosts.map((host) => [host, pool]))),
  }),
);

const groupByNode = weakMemoize((servers: ReadonlyMap<string, DesiredServer>) =>
  groupBy([...servers.values()], ({ node }) => node),
);

function isReady(server: DesiredServer | undefined): boolean {
  return server?.admission === "ready";
}

/** Returns the state of a server that is no longer wanted, but whose line has to stay. */
function toDeparted(server: DesiredServer): DesiredServer {
  return isReady(server) ? { ...server, admission: "drain", cause: "left" } : server;
}

function formatLineValues(server: DesiredServer | undefined): string | undefined {
  return server && [server.weight, ...[...server.tags].sort()].join(" ");
}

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
