import { isDrainingOrInMaintenance } from "../../../base/cluster/member.ts";
import { groupBy, indexBy } from "../../../base/collections.ts";
import { type BalancerConfig, hasServicePort } from "../../config/config.ts";
import { getPoolMatcher } from "../../config/service-pools.ts";
import { getBalancerTraits } from "../../model/balancer-traits.ts";
import {
  type DesiredPool,
  getServerDegradation,
  serviceClaimsPool,
} from "../../model/desired-state.ts";
import { findEmptiedService } from "../../model/emptied-service.ts";
import { getAddressKey, type LiveServer } from "../../model/live-state.ts";
import { sanitizeLine } from "../../model/validation.ts";
import { compareBySeverity, type MemberVerdict, trafficStates } from "../../model/verdict.ts";
import { explainService } from "../../report/service-cause.ts";
import type {
  DrainResponse,
  PoolStatus,
  ServerStatus,
  ServiceHealth,
} from "../../report/status.ts";
import type { DrainDeadlines } from "../drain-deadlines.ts";
import { type JudgedServer, PoolJudge, type Selection, type VerdictInputs } from "./pool-judge.ts";
import type { ServerChangeTimes } from "./server-change-times.ts";
import type { JudgedService } from "./service-tracker.ts";

interface Verdicts {
  readonly pools: readonly PoolStatus[];
  /** The members that are missing from a pool although they have not asked to be drained. */
  readonly unserved: readonly MemberVerdict[];
}

/** Maximum number of emptied pools in a response, which must fit in one packet. */
const maxEmptiedPools = 3;

/**
 * The verdicts for one set of inputs, which are computed on demand. The table is replaced as a whole
 * when any input changes, so it cannot report a stale verdict.
 */
export class VerdictTable {
  readonly #config: BalancerConfig;
  readonly #inputs: VerdictInputs;
  readonly #judges: readonly PoolJudge[];
  readonly #nodesByRole = new Map<PoolJudge, ReadonlyMap<string, readonly string[]>>();
  #verdicts: Verdicts | undefined;
  /** The addresses in the file, which can be megabytes long and rarely changes. */
  #endpoints: ReadonlySet<string> | undefined;

  constructor(config: BalancerConfig, inputs: VerdictInputs, previous?: VerdictTable) {
    this.#config = config;
    this.#inputs = inputs;
    this.#judges = createPoolJudges(config, inputs);
    if (previous && previous.#inputs.text === inputs.text) this.#endpoints = previous.#endpoints;
  }

  hasInputs(inputs: VerdictInputs): boolean {
    const keys = Object.keys(inputs) as (keyof VerdictInputs)[];
    return keys.every((key) => inputs[key] === this.#inputs[key]);
  }

  /** Judges all members. `changeTimes` must have recorded the state that the inputs describe. */
  judgeAll(changeTimes: ServerChangeTimes): Verdicts {
    this.#verdicts ??= this.#computeVerdicts(changeTimes);
    return this.#verdicts;
  }

  /**
   * Combines the verdicts for `node` in all pools into a response to `lb-drained`. Fields that do not
   * apply are omitted.
   */
  judgeDrain(node: string, deadlines: DrainDeadlines): Omit<DrainResponse, "balancer" | "node"> {
    const own = this.#judges
      .filter((judge) => judge.has(node))
      .map((judge) => judge.judgeMember(node))
      .sort(
        (a, b) =>
          Number(b.isMissing) - Number(a.isMissing) || compareBySeverity(a.judgement, b.judgement),
      );
    const absent = this.#inputs.proxy === undefined ? "unknown" : "out";
    const state = trafficStates.find((name) => own.some((item) => item.state === name)) ?? absent;
    const { verdict = absent, reason = null } = own[0]?.judgement ?? {};
    const removedFrom = own.filter(({ isRemoved }) => isRemoved).map(({ pool }) => pool);
    const isDraining = removedFrom.length > 0 && (state === "serving" || state === "draining");
    const isAssumed = state === "out" && own.length > 0 && this.#inputs.isProxyUnseen;
    const closed = deadlines.countClosed(node);
    const warning = deadlines.getWarning(node, state);
    const emptied = this.#inputs.effective.pools
      .filter(({ name, staticServers }) => removedFrom.includes(name) && !staticServers?.length)
      .flatMap((pool) => this.#describeEmptied(node, pool) ?? []);
    return {
      state,
      inUse: own.reduce((sum, { inUse }) => sum + inUse, 0),
      ...(isDraining && { hasDeadline: deadlines.hasDeadline(node) }),
      ...(closed > 0 && { closed }),
      ...(emptied.length > 0 && { emptied: emptied.slice(0, maxEmptiedPools) }),
      ...(own[0]?.isMissing && { missing: true }),
      // These come last, because scripts may match the earlier fields as one string.
      verdict,
      ...(reason !== null && { reason }),
      ...(warning !== undefined && { warning }),
      ...(isAssumed && { assumed: true }),
    };
  }

  /** Combines the state of a service with its cause. Only the members of a service in trouble are judged. */
  explainService(service: JudgedService, obstacle: string | undefined): ServiceHealth {
    const judge = this.#judges.find(({ name }) => name === service.pool);
    const listMembers = () => {
      if (judge === undefined) return [];
      const nodes = this.#nodesByRole.get(judge) ?? groupBy(judge.listNodes(), service.getRole);
      this.#nodesByRole.set(judge, nodes);
      return (nodes.get(service.role) ?? []).map((node) => {
        const { judgement, servers } = judge.judgeMember(node);
        const isWanted = servers.some(({ facts }) => facts.desired?.admission === "ready");
        return { node, ...judgement, isWanted };
      });
    };
    const emptyReason = judge?.pool.desired?.emptyReason;
    return explainService(service, { obstacle, emptyReason, listMembers });
  }

  /** Names what has no usable server without `node`: the pool, a service of the handler pool, or nothing. */
  #describeEmptied(node: string, { name, servers }: DesiredPool): string | undefined {
    const judge = this.#judges.find((it) => it.name === name);
    const isUsable = (other: string): boolean =>
      other !== node && judge?.judgeMember(other).isUsable === true;
    if (!judge?.listNodes().some(isUsable)) return name;
    const pool = this.#config.pools.find(({ hasServices }) => hasServices);
    return pool && findEmptiedService(node, pool.select, servers, isUsable);
  }

  #computeVerdicts(changeTimes: ServerChangeTimes): Verdicts {
    const { desired: state, text = "" } = this.#inputs;
    const hostsByPool = new Map(state.services?.map(({ pool, hosts }) => [pool, hosts]));
    this.#endpoints ??= extractEndpoints(text);
    const endpoints = this.#endpoints;
    const pools: PoolStatus[] = [];
    const unserved: MemberVerdict[] = [];
    for (const judge of this.#judges) {
      const { name } = judge;
      const { desired, selection, slots } = judge.pool;
      const wanted: ServerStatus[] = [];
      const unwanted: ServerStatus[] = [];
      for (const node of judge.listNodes()) {
        const { isMissing, judgement, servers } = judge.judgeMember(node);
        const tags = selection.get(node)?.member.tags;
        if (isMissing && !(tags && isDrainingOrInMaintenance(tags)))
          unserved.push({ pool: name, node, ...judgement });
        for (const server of servers) {
          const status = this.#toServerStatus(server, changeTimes.get(server.identity), endpoints);
          if (status !== undefined) (status.desired ? wanted : unwanted).push(status);
        }
      }
      if (desired === undefined && slots.length === 0) continue;
      const hosts = hostsByPool.get(name);
      pools.push({
        name,
        ...(hosts && { hosts }),
        servers: [...wanted, ...unwanted],
        free: slots.filter(({ node, isStatic }) => node === undefined && !isStatic).length,
        ...(desired?.emptyReason && { emptyReason: desired.emptyReason }),
      });
    }
    return { pools, unserved };
  }

  /** Returns undefined for a server that is neither desired nor reported by the proxy. */
  #toServerStatus(
    { facts: { desired }, identity, judgement, slot }: JudgedServer,
    since: string | undefined,
    endpoints: ReadonlySet<string>,
  ): ServerStatus | undefined {
    const weight = desired?.weight ?? slot?.nominalWeight ?? slot?.weight;
    if (weight === undefined || since === undefined) return undefined;
    // A handler pool is its balancer's only pool.
    const [settings] = this.#config.pools;
    const { node, ip, port } = identity;
    const isPortUnknown = settings && desired && !hasServicePort(settings, desired.tags);
    const degradation = desired && getServerDegradation(desired);
    return {
      node,
      ip,
      port,
      ...(isPortUnknown && { isPortUnknown }),
      ...(degradation && (degradation === "failing" ? { isFailing: true } : { isDegraded: true })),
      weight,
      desired: desired ? { admission: desired.admission, cause: desired.cause } : null,
      // The file of a handler pool is unknown, so what the scripts have applied stands for it.
      inFile: getBalancerTraits(this.#config.proxy.kind).knowsProxy
        ? endpoints.has(getAddressKey(identity))
        : slot?.state === "ready" && !slot.wasNeverAdded,
      served: slot ? toLiveStatus(slot, this.#config) : null,
      since,
      verdict: judgement.verdict,
      reason: judgement.reason,
    };
  }
}

/** Returns a judge for each pool that any of the inputs mentions, starting with the desired pools. */
function createPoolJudges(config: BalancerConfig, inputs: VerdictInputs): readonly PoolJudge[] {
  const desired = indexBy(inputs.desired.pools, ({ name }) => name);
  const slots = groupByPool(inputs.reported);
  const live = groupByPool(inputs.proxy?.servers);
  const upcoming = groupByPool(inputs.proxy?.listUpcoming());
  const selections = selectMembers(config, inputs);
  const names = [desired, slots, live, upcoming, selections].flatMap((it) => [...it.keys()]);
  return Array.from(new Set(names), (name) => {
    const pool = {
      desired: desired.get(name),
      selection: selections.get(name) ?? new Map(),
      slots: slots.get(name) ?? [],
      live: live.get(name) ?? [],
      upcoming: upcoming.get(name) ?? [],
      notAddedReason: getBalancerTraits(config.proxy.kind).wording.notAdded,
    };
    return new PoolJudge(name, pool, inputs);
  });
}

/**
 * Returns the alive members of each pool. The desired state is not enough, because it omits a member
 * until its first probe has a result, and the pool of a service that has only just been announced.
 */
function selectMembers(
  config: BalancerConfig,
  { effective, view }: VerdictInputs,
): ReadonlyMap<string, Selection> {
  const match = getPoolMatcher(config);
  const reasons = new Map(
    effective.refused.map((item) => [`${item.pool} ${item.node}`, item.reason]),
  );
  const selections = new Map<string, Selection>();
  const announced = new Set(effective.services?.map(({ pool }) => pool));
  for (const member of view?.members ?? []) {
    if (member.status !== "alive") continue;
    const findRejection = (pool: string) =>
      reasons.size === 0 ? undefined : reasons.get(`${pool} ${sanitizeLine(member.name, 64)}`);
    const add = (pool: string, rejection = findRejection(pool)): void => {
      const selection: Selection = selections.get(pool) ?? new Map();
      selections.set(pool, selection.set(member.name, { member, rejection }));
    };
    for (const { name, settings } of match(member.tags)) {
      if (member.name === view?.self && !settings.includeSelf) continue;
      if (settings === config.services?.pool) {
        const rejection = findRejection(serviceClaimsPool) ?? findRejection(name);
        add(announced.has(name) ? name : serviceClaimsPool, rejection);
      } else add(name);
    }
  }
  return selections;
}

function groupByPool<Server extends { readonly pool: string }>(servers: readonly Server[] = []) {
  return groupBy(servers, ({ pool }) => pool);
}

function toLiveStatus(server: LiveServer, { proxy }: BalancerConfig): ServerStatus["served"] {
  const { name, state, weight, nominalWeight, up, inUse, hasUncountedConnections } = server;
  // Only HAProxy reports its requests. The other drivers count the connections of removed servers.
  const isCounted = !hasUncountedConnections && (proxy.kind === "haproxy" || state === "maint");
  const status = { name, state, weight: nominalWeight ?? weight, up, inUse };
  return isCounted || inUse > 0 ? status : { ...status, isInUseUnknown: true };
}

/** Returns every IP address with a port in `text`, formatted as `ip port`. */
function extractEndpoints(text: string): ReadonlySet<string> {
  const matches = text.matchAll(
    /(?:\[([\da-fA-F:.%]+)\]|((?:\d{1,3}\.){3}\d{1,3}|[\da-fA-F:]*::?[\da-fA-F.]+)):(\d{1,5})\b/g,
  );
  return new Set(Array.from(matches, ([, ipv6, ipv4, port]) => `${ipv6 ?? ipv4} ${port}`));
}
