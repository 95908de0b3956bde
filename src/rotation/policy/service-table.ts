import { isObject } from "../../base/json/json-object.ts";
import * as json from "../../base/json/json-schema.ts";
import { pluralize } from "../../base/text/format-text.ts";
import type { Instant, Millis } from "../../base/units.ts";
import { maxPools } from "../config/config-keys.ts";
import { getServicePoolName } from "../config/service-pools.ts";
import { type DesiredPool, listServingPools } from "../model/desired-state.ts";
import { parseSavedList, savedDuration } from "./saved-state.ts";
import { type KnownService, type ResolvedServices, validateServiceName } from "./service-claims.ts";

interface ServiceEntry extends Required<KnownService> {
  hosts: readonly string[];
  /** Whether the service has an alive member. */
  readonly isAnnounced: boolean;
  /** Whether the service has ever had a server in rotation. */
  readonly hasServed: boolean;
  /** Time since which the service has had no alive member and no server in rotation. */
  readonly emptySince: Instant | undefined;
  /** For each host that no alive member claims, the time at which its last claim ended. */
  readonly unclaimedSince: Map<string, Instant>;
}

const savedService = json.object({
  name: json.string.transform((name) => validateServiceName(name).value),
  hosts: json.strings.orElse([]),
  hasServed: json.boolean.orElse(true),
  emptyFor: savedDuration.orUndefined,
  unclaimedFor: json.unknown.transform((ages) => (isObject(ages) ? Object.entries(ages) : [])),
});

/**
 * Remembers a balancer's services and their hosts between decisions and across restarts.
 *
 * An empty service is kept for `guard.window`, so that its requests get a 503 response during a
 * redeployment instead of reaching another backend. A host whose claimants have failed or left is kept
 * for the same period, and so is a restored host that no member has claimed since the restart.
 */
export class ServiceTable {
  readonly #window: Millis;
  /** At most `max_services` entries after the first update. */
  #entries: readonly ServiceEntry[];

  /** Restores the state that {@link serialize} returned at `savedAt`, skipping invalid entries. */
  constructor(window: Millis, savedAt: Instant, saved: unknown) {
    this.#window = window;
    this.#entries = parseSavedList(saved, savedService, maxPools).map(
      ({ emptyFor, unclaimedFor, ...service }) => ({
        ...service,
        confirmedHosts: [],
        isAnnounced: emptyFor === undefined,
        emptySince: emptyFor === undefined ? undefined : savedAt - emptyFor,
        unclaimedSince: new Map(
          unclaimedFor.map(([host, age]) => [host, savedAt - (savedDuration.parse(age) ?? 0)]),
        ),
      }),
    );
  }

  /** Adds the services of the config file that the saved state lacks. */
  restore(services: readonly { readonly name: string; readonly hosts: readonly string[] }[]): void {
    const taken = new Set(this.#entries.flatMap(({ hosts }) => hosts));
    const saved = services
      .filter(({ name }) => !this.#entries.some((entry) => entry.name === name))
      .map(({ name, hosts }) => ({
        name,
        hosts: hosts.filter((host) => !taken.has(host)),
        unclaimedFor: {},
      }));
    this.#entries = [...this.#entries, ...new ServiceTable(this.#window, 0, saved).#entries];
  }

  get known(): readonly KnownService[] {
    return this.#entries;
  }

  /** The times at which the empty services and the unclaimed hosts expire. */
  get deadlines(): readonly Instant[] {
    return this.#entries
      .flatMap(({ emptySince, unclaimedSince }) => [emptySince, ...unclaimedSince.values()])
      .flatMap((since) => (since === undefined ? [] : since + this.#window));
  }

  /**
   * Forgets the services and hosts that `resolved` still finds unused after the whole window. A
   * service that has never served has no clients to protect, so it does not occupy a place for that
   * long. Returns true if anything was forgotten.
   */
  expire(now: Instant, { announced, unclaimedHosts }: ResolvedServices): boolean {
    const hasExpired = (since = now): boolean => now >= since + this.#window;
    const before = this.#entries;
    this.#entries = before.flatMap((entry) => {
      const { name, hasServed, emptySince, unclaimedSince } = entry;
      if (!announced.has(name)) return hasServed && !hasExpired(emptySince) ? entry : [];
      const hosts = entry.hosts.filter(
        (host) => !unclaimedHosts.has(host) || !hasExpired(unclaimedSince.get(host)),
      );
      return hosts.length === entry.hosts.length ? entry : { ...entry, hosts };
    });
    return before.some((entry, index) => entry !== this.#entries[index]);
  }

  /**
   * Forgets the service of `pool` before its window ends, or only its unclaimed hosts if it has alive
   * members. Returns a description of the change, if there is one.
   */
  release(pool: string): string | undefined {
    const entry = this.#entries.find(({ name }) => getServicePoolName(name) === pool);
    if (entry?.isAnnounced === false) {
      this.#entries = this.#entries.filter((other) => other !== entry);
      return "retiring the service and releasing its hosts";
    }
    if (entry === undefined || entry.unclaimedSince.size === 0) return undefined;
    const released = [...entry.unclaimedSince.keys()];
    entry.hosts = entry.hosts.filter((host) => !released.includes(host));
    entry.unclaimedSince.clear();
    return `releasing ${pluralize(released.length, "unclaimed host")} (${released.join(", ")})`;
  }

  /** Records the result of a decision. */
  update(now: Instant, resolved: ResolvedServices, pools: readonly DesiredPool[]): void {
    const before = new Map(this.#entries.map((entry) => [entry.name, entry]));
    // A safeguard can keep the servers of failed members in rotation, and they need the route.
    const serving = listServingPools(pools);
    this.#entries = resolved.services.map(({ name, pool, hosts }) => {
      const previous = before.get(name);
      const isAnnounced = resolved.announced.has(name);
      const unclaimed = hosts.filter((host) => resolved.unclaimedHosts.has(host));
      return {
        name,
        hosts,
        confirmedHosts: hosts.filter(
          (host) =>
            (isAnnounced && !unclaimed.includes(host)) || previous?.confirmedHosts.includes(host),
        ),
        isAnnounced,
        hasServed: previous?.hasServed === true || serving.has(pool),
        emptySince: isAnnounced || serving.has(pool) ? undefined : (previous?.emptySince ?? now),
        unclaimedSince: new Map(
          unclaimed.map((host) => [host, previous?.unclaimedSince.get(host) ?? now]),
        ),
      };
    });
  }

  /** Returns the table as JSON, with times relative to `now`. */
  serialize(now: Instant): unknown {
    return this.#entries.map(({ name, hosts, hasServed, emptySince, unclaimedSince }) => ({
      name,
      hosts,
      hasServed,
      ...(emptySince !== undefined && { emptyFor: now - emptySince }),
      unclaimedFor: Object.fromEntries(
        Array.from(unclaimedSince, ([host, since]) => [host, now - since]),
      ),
    }));
  }
}
