import { isDrainingOrInMaintenance } from "../../base/cluster/member.js";
import { getServerKey } from "../../base/cluster/pool-handlers.js";
import { groupBy, weakMemoize } from "../../base/collections.js";
import { type BalancerConfig, hasServicePort } from "../config/config.js";
import { getServicePoolName } from "../config/service-pools.js";
import {
  type DesiredPool,
  type DesiredServer,
  type DesiredState,
  receivesTraffic,
  serviceClaimsPool,
} from "../model/desired-state.js";
import { findEmptiedService } from "../model/emptied-service.js";
import { getAddressKey, type LiveServer } from "../model/live-state.js";
import type { LbMember, MembershipView } from "../model/membership-view.js";
import { matchesSelector } from "../model/selector.js";
import { sanitizeLine } from "../model/validation.js";
import {
  compareBySeverity,
  getTrafficState,
  isInService,
  type Judgement,
  judgeServer,
  type MemberVerdict,
  type ServerFacts,
  type TrafficState,
  trafficStates,
} from "../model/verdict.js";
import type { DrainResponse, PoolStatus, ServerStatus } from "../report/status.js";
import type { DrainDeadlines } from "./drain-deadlines.js";
import type { ProxySnapshot, ServerIdentity } from "./drain-tracker.js";

/** Everything that the verdicts depend on. Each value is replaced when it changes. */
interface VerdictInputs {
  readonly view: MembershipView | undefined;
  /** The view of the last policy decision, which briefly lags behind {@link view}. */
  readonly decidedView: MembershipView | undefined;
  /** The desired state of all members, including those that are served through a static server. */
  readonly desired: DesiredState;
  /** The same state combined with the static servers. */
  readonly effective: DesiredState;
  readonly text: string | undefined;
  /** The servers that the proxy last reported, which the status shows unchanged. */
  readonly reported: readonly LiveServer[] | undefined;
  /** Undefined if the state of the proxy is unknown. */
  readonly proxy: ProxySnapshot | undefined;
  readonly isApplied: boolean;
  /** Whether the file is being validated or the last reconciliation failed. */
  readonly isFileStuck: boolean;
}

/** A member's verdict in one pool, with the details that a drain needs. */
interface PoolMembership extends MemberVerdict {
  readonly state: TrafficState;
  readonly inUse: number;
  /** Whether the pool selects the member, but the member is not in service there. */
  readonly isMissing: boolean;
  /** Whether the desired state lists the member, and takes it out of rotation. */
  readonly isRemoved: boolean;
  /** Whether the member takes the pool's requests or is about to. */
  readonly isUsable: boolean;
}

export interface Verdicts {
  readonly pools: readonly PoolStatus[];
  readonly memberships: readonly PoolMembership[];
  /** The memberships that are missing although the member has not asked to be drained. */
  readonly unserved: readonly MemberVerdict[];
  readonly inputs: VerdictInputs;
}

/** One address of one member in one pool. */
interface JudgedServer extends ServerIdentity {
  readonly facts: ServerFacts & { readonly desired: DesiredServer | undefined };
  readonly judgement: Judgement;
}

/** The alive members that belong in one pool, and the reasons of those that were refused. */
type Selection = Map<string, { readonly member: LbMember; readonly rejection: string | undefined }>;

/** Each server's state signature and the time at which it last changed. */
type ChangeTimes = Map<string, { readonly signature: string; readonly since: string }>;

/** Maximum number of emptied pools in a response, which must fit in one packet. */
const maxEmptiedPools = 3;

const awaitingProbe: Judgement = { verdict: "pending", reason: "waiting for its first probe" };

/** Collects the facts about each member in each pool, and holds the resulting verdicts. */
export class VerdictTable {
  readonly #config: BalancerConfig;
  #cached: Verdicts | undefined;
  #changeTimes: ChangeTimes = new Map();
  #addresses: ReadonlySet<string> = new Set();

  constructor(config: BalancerConfig) {
    this.#config = config;
  }

  /** Returns the verdicts for `inputs`. `at` is the current wall-clock time. */
  evaluate(at: string, inputs: VerdictInputs): Verdicts {
    const cached = this.#cached;
    const keys = Object.keys(inputs) as (keyof VerdictInputs)[];
    if (cached && keys.every((key) => inputs[key] === cached.inputs[key])) return cached;
    if (inputs.text !== cached?.inputs.text) this.#addresses = extractEndpoints(inputs.text ?? "");
    this.#cached = this.#compute(at, inputs);
    return this.#cached;
  }

  #compute(at: string, inputs: VerdictInputs): Verdicts {
    const { desired, proxy, reported = [] } = inputs;
    const selections = selectMembers(this.#config, inputs);
    const desiredPools = new Map(desired.pools.map((pool) => [pool.name, pool]));
    const hostsByPool = new Map(desired.services?.map(({ pool, hosts }) => [pool, hosts]));
    const slots = groupByPool(reported);
    const live = groupByPool(proxy?.servers);
    const upcoming = groupByPool(proxy?.upcoming);
    const previous = this.#changeTimes;
    this.#changeTimes = new Map();
    const pools: PoolStatus[] = [];
    const memberships: PoolMembership[] = [];
    const unserved: MemberVerdict[] = [];
    const sources = [desiredPools, slots, live, upcoming, selections];
    for (const name of new Set(sources.flatMap((source) => [...source.keys()]))) {
      const pool: DesiredPool = desiredPools.get(name) ?? { name, servers: [] };
      const selection: Selection = selections.get(name) ?? new Map();
      const poolSlots = slots.get(name) ?? [];
      const listed = [...poolSlots, ...(upcoming.get(name) ?? [])];
      const servers = judgePool(pool, live.get(name) ?? [], listed, selection, inputs);
      const byNode = groupBy(servers, ({ node }) => node);
      for (const node of new Set([...byNode.keys(), ...selection.keys()])) {
        const membership = judgeMember(name, node, byNode.get(node) ?? [], selection, inputs);
        memberships.push(membership);
        const { state, inUse, isMissing, isRemoved, isUsable, ...verdict } = membership;
        const tags = selection.get(node)?.member.tags;
        if (isMissing && !(tags && isDrainingOrInMaintenance(tags))) unserved.push(verdict);
      }
      if (!desiredPools.has(name) && !slots.has(name)) continue;
      const hosts = hostsByPool.get(name);
      pools.push({
        name,
        ...(hosts && { hosts }),
        servers: this.#toServerStatuses(at, servers, poolSlots, previous),
        free: poolSlots.filter(({ node, isStatic }) => node === undefined && !isStatic).length,
        ...(pool.emptyReason && { emptyReason: pool.emptyReason }),
      });
    }
    return { pools, memberships, unserved, inputs };
  }

  #toServerStatuses(
    at: string,
    servers: readonly JudgedServer[],
    slots: readonly LiveServer[],
    previous: ChangeTimes,
  ): readonly ServerStatus[] {
    const slotsByKey = new Map(slots.map((slot) => [getServerKey(slot), slot]));
    // A handler pool is its balancer's only pool.
    const [settings] = this.#config.pools;
    return servers.flatMap(({ facts: { desired }, judgement, pool, node, ip, port }) => {
      const key = getServerKey({ node, ip, port });
      const live = slotsByKey.get(key);
      const weight = desired?.weight ?? live?.nominalWeight ?? live?.weight;
      if (weight === undefined) return [];
      const signature = `${desired?.admission} ${desired?.cause} ${desired?.weight} ${live?.name} ${live?.state} ${live?.weight} ${judgement.verdict}`;
      const lastChange = previous.get(`${pool} ${key}`);
      const since = lastChange?.signature === signature ? lastChange.since : at;
      this.#changeTimes.set(`${pool} ${key}`, { signature, since });
      return {
        node,
        ip,
        port,
        ...(settings &&
          desired &&
          !hasServicePort(settings, desired.tags) && { isPortUnknown: true }),
        weight,
        desired: desired ? { admission: desired.admission, cause: desired.cause } : null,
        // The file of a handler pool is unknown, so what the scripts have applied stands for it.
        inFile:
          this.#config.proxy.kind === "handlers"
            ? live?.state === "ready"
            : this.#addresses.has(getAddressKey({ ip, port })),
        served: live ? toLiveStatus(live) : null,
        since,
        verdict: judgement.verdict,
        reason: judgement.reason,
      };
    });
  }
}

/**
 * Combines the verdicts for `node` in all pools into a response to `lb-drained`. Fields that do not
 * apply are omitted.
 */
export function combineVerdicts(
  node: string,
  { inputs, memberships }: Verdicts,
  deadlines: DrainDeadlines,
  config: BalancerConfig,
): Omit<DrainResponse, "balancer" | "node"> {
  const own = memberships
    .filter((membership) => membership.node === node)
    .sort((a, b) => Number(b.isMissing) - Number(a.isMissing) || compareBySeverity(a, b));
  const absent = inputs.proxy === undefined ? "unknown" : "out";
  const state = trafficStates.find((name) => own.some((item) => item.state === name)) ?? absent;
  const { verdict = absent, reason = null, isMissing = false } = own[0] ?? {};
  const removedFrom = own.filter(({ isRemoved }) => isRemoved).map(({ pool }) => pool);
  const isDraining = removedFrom.length > 0 && (state === "serving" || state === "draining");
  const closed = deadlines.countClosed(node);
  const warning = state === "out" ? deadlines.getWarning(node) : undefined;
  const emptied = inputs.effective.pools
    .filter(({ name, staticServers }) => removedFrom.includes(name) && !staticServers?.length)
    .flatMap((pool) => describeEmptied(node, pool, memberships, config) ?? []);
  return {
    state,
    inUse: own.reduce((sum, { inUse }) => sum + inUse, 0),
    ...(isDraining && { hasDeadline: deadlines.hasDeadline(node) }),
    ...(closed > 0 && { closed }),
    ...(emptied.length > 0 && { emptied: emptied.slice(0, maxEmptiedPools) }),
    ...(isMissing && { missing: true }),
    // These come last, because scripts may match the earlier fields as one string.
    verdict,
    ...(reason !== null && { reason }),
    ...(warning !== undefined && { warning }),
  };
}

/** Names what has no usable server without `node`: the pool, a service of the handler pool, or nothing. */
function describeEmptied(
  node: string,
  { name, servers }: DesiredPool,
  memberships: readonly PoolMembership[],
  config: BalancerConfig,
): string | undefined {
  const usable = memberships.filter(
    (other) => other.pool === name && other.node !== node && other.isUsable,
  );
  if (usable.length === 0) return name;
  const handlerPool = config.pools.find(({ isHandlerPool }) => isHandlerPool);
  if (handlerPool === undefined) return undefined;
  const usableNodes = new Set(usable.map((other) => other.node));
  return findEmptiedService(node, handlerPool.select, servers, (other) => usableNodes.has(other));
}

/**
 * Returns the alive members of each pool. The desired state is not enough, because it omits a member
 * until its first probe has a result, and the pool of a service that has only just been announced.
 */
function selectMembers(
  config: BalancerConfig,
  { effective, view }: VerdictInputs,
): ReadonlyMap<string, Selection> {
  const { pools, services } = config;
  const reasons = new Map(
    effective.refused.map((item) => [`${item.pool} ${item.node}`, item.reason]),
  );
  const selections = new Map<string, Selection>();
  const announced = new Set(effective.services?.map(({ pool }) => pool));
  for (const member of view?.members ?? []) {
    if (member.status !== "alive") continue;
    const isSelected = ({ includeSelf, select }: Omit<(typeof pools)[number], "name">): boolean =>
      (includeSelf || member.name !== view?.self) && matchesSelector(select, member.tags);
    const findRejection = (pool: string) =>
      reasons.size === 0 ? undefined : reasons.get(`${pool} ${sanitizeLine(member.name, 64)}`);
    const add = (pool: string, rejection = findRejection(pool)): void => {
      const selection: Selection = selections.get(pool) ?? new Map();
      selections.set(pool, selection.set(member.name, { member, rejection }));
    };
    for (const { name } of pools.filter(isSelected)) add(name);
    if (services === undefined || !isSelected(services.pool)) continue;
    const pool = getServicePoolName(member.tags.get(services.nameTag) ?? "");
    const rejection = findRejection(serviceClaimsPool) ?? findRejection(pool);
    add(announced.has(pool) ? pool : serviceClaimsPool, rejection);
  }
  return selections;
}

/** Judges the desired servers of a pool, followed by the others in `live` and `listed`. */
function judgePool(
  pool: DesiredPool,
  live: readonly LiveServer[],
  listed: readonly Pick<LiveServer, keyof ServerIdentity>[],
  selection: Selection,
  { effective, isFileStuck, isApplied, proxy }: VerdictInputs,
): readonly JudgedServer[] {
  const wanted = new Map(pool.servers.map((server) => [getServerKey(server), server]));
  const all = [...pool.servers, ...live, ...listed];
  const identities = new Map(all.map((server) => [getServerKey(server), server]));
  const liveByKey = groupBy(live, getServerKey);
  const rendered = effective.pools.find(({ name }) => name === pool.name)?.servers ?? [];
  const adopted = new Set(rendered.filter(({ inheritedLine }) => inheritedLine).map(getServerKey));
  const hasPrimary = pool.servers.some(receivesTraffic);
  const hasHealthyServer = live.some(({ state, up }) => state === "ready" && up);
  return [...identities].flatMap(([key, { node, ip, port }]) => {
    if (node === undefined) return [];
    const identity = { pool: pool.name, node, ip, port };
    const desired = wanted.get(key);
    const { member, rejection } = selection.get(node) ?? {};
    // A static server belongs to the member that has its address.
    const statics = desired && liveByKey.get(getServerKey({ node: undefined, ip, port }));
    // A health check that only a primary passes looks like any other failing check. The operator's own
    // line is trusted to have such a check until the server passes it together with another one.
    const isStandby =
      desired?.cause === "rival"
        ? hasPrimary && member !== undefined && !isDrainingOrInMaintenance(member.tags)
        : desired?.admission === "ready" &&
          adopted.has(key) &&
          hasHealthyServer &&
          proxy?.hasSharedTraffic(identity) === false;
    const facts = {
      desired,
      live: proxy && [...(liveByKey.get(key) ?? []), ...(statics ?? [])],
      rejection,
      isApplied,
      mayBeAdded:
        (desired && receivesTraffic(desired)) || proxy?.mayBeAdded(identity, isFileStuck) === true,
      mayBeRemoved: proxy?.mayBeRemoved(identity, isFileStuck) === true,
      isUnverified: pool.isUnverified === true,
      isStandby,
    };
    return { ...identity, facts, judgement: judgeServer(facts) };
  });
}

/** Combines the verdicts of a member's servers in one pool. It has several if its address changed. */
function judgeMember(
  pool: string,
  node: string,
  servers: readonly JudgedServer[],
  selection: Selection,
  { decidedView, effective, proxy, view }: VerdictInputs,
): PoolMembership {
  const selected = selection.get(node);
  const current =
    servers.find(({ facts }) => facts.desired?.admission === "ready") ??
    servers.find(({ facts }) => facts.desired && !/^(failed|left)$/.test(facts.desired.cause));
  const unlisted = { desired: undefined, live: proxy && [], rejection: selected?.rejection };
  let judgement = current?.judgement ?? judgeServer(unlisted);
  if (current === undefined && judgement.verdict === "out") {
    const [worst = judgement] = servers.map((server) => server.judgement).sort(compareBySeverity);
    judgement = selected === undefined ? worst : awaitingProbe;
  }
  const isUndecided = selected && view !== decidedView && hasChanged(selected.member, decidedView);
  if (isUndecided && isInService(judgement.verdict))
    judgement = { verdict: "pending", reason: "its latest change is not applied yet" };
  const states = [unlisted, ...servers.map(({ facts }) => facts)].map(getTrafficState);
  let state = trafficStates.find((candidate) => states.includes(candidate)) ?? "out";
  // A proxy may not report the addresses behind the host name of a static server.
  if (proxy !== undefined && effective.undrainedNodes?.includes(node)) {
    state = "serving";
    judgement = { verdict: "pending", reason: "a static server still sends it requests" };
  }
  const desired = current?.facts.desired;
  const isExpected =
    (selected !== undefined || desired?.admission === "ready") && desired?.weight !== 0;
  return {
    pool,
    node,
    ...judgement,
    state,
    inUse: servers
      .flatMap(({ facts }) => facts.live ?? [])
      .reduce((sum, { inUse }) => sum + inUse, 0),
    isMissing: isExpected && !isInService(judgement.verdict),
    isRemoved: servers.some(({ facts }) => facts.desired && facts.desired.admission !== "ready"),
    isUsable:
      (state === "serving" || desired?.admission === "ready") &&
      judgement.verdict !== "down" &&
      judgement.verdict !== "standby",
  };
}

const indexMembers = weakMemoize(
  ({ members }: MembershipView) => new Map(members.map((member) => [member.name, member])),
);

function hasChanged({ ip, name, tags }: LbMember, since: MembershipView | undefined): boolean {
  const before = since && indexMembers(since).get(name);
  return before?.ip !== ip || JSON.stringify([...before.tags]) !== JSON.stringify([...tags]);
}

function groupByPool<Server extends { readonly pool: string }>(servers: readonly Server[] = []) {
  return groupBy(servers, ({ pool }) => pool);
}

function toLiveStatus(server: LiveServer): NonNullable<ServerStatus["served"]> {
  const { name, state, weight, nominalWeight, up, inUse } = server;
  return { name, state, weight: nominalWeight ?? weight, up, inUse };
}

/** Returns every IP address with a port in `text`, formatted as `ip port`. */
function extractEndpoints(text: string): ReadonlySet<string> {
  const matches = text.matchAll(
    /(?:\[([\da-fA-F:.%]+)\]|((?:\d{1,3}\.){3}\d{1,3}|[\da-fA-F:]*::?[\da-fA-F.]+)):(\d{1,5})\b/g,
  );
  return new Set(Array.from(matches, ([, ipv6, ipv4, port]) => `${ipv6 ?? ipv4} ${port}`));
}
