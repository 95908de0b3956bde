import { groupBy, weakMemoize } from "../../base/collections.ts";
import { OperatorError } from "../../base/errors.ts";
import { isObject } from "../../base/json/json-object.ts";
import { compareStrings } from "../../base/text/compare-strings.ts";
import { pluralize } from "../../base/text/format-text.ts";
import type { Instant, Millis } from "../../base/units.ts";
import type { BalancerConfig, PoolConfig } from "../config/config.ts";
import { createServicePoolConfig, getServiceName } from "../config/service-pools.ts";
import {
  type ActiveSafeguard,
  type DesiredPool,
  type DesiredServer,
  type DesiredService,
  pickLeastRestricted,
} from "../model/desired-state.ts";
import { explainEmptyPool } from "../model/empty-pool.ts";
import { isHostName } from "../model/host-names.ts";
import { type FileRouting, type FileServer, getAddressKey } from "../model/live-state.ts";
import type { MembershipView } from "../model/membership-view.ts";
import { computeShortHash } from "../model/text-hash.ts";
import { sanitizeLine } from "../model/validation.ts";
import { AddressOwnerTracker } from "./address-owner-tracker.ts";
import { AdminOverrides } from "./admin-overrides.ts";
import {
  compareServers,
  groupMembersByPool,
  indexMembersByName,
  PoolCandidates,
} from "./candidates.ts";
import type {
  HealthCheckResults,
  HealthCheckTarget,
  PolicyCommand,
  PolicyDecision,
} from "./decision.ts";
import { ExclusivePoolPolicy } from "./exclusive-pool.ts";
import { restoreEndpoints } from "./file-servers.ts";
import { FlapDamping } from "./flap-damping.ts";
import { requestFirstChecks } from "./initial-check.ts";
import { type PoolContext, type PoolPolicy, recordActiveSafeguard } from "./pool-context.ts";
import { PoolEntryTable } from "./pool-entries.ts";
import { resolveServices } from "./service-claims.ts";
import { ServiceTable } from "./service-table.ts";
import { SharedPoolPolicy } from "./shared-pool.ts";
import { type WarmUpConfig, WarmUpGate } from "./warm-up.ts";

/** Format version of {@link BalancerPolicy.serialize}. State with any other version is ignored. */
const stateVersion = 1;

/**
 * Computes a balancer's desired state from the cluster view and from what it served before.
 *
 * The policy is deterministic in the view, its state and the time. It reads no clock and does no
 * I/O, and repeating a decision with the same view and time gives the same result.
 */
export class BalancerPolicy {
  readonly #config: BalancerConfig;
  readonly #settle: WarmUpConfig;
  readonly #warmUp: WarmUpGate;
  readonly #damping: FlapDamping;
  readonly #overrides = new AdminOverrides();
  readonly #addressOwners = new AddressOwnerTracker();
  readonly #savedState: Readonly<Record<string, unknown>> | undefined;
  readonly #elapsed: Millis;
  /** The configured pools in configuration order, followed by the pools of the services. */
  #pools = new Map<string, PoolPolicy>();
  /** The settings of the services' pools keep their identity, so that their candidates do too. */
  #servicePools: ReadonlyMap<string, PoolConfig> = new Map();
  /** Undefined until the saved state has been restored. */
  #services: ServiceTable | undefined;
  /** Time of the latest decision or command. */
  #now: Instant = 0;
  #start: Instant = 0;
  #wasIsolated = false;
  #reconnectedAt: Instant = Number.NEGATIVE_INFINITY;

  /**
   * `savedState` is the output of {@link serialize} in an earlier process, and `elapsed` is its age
   * (0 if unknown). The age is needed because instants are not comparable between processes.
   */
  constructor(
    config: BalancerConfig,
    settle: WarmUpConfig,
    savedState?: unknown,
    elapsed: Millis = 0,
  ) {
    this.#config = config;
    this.#settle = settle;
    this.#warmUp = new WarmUpGate(settle);
    this.#damping = new FlapDamping(config.damping);
    const isCompatible = isObject(savedState) && savedState.version === stateVersion;
    this.#savedState = isCompatible ? savedState : undefined;
    this.#elapsed = Math.max(0, elapsed);
  }

  /** `readFile` is called once, when the warm-up ends, to complete the saved state. */
  decide(
    now: Instant,
    view: MembershipView,
    healthChecks: HealthCheckResults,
    readFile?: () => FileRouting,
  ): PolicyDecision {
    const serviceTable = this.#initialize(now);
    const written = this.#advanceWarmUp(now, view, readFile);
    if (this.#wasIsolated && !view.health.isolated) this.#reconnectedAt = now;
    this.#wasIsolated = view.health.isolated;
    const membersByName = indexMembersByName(view, this.#addressOwners.update(now, view));
    const membersByPool = groupMembersByPool(this.#config, membersByName);
    const { endedAt } = this.#warmUp;
    const frozen = endedAt === undefined;
    const { services: servicesConfig } = this.#config;
    const resolve = () =>
      servicesConfig && resolveServices(servicesConfig, membersByName, serviceTable.known);
    let resolved = resolve();
    // Whatever has expired is available to other services in the same decision.
    if (resolved && !frozen && serviceTable.expire(now, resolved)) resolved = resolve();
    const services = resolved?.services;
    const policies = new Map<string, PoolPolicy>();
    const pools: DesiredPool[] = [];
    const refused = [...(resolved?.rejections ?? [])];
    const holds: ActiveSafeguard[] = [];
    const checkTargets = new Map<string, HealthCheckTarget>();
    const deadlines = [this.#warmUp.deadline, ...this.#addressOwners.deadlines];
    deadlines.push(...this.#overrides.expire(now));
    const flapped = new Set<string>();
    const { settleLimit } = this.#settle;
    for (const config of this.#listPoolConfigs(services ?? [])) {
      const { name } = config;
      const pool = this.#pools.get(name) ?? this.#createPool(config, now, undefined);
      policies.set(name, pool);
      const canCheck = healthChecks.canCheck?.(name) !== false;
      const poolConfig = canCheck ? config : withoutHealthCheck(config);
      const restored = written.get(name);
      const ctx: PoolContext = {
        isolated: view.health.isolated,
        awareness: view.health.awareness,
        reconnectedAt: this.#reconnectedAt,
        pool: poolConfig,
        guard: this.#config.guard,
        isService: getServiceName(this.#config, name) !== undefined,
        settleLimit,
        now,
        candidates: new PoolCandidates(
          poolConfig,
          membersByName,
          () => [...pool.listAdmitted(), ...(restored ?? [])],
          membersByPool.get(name) ?? [],
        ),
        healthChecks,
        damping: this.#damping,
        overrides: this.#overrides,
        restoreGraceUntil: (endedAt ?? Number.POSITIVE_INFINITY) + settleLimit,
        servers: new Map(),
        holds: [],
        checkTargets,
        deadlines,
        flapped,
      };
      if (restored !== undefined) pool.restore(restoreEndpoints(ctx, restored));
      if (frozen) this.#previewDecision(pool, ctx);
      const isVerified = frozen || pool.decide(ctx);
      const servers = dedupeByAddress(ctx.servers.values());
      const isServing = servers.some(isAliveAndReady);
      const isUnverified = !isVerified && isServing;
      const emptyReason =
        frozen || ctx.isService || isServing ? undefined : explainEmptyPool(config, view);
      pools.push({
        name,
        servers,
        ...(isUnverified && { isUnverified }),
        ...(emptyReason && { emptyReason }),
      });
      refused.push(...ctx.candidates.refused);
      holds.push(...ctx.holds);
    }
    // The view is incomplete during warm-up, so it must not decide who holds a host.
    if (resolved !== undefined && !frozen) {
      this.#pools = policies;
      serviceTable.update(now, resolved, pools);
      deadlines.push(...serviceTable.deadlines);
    }
    for (const node of [...flapped].sort(compareStrings)) this.#damping.recordFlap(now, node);
    const upcoming = deadlines.filter((at) => at !== undefined).filter((at) => at > now);
    const deadline = Math.min(...upcoming);
    const version = computeVersion(pools, services);
    return {
      desired: { pools, ...(services && { services }), version, refused, holds, frozen },
      checkTargets: [...checkTargets.values()],
      deadline: Number.isFinite(deadline) ? deadline : undefined,
      damped: this.#damping.penalizedMembers(now),
    };
  }

  /**
   * Executes an operator command and returns a one-line result. `removals` describes what an
   * `accept` command has removed outside the policy. Throws OperatorError.
   */
  execute(now: Instant, command: PolicyCommand, removals: readonly string[] = []): string {
    this.#initialize(now);
    switch (command.kind) {
      case "accept":
        return this.#releaseHeld(now, command.pool, removals);
      case "forgive":
        return this.#damping.clearPenalty(command.node)
          ? `${sanitizeLine(command.node)}: flap penalty cleared`
          : `${sanitizeLine(command.node)}: no flap penalty to clear`;
      case "override":
        return this.#overrides.apply(now, command);
    }
  }

  /**
   * Returns the state to pass to the next process as JSON, with times relative to the last
   * decision. The age of an empty service is relative to `now` instead, because the last decision
   * can be almost as old as the service's whole window.
   */
  serialize(now = this.#now): unknown {
    if (this.#services === undefined) return this.#savedState;
    const pools = Array.from(this.#pools, ([name, pool]) => [name, pool.serialize(this.#now)]);
    return {
      version: stateVersion,
      pools: Object.fromEntries(pools),
      damping: this.#damping.serialize(this.#now),
      overrides: this.#overrides.serialize(this.#now),
      ...(this.#config.services && { services: this.#services.serialize(now) }),
    };
  }

  /**
   * Restores the saved state on first use, because its relative times need a current instant as
   * their base.
   */
  #initialize(now: Instant): ServiceTable {
    this.#now = now;
    if (this.#services !== undefined) return this.#services;
    this.#start = now;
    this.#damping.restore(now, this.#elapsed, this.#savedState?.damping);
    this.#overrides.restore(now, this.#elapsed, this.#savedState?.overrides);
    const savedAt = now - this.#elapsed;
    const { pools, services } = this.#savedState ?? {};
    this.#services = new ServiceTable(this.#config.guard.window, savedAt, services);
    for (const config of this.#listPoolConfigs(this.#services.known)) {
      const saved = isObject(pools) ? pools[config.name] : undefined;
      this.#pools.set(config.name, this.#createPool(config, savedAt, saved));
    }
    return this.#services;
  }

  /** If the warm-up ends now, restores the file's services and returns its servers by pool. */
  #advanceWarmUp(
    now: Instant,
    view: MembershipView,
    readFile?: () => FileRouting,
  ): ReadonlyMap<string, readonly FileServer[]> {
    const hadEnded = this.#warmUp.endedAt !== undefined;
    this.#warmUp.update(now, view);
    if (hadEnded || this.#warmUp.endedAt === undefined || readFile === undefined) return new Map();
    const { routes, servers } = readFile();
    const byPool = groupBy(servers, ({ pool }) => pool);
    const services = [...byPool.keys()].flatMap((pool) => {
      const name = getServiceName(this.#config, pool);
      const hosts = new Set(routes.flatMap((route) => (route.pool === pool ? route.host : [])));
      return name === undefined ? [] : { name, hosts: [...hosts].filter(isHostName) };
    });
    this.#services?.restore(services);
    return byPool;
  }

  /** Returns the configured pools, followed by the pools of `known`. */
  #listPoolConfigs(known: readonly Pick<DesiredService, "name">[]): readonly PoolConfig[] {
    const { pools, services } = this.#config;
    if (services === undefined) return pools;
    const getConfig = (name: string): PoolConfig =>
      this.#servicePools.get(name) ?? createServicePoolConfig(services, name);
    this.#servicePools = new Map(known.map(({ name }) => [name, getConfig(name)]));
    return [...pools, ...this.#servicePools.values()];
  }

  /**
   * Evaluates a pool during warm-up, only for the status output. It runs on a temporary copy of the
   * pool's policy, so the real state and its timers are unaffected.
   */
  #previewDecision(pool: PoolPolicy, ctx: PoolContext): void {
    const now = this.#start;
    const trial: PoolContext = { ...ctx, now, holds: [], deadlines: [], flapped: new Set() };
    this.#createPool(ctx.pool, now, pool.serialize(now)).decide(trial);
    // The first decision admits the servers without a result, so most should have one by then.
    if (ctx.pool.assumesServersInProxy) requestFirstChecks(ctx);
    ctx.holds.push(...trial.holds.map((trialHold) => ({ ...trialHold, until: undefined })));
    const reason = "waiting for the agent to join the cluster and for membership to stabilise";
    if (!ctx.holds.some(({ kind }) => kind === "warm-up"))
      recordActiveSafeguard(ctx, "warm-up", [], reason);
  }

  #createPool(pool: PoolConfig, savedAt: Instant, savedState: unknown): PoolPolicy {
    if (pool.exclusive !== undefined) return new ExclusivePoolPolicy(pool, savedAt, savedState);
    return new SharedPoolPolicy(new PoolEntryTable(pool, this.#config.guard, savedAt, savedState));
  }

  #releaseHeld(now: Instant, poolName: string | undefined, removals: readonly string[]): string {
    if (poolName !== undefined && !this.#pools.has(poolName)) {
      const known = [...this.#pools.keys()].join(", ") || "none";
      throw new OperatorError(`unknown pool ${sanitizeLine(poolName, 40)} (available: ${known})`);
    }
    const messages = [...this.#pools].flatMap(([name, policy]) => {
      const nodes = poolName === undefined || poolName === name ? policy.releaseHeld(now) : [];
      return nodes.length === 0
        ? []
        : [`${name}: removing ${pluralize(nodes.length, "held server")} (${nodes.join(", ")})`];
    });
    messages.push(...removals);
    const released = poolName && this.#services?.release(poolName);
    if (released) messages.push(`${poolName}: ${released}`);
    return messages.length === 0 ? "no servers are held" : sanitizeLine(messages.join("; "), 500);
  }
}

/**
 * Sorts the servers and keeps the least restricted one per address. Several dead members can share
 * an address, and an action on one would affect them all.
 */
function dedupeByAddress(servers: Iterable<DesiredServer>): readonly DesiredServer[] {
  const sorted = [...servers].sort(compareServers);
  if (new Set(sorted.map(({ ip }) => ip)).size === sorted.length) return sorted;
  const byAddress = groupBy(sorted, getAddressKey);
  const best = Array.from(byAddress.values(), (group) => group.reduce(pickLeastRestricted));
  return best.sort(compareServers);
}

const withoutHealthCheck = weakMemoize(
  (pool: PoolConfig): PoolConfig => ({ ...pool, probe: undefined }),
);

function isAliveAndReady({ admission, cause }: DesiredServer): boolean {
  return admission === "ready" && (cause === "alive" || cause === "suspected");
}

const formatVersionLine = weakMemoize((server: DesiredServer): string => {
  const { node, ip, port, weight, admission, cause, tags } = server;
  const pairs = Array.from(tags, (pair) => pair.join("=")).sort();
  return [node, ip, port, weight, admission, cause, `${pairs.join(" ")}\n`].join(" ");
});

/**
 * Hashes the pools and routes, independent of tag order. It joins the values with spaces and
 * newlines, which they cannot contain, because this is faster than JSON.
 */
function computeVersion(
  pools: readonly DesiredPool[],
  services: readonly DesiredService[] = [],
): string {
  let text = "";
  for (const { name, servers } of pools) {
    text += `${JSON.stringify(name)}\n`;
    text += servers.map(formatVersionLine).join("");
  }
  for (const { name, hosts } of services) text += `${name} ${hosts.join(" ")}\n`;
  return computeShortHash(text);
}
