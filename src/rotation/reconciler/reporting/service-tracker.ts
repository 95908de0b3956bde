import { hasLeftUndrained } from "../../../base/cluster/departure.ts";
import { getMemoizedServerKey } from "../../../base/cluster/pool-handlers.ts";
import { groupBy } from "../../../base/collections.ts";
import { compareStrings } from "../../../base/text/compare-strings.ts";
import type { BalancerConfig } from "../../config/config.ts";
import { findPoolConfig } from "../../config/service-pools.ts";
import { getBalancerTraits } from "../../model/balancer-traits.ts";
import {
  type DesiredPool,
  getServerDegradation,
  indexPoolServers,
} from "../../model/desired-state.ts";
import { formatServiceLabel, selectReportingTag } from "../../model/emptied-service.ts";
import type { LiveServer } from "../../model/live-state.ts";
import type { LbMember, MembershipView } from "../../model/membership-view.ts";
import { matchesSelector, type TagSelector } from "../../model/selector.ts";
import { classifyServer, isFailedStart, judgeService } from "../../model/service-health.ts";
import { listUndrainedMembers } from "../../model/undrained-members.ts";
import type { ServiceFacts } from "../../report/service-cause.ts";
import { CrashTracker } from "./crash-tracker.ts";
import { NeverReadyTracker } from "./never-ready-tracker.ts";
import { indexMembers, type VerdictInputs } from "./pool-judge.ts";

/** One service and its state. */
export interface JudgedService extends ServiceFacts {
  readonly pool: string;
  /** The value of the tag that identifies the service in the handler pool, or else an empty string. */
  readonly role: string;
  /** The members that left without ever being ready, if they may be why the service is down. */
  readonly failedStarts: readonly string[];
  /** Returns the role of a member of the pool. */
  getRole(node: string): string;
}

export type ServiceInputs = Pick<VerdictInputs, "desired" | "proxy" | "view">;

/**
 * Judges a balancer's services, and remembers which of them have had a server. The log needs this
 * after every change, so it takes only lookups for each server, and no verdicts.
 */
export class ServiceTracker {
  readonly #config: BalancerConfig;
  /**
   * By pool, the roles that have had a server. Bounded by the roles in the member list and in the
   * selector.
   */
  #used: ReadonlyMap<string, ReadonlySet<string>> = new Map();
  /** One for each desired pool. */
  #crashes: ReadonlyMap<string, CrashTracker> = new Map();
  readonly #neverReady = new NeverReadyTracker();
  #latest: (ServiceInputs & { readonly services: readonly JudgedService[] }) | undefined;

  constructor(config: BalancerConfig) {
    this.#config = config;
  }

  /** Must be called with every view on which the balancer acts. */
  observe(view: MembershipView): void {
    this.#neverReady.observe(view);
  }

  /** Returns the members that left without draining, but that may have been one-off jobs. */
  listUnreportedDepartures(inputs: ServiceInputs): readonly string[] {
    const names = (inputs.view?.members ?? [])
      .filter((member) => hasLeftUndrained(member) && this.#neverReady.has(member.name))
      .map(({ name }) => name);
    if (names.length === 0) return [];
    const reported = new Set(this.judge(inputs).flatMap(({ failedStarts }) => failedStarts));
    return names.filter((name) => !reported.has(name)).sort(compareStrings);
  }

  /** Returns the services of all desired pools. */
  judge({ desired, proxy, view }: ServiceInputs): readonly JudgedService[] {
    const latest = this.#latest;
    if (latest?.desired === desired && latest.proxy === proxy && latest.view === view)
      return latest.services;
    const live = groupBy(proxy?.servers ?? [], ({ pool }) => pool);
    this.#crashes = new Map(
      desired.pools.map(({ name }) => [name, this.#crashes.get(name) ?? new CrashTracker()]),
    );
    const used = new Map<string, ReadonlySet<string>>();
    const services = desired.pools.flatMap((pool) => {
      const judged = this.#judgePool(pool, live.get(pool.name) ?? [], { desired, proxy, view });
      const hasHadServer = ({ role, state }: JudgedService): boolean =>
        state === "unknown" ? this.#hasHadServer(pool.name, role) : state !== "unused";
      used.set(pool.name, new Set(judged.filter(hasHadServer).map(({ role }) => role)));
      return judged;
    });
    this.#used = used;
    this.#latest = { desired, proxy, view, services };
    return services;
  }

  #judgePool(
    pool: DesiredPool,
    live: readonly LiveServer[],
    { desired, proxy, view }: ServiceInputs,
  ): readonly JudgedService[] {
    const tag = this.#findReportingTag()?.tag;
    const getRole = (tags: ReadonlyMap<string, string> | undefined): string =>
      (tag && tags?.get(tag)) ?? "";
    const wanted = indexPoolServers(desired, pool.name);
    const inRotation = live.filter(takesRequests).map((server) => {
      const { node } = server;
      if (node === undefined) return { node, role: "", condition: "working" as const };
      const entry = wanted.get(getMemoizedServerKey(server));
      const degradation = entry && getServerDegradation(entry);
      const condition = classifyServer(entry, degradation, pool.isUnverified === true);
      return { node, role: getRole(entry?.tags ?? findTags(view, node)), condition };
    });
    const byRole = groupBy(inRotation, ({ role }) => role);
    const isKnown = proxy !== undefined && !desired.frozen && !this.#config.dryRun;
    const undrained = listUndrainedMembers(findPoolConfig(this.#config, pool.name), view);
    const undrainedByRole = groupBy(undrained, ({ tags }) => getRole(tags));
    const neverReady = undrained.filter(({ name }) => this.#neverReady.has(name));
    const departed = neverReady.length > 0 ? this.#listDepartedServers(pool.name, view) : [];
    // A retired role is no longer among the used ones, but its servers are still in the member list.
    const formerRoles = new Set(departed.map(({ tags }) => getRole(tags)));
    const neverReadyByRole = groupBy(neverReady, ({ tags }) => getRole(tags));
    const namedRoles = this.#listNamedRoles();
    const reported = neverReady.filter(({ name, tags }) => {
      const role = getRole(tags);
      return isFailedStart({
        isServiceEmpty: isKnown && !byRole.has(role),
        hasHadServer: this.#hasHadServer(pool.name, role) || formerRoles.has(role),
        isServiceConfigured: tag === undefined || namedRoles.includes(role),
        hasRejoined: this.#neverReady.hasRejoined(name),
        neverReadyCount: neverReadyByRole.get(role)?.length ?? 0,
      });
    });
    const unreported = new Set(neverReady.map(({ name }) => name));
    for (const { name } of reported) unreported.delete(name);
    const failedStarts = groupBy(reported, ({ tags }) => getRole(tags));
    const crashed = this.#crashes.get(pool.name)?.update(undrainedByRole, byRole, unreported);
    const present = new Set([...byRole.keys(), ...(crashed?.keys() ?? [])]);
    for (const { cause, tags } of pool.servers) if (cause !== "left") present.add(getRole(tags));
    const known = this.#listRoles(pool.name, present, view).sort(compareStrings);
    // After a restart, only the selector can show that a role has lost all of its members. Such a role
    // may also be idle by design, so it changes neither the position nor the label of the others.
    const idle = namedRoles.filter((role) => !known.includes(role));
    const roles = known.length > 0 ? [...known, ...idle] : [""];
    const listWantedRoles = (isIncluded: (server: LiveServer) => boolean): ReadonlySet<string> =>
      new Set(
        live
          .filter(isIncluded)
          .flatMap((server) => wanted.get(getMemoizedServerKey(server)) ?? [])
          .filter(({ admission }) => admission === "ready")
          .map(({ tags }) => getRole(tags)),
      );
    const unconfirmedRoles = listWantedRoles((server) => server.isAwaitingConfirmation === true);
    // The handler pool reports a server as `drain` until its join has succeeded.
    const joiningRoles = listWantedRoles(({ state }) => tag !== undefined && state === "drain");
    return roles.map((role) => {
      const servers = byRole.get(role) ?? [];
      const conditions = servers.map(({ condition }) => condition);
      const hasHadServer = this.#hasHadServer(pool.name, role) || crashed?.has(role) === true;
      const state = judgeService(conditions, hasHadServer);
      // The proxy may have the servers from before the start. After a restart, the handlers may also
      // remove one server before they have added the others again.
      const isAwaitingHandlers =
        (state === "unused" && joiningRoles.has(role)) ||
        (state === "down" && unconfirmedRoles.has(role));
      const hasLabel = known.length > 1 || idle.includes(role);
      return {
        pool: pool.name,
        role,
        label: tag && hasLabel ? formatServiceLabel(tag, role) : undefined,
        state: isKnown && !isAwaitingHandlers ? state : "unknown",
        isAwaitingHandlers,
        inRotation: servers,
        undrained: crashed?.get(role),
        failedStarts: failedStarts.get(role)?.map(({ name }) => name) ?? [],
        getRole: (node) => (roles.length > 1 ? getRole(findTags(view, node)) : role),
      };
    });
  }

  /** Returns the members of a pool that have left, and may have been ready before. */
  #listDepartedServers(pool: string, view: ServiceInputs["view"]): readonly LbMember[] {
    const select = findPoolConfig(this.#config, pool)?.select;
    if (select === undefined || view === undefined) return [];
    return view.members.filter(
      ({ name, status, tags }) =>
        (status === "left" || status === "leaving") &&
        !this.#neverReady.has(name) &&
        matchesSelector(select, tags),
    );
  }

  /** Adds the roles that should have servers to those that are `present`. */
  #listRoles(pool: string, present: ReadonlySet<string>, view: ServiceInputs["view"]): string[] {
    const reporting = this.#findReportingTag();
    let absent = [...(this.#used.get(pool) ?? [])].filter((role) => !present.has(role));
    if (reporting === undefined) return [];
    const { selector, tag } = reporting;
    // A role whose members have all left is retired, unless the selector names it or it is the last.
    if (present.size > 0 && absent.length > 0) {
      const remaining = listRemainingRoles(selector, tag, view);
      const named = this.#listNamedRoles();
      absent = absent.filter((role) => remaining.has(role) || named.includes(role));
    }
    return [...present, ...absent];
  }

  /** Returns the roles that the selector names, sorted. */
  #listNamedRoles(): readonly string[] {
    const { selector, tag } = this.#findReportingTag() ?? {};
    const terms = selector?.terms.filter((term) => term.tag === tag && !term.negated) ?? [];
    return [...new Set(terms.flatMap(({ values }) => [...(values ?? [])]))].sort(compareStrings);
  }

  #hasHadServer(pool: string, role: string): boolean {
    return this.#used.get(pool)?.has(role) === true;
  }

  /** Returns undefined unless the balancer reports each role of its only pool. */
  #findReportingTag(): { selector: TagSelector; tag: string } | undefined {
    const { pools, proxy } = this.#config;
    const selector = getBalancerTraits(proxy.kind).reportsRoles ? pools[0]?.select : undefined;
    return selector && { selector, tag: selectReportingTag(selector) };
  }
}

function takesRequests(server: LiveServer): boolean {
  const { isOnlyInOldWorkers, state, up, wasNeverAdded, weight } = server;
  return state === "ready" && up && weight > 0 && !isOnlyInOldWorkers && !wasNeverAdded;
}

/** Returns the roles of the selected members that have not left. */
function listRemainingRoles(
  selector: TagSelector,
  tag: string,
  view: ServiceInputs["view"],
): ReadonlySet<string> {
  const members = (view?.members ?? []).filter(
    ({ status, tags }) => status !== "left" && matchesSelector(selector, tags),
  );
  return new Set(members.map(({ tags }) => tags.get(tag) ?? ""));
}

function findTags(view: ServiceInputs["view"], node: string) {
  return view && indexMembers(view).get(node)?.tags;
}
