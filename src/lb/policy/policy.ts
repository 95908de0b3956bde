import { compareStrings } from "../../base/compare-strings.js";
import { OperatorError } from "../../base/errors.js";
import { pluralize } from "../../base/format-text.js";
import { isObject } from "../../base/json-object.js";
import type { Instant, Millis } from "../../base/units.js";
import type { BalancerConfig, PoolConfig } from "../config/config.js";
import {
  type ActiveSafeguard,
  type DesiredPool,
  type DesiredServer,
  hasStricterAdminState,
  type MemberRejection,
  type MembershipView,
} from "../model.js";
import { hashText } from "../text-hash.js";
import { sanitizeLine } from "../validation.js";
import { AddressOwnerTracker } from "./address-owner-tracker.js";
import { AdminOverrides } from "./admin-overrides.js";
import { getAddressKey, indexMembersByName, PoolCandidates } from "./candidates.js";
import type {
  HealthCheckResults,
  HealthCheckTarget,
  PolicyCommand,
  PolicyDecision,
} from "./decision.js";
import { ExclusivePoolPolicy } from "./exclusive-pool.js";
import { FlapDamping } from "./flap-damping.js";
import { type PoolContext, type PoolPolicy, recordActiveSafeguard } from "./pool-context.js";
import { PoolEntryTable } from "./pool-entries.js";
import { SharedPoolPolicy } from "./shared-pool.js";
import { type WarmUpConfig, WarmUpGate } from "./warm-up.js";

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
  /** The pool policies in configuration order. Empty before the first decision. */
  readonly #pools = new Map<PoolConfig, PoolPolicy>();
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

  decide(now: Instant, view: MembershipView, healthChecks: HealthCheckResults): PolicyDecision {
    this.#initialize(now);
    this.#warmUp.update(now, view);
    if (this.#wasIsolated && !view.health.isolated) this.#reconnectedAt = now;
    this.#wasIsolated = view.health.isolated;
    const membersByName = indexMembersByName(view, this.#addressOwners.update(now, view));
    const { endedAt } = this.#warmUp;
    const frozen = endedAt === undefined;
    const pools: DesiredPool[] = [];
    const refused: MemberRejection[] = [];
    const holds: ActiveSafeguard[] = [];
    const checkTargets = new Map<string, HealthCheckTarget>();
    const deadlines = [this.#warmUp.deadline, ...this.#addressOwners.deadlines];
    deadlines.push(...this.#overrides.expire(now));
    const flapped = new Set<string>();
    const { settleLimit } = this.#settle;
    for (const [config, pool] of this.#pools) {
      const { name } = config;
      const canCheck = healthChecks.canCheck?.(name) !== false;
      const poolConfig = canCheck ? config : { ...config, probe: undefined };
      const ctx: PoolContext = {
        isolated: view.health.isolated,
        reconnectedAt: this.#reconnectedAt,
        awareness: view.health.awareness,
        pool: poolConfig,
        guard: this.#config.guard,
        settleLimit,
        now,
        candidates: new PoolCandidates(poolConfig, membersByName),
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
      if (frozen) this.#previewDecision(pool, ctx);
      const isVerified = frozen || pool.decide(ctx);
      const servers = dedupeByAddress(ctx.servers.values());
      const isUnverified = !isVerified && servers.some(isAliveAndReady);
      pools.push({ name, servers, ...(isUnverified && { isUnverified }) });
      refused.push(...ctx.candidates.refused);
      holds.push(...ctx.holds);
    }
    for (const node of [...flapped].sort(compareStrings)) this.#damping.recordFlap(now, node);
    const upcoming = deadlines.filter((at) => at !== undefined).filter((at) => at > now);
    const deadline = Math.min(...upcoming);
    return {
      desired: { pools, version: computeVersion(pools), refused, holds, frozen },
      checkTargets: [...checkTargets.values()],
      deadline: Number.isFinite(deadline) ? deadline : undefined,
      damped: this.#damping.penalizedMembers(now),
    };
  }

  /**
   * Executes an operator command and returns a one-line result. `removals` describes what an
   * `accept` command has removed outside the policy. Throws OperatorError.
   */
  execute(now: Instant, execute: PolicyCommand, removals: readonly string[] = []): string {
    this.#initialize(now);
    switch (execute.kind) {
      case "accept":
        return this.#releaseHeld(now, execute.pool, removals);
      case "forgive":
        return this.#damping.clearPenalty(execute.node)
          ? `${sanitizeLine(execute.node)}: flap penalty cleared`
          : `${sanitizeLine(execute.node)}: no flap penalty to clear`;
      case "override":
        return this.#overrides.apply(now, execute);
    }
  }

  /**
   * Returns the state to pass to the next process as JSON, with times relative to the last
   * decision.
   */
  serialize(): unknown {
    if (this.#pools.size === 0) return this.#savedState;
    const pools = Array.from(this.#pools, ([{ name }, pool]) => [name, pool.serialize(this.#now)]);
    return {
      version: stateVersion,
      pools: Object.fromEntries(pools),
      damping: this.#damping.serialize(this.#now),
      overrides: this.#overrides.serialize(this.#now),
    };
  }

  /**
   * Restores the saved state on first use, because its relative times need a current instant as
   * their base.
   */
  #initialize(now: Instant): void {
    this.#now = now;
    if (this.#pools.size > 0) return;
    this.#start = now;
    this.#damping.restore(now, this.#elapsed, this.#savedState?.damping);
    this.#overrides.restore(now, this.#elapsed, this.#savedState?.overrides);
    const pools = this.#savedState?.pools;
    for (const pool of this.#config.pools) {
      const savedState = isObject(pools) ? pools[pool.name] : undefined;
      this.#pools.set(pool, this.#createPool(pool, now - this.#elapsed, savedState));
    }
  }

  /**
   * Evaluates a pool during warm-up, only for the status output. It runs on a temporary copy of the
   * pool's policy, so the real state and its timers are unaffected.
   */
  #previewDecision(pool: PoolPolicy, ctx: PoolContext): void {
    const now = this.#start;
    const trial: PoolContext = { ...ctx, now, holds: [], deadlines: [], flapped: new Set() };
    this.#createPool(ctx.pool, now, pool.serialize(now)).decide(trial);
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
    const names = this.#config.pools.map(({ name }) => name);
    if (poolName !== undefined && !names.includes(poolName)) {
      const known = names.join(", ");
      throw new OperatorError(`unknown pool ${sanitizeLine(poolName, 40)} (available: ${known})`);
    }
    const messages = [...this.#pools].flatMap(([{ name }, pool]) => {
      const nodes = poolName === undefined || poolName === name ? pool.releaseHeld(now) : [];
      return nodes.length === 0
        ? []
        : [`${name}: removing ${pluralize(nodes.length, "held server")} (${nodes.join(", ")})`];
    });
    messages.push(...removals);
    return messages.length === 0 ? "no servers are held" : sanitizeLine(messages.join("; "), 500);
  }
}

/**
 * Sorts the servers and keeps the least restricted one per address. Several dead members can share
 * an address, and an action on one would affect them all.
 */
function dedupeByAddress(servers: Iterable<DesiredServer>): readonly DesiredServer[] {
  const sorted = [...servers].sort(compareServers);
  const best = new Map<string, DesiredServer>();
  for (const server of sorted) {
    const address = getAddressKey(server);
    const before = best.get(address);
    if (before === undefined || hasStricterAdminState(before, server)) best.set(address, server);
  }
  if (best.size === sorted.length) return sorted;
  return sorted.filter((server) => best.get(getAddressKey(server)) === server);
}

function isAliveAndReady({ admission, cause }: DesiredServer): boolean {
  return admission === "ready" && (cause === "alive" || cause === "suspected");
}

function compareServers(a: DesiredServer, b: DesiredServer): number {
  return compareStrings(a.node, b.node) || compareStrings(a.ip, b.ip) || a.port - b.port;
}

/**
 * Hashes the pools, independent of tag order. It joins the values with spaces and newlines, which
 * they cannot contain, because this is faster than JSON.
 */
function computeVersion(pools: readonly DesiredPool[]): string {
  const tagCache = new Map<ReadonlyMap<string, string>, string>();
  let text = "";
  for (const { name, servers } of pools) {
    text += `${JSON.stringify(name)}\n`;
    for (const { node, ip, port, weight, admission: adminState, cause, tags } of servers) {
      let tagText = tagCache.get(tags);
      if (tagText === undefined) {
        tagText = Array.from(tags, (pair) => pair.join("="))
          .sort()
          .join(" ");
        tagCache.set(tags, tagText);
      }
      text += `${node} ${ip} ${port} ${weight} ${adminState} ${cause} ${tagText}\n`;
    }
  }
  return hashText(text).slice(0, 12);
}
