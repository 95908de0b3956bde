import { isStringArray } from "../../base/json-object.js";
import type { Instant, Millis } from "../../base/units.js";
import { maxPools } from "../config/config-keys.js";
import { getServicePoolName } from "../config/service-pools.js";
import type { DesiredPool } from "../model.js";
import { parseSavedDuration, parseSavedObjectList } from "./saved-state.js";
import { type KnownService, type ResolvedServices, validateServiceName } from "./service-claims.js";

interface ServiceEntry extends KnownService {
  /** Time since which the service has had no alive member and no server in rotation. */
  readonly emptySince: Instant | undefined;
}

/**
 * Remembers a balancer's services and their hosts between decisions and across restarts.
 *
 * An empty service is kept for `guard.window`, so that its requests get a 503 response during a
 * redeployment instead of reaching another backend.
 */
export class ServiceTable {
  readonly #window: Millis;
  /** At most `max_services` entries after the first update. */
  #entries: readonly ServiceEntry[];

  /** Restores the state that {@link serialize} returned at `savedAt`, skipping invalid entries. */
  constructor(window: Millis, savedAt: Instant, saved: unknown) {
    this.#window = window;
    this.#entries = parseSavedObjectList(saved, maxPools).flatMap(({ name, hosts, emptyFor }) => {
      if (typeof name !== "string" || validateServiceName(name).error !== undefined) return [];
      const age = parseSavedDuration(emptyFor);
      const emptySince = age === undefined ? undefined : savedAt - age;
      return { name, hosts: isStringArray(hosts) ? hosts : [], emptySince };
    });
  }

  get known(): readonly KnownService[] {
    return this.#entries;
  }

  /** The times at which the empty services expire. */
  get deadlines(): readonly Instant[] {
    return this.#entries.flatMap(({ emptySince }) =>
      emptySince === undefined ? [] : emptySince + this.#window,
    );
  }

  /** Forgets the services that have been empty for the whole window, unless they are `announced`. */
  expire(now: Instant, announced: ReadonlySet<string>): boolean {
    return this.#remove(
      ({ name, emptySince = now }) => !announced.has(name) && now >= emptySince + this.#window,
    );
  }

  /** Forgets the service of `pool` before its window ends. Returns false unless it is empty. */
  retire(pool: string): boolean {
    return this.#remove(
      ({ name, emptySince }) => emptySince !== undefined && getServicePoolName(name) === pool,
    );
  }

  /** Records the result of a decision. */
  update(now: Instant, resolved: ResolvedServices, pools: readonly DesiredPool[]): void {
    const emptyTimes = new Map(this.#entries.map(({ name, emptySince }) => [name, emptySince]));
    // A safeguard can keep the servers of failed members in rotation, and they need the route.
    const serving = pools.filter(({ servers }) =>
      servers.some(({ admission }) => admission === "ready"),
    );
    const servingNames = new Set(serving.map(({ name }) => name));
    this.#entries = resolved.services.map(({ name, pool, hosts }) => {
      const isEmpty = !resolved.announced.has(name) && !servingNames.has(pool);
      return { name, hosts, emptySince: isEmpty ? (emptyTimes.get(name) ?? now) : undefined };
    });
  }

  /** Returns the table as JSON, with times relative to `now`. */
  serialize(now: Instant): unknown {
    return this.#entries.map(({ name, hosts, emptySince }) => ({
      name,
      hosts,
      ...(emptySince !== undefined && { emptyFor: now - emptySince }),
    }));
  }

  /** Returns true if any entry was removed. */
  #remove(shouldRemove: (entry: ServiceEntry) => boolean): boolean {
    const count = this.#entries.length;
    this.#entries = this.#entries.filter((entry) => !shouldRemove(entry));
    return this.#entries.length < count;
  }
}
