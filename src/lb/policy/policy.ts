import { compareStrings } from "../../base/compare-texts.js";
import { OperatorError } from "../../base/errors.js";
import { isObject } from "../../base/json-object.js";
import type { Instant, Millis } from "../../base/units.js";
import type { BalancerConfig, PoolConfig } from "../config/config.js";
import {
  getsLess,
  type Hold,
  type MemberRefusal,
  type Pool,
  type Server,
  type View,
} from "../model.js";
import { textHash } from "../text-hash.js";
import { oneLine } from "../values.js";
import { addressKey, Candidates, rosterOf } from "./backends.js";
import { Damping } from "./damping.js";
import type { Decision, PolicyOrder, ProbeAnswers, ProbeQuestion } from "./decision.js";
import { ExclusivePool } from "./exclusive.js";
import { hold, type Look, type PoolPolicy } from "./look.js";
import { Overrides } from "./overrides.js";
import { PoolEntries } from "./pool-entries.js";
import { SharedPool } from "./shared-pool.js";
import { Tenancy } from "./tenancy.js";
import { type SettleConfig, WarmUp } from "./warm-up.js";

/** Format version of {@link Policy.serialize}. State with any other version is ignored. */
const memoryVersion = 1;

/**
 * Computes a balancer's desired state from the cluster view and from what it served before.
 *
 * The policy is deterministic in the view, its state and the time. It reads no clock and does no
 * I/O, and repeating a decision with the same view and time gives the same result.
 */
export class Policy {
  readonly #config: BalancerConfig;
  readonly #settle: SettleConfig;
  readonly #warmUp: WarmUp;
  readonly #damping: Damping;
  readonly #overrides = new Overrides();
  readonly #tenancy = new Tenancy();
  readonly #remembered: Readonly<Record<string, unknown>> | undefined;
  readonly #elapsed: Millis;
  /** The pool policies in configuration order. Empty before the first decision. */
  readonly #pools = new Map<PoolConfig, PoolPolicy>();
  /** Names of the pools that have had a ready member. */
  readonly #served = new Set<string>();
  /** Time of the latest decision or command. `#start` is the time of the first. */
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
    settle: SettleConfig,
    remembered?: unknown,
    elapsed: Millis = 0,
  ) {
    this.#config = config;
    this.#settle = settle;
    this.#warmUp = new WarmUp(settle);
    this.#damping = new Damping(config.damping);
    const known = isObject(remembered) && remembered.version === memoryVersion;
    this.#remembered = known ? remembered : undefined;
    this.#elapsed = Math.max(0, elapsed);
  }

  decide(now: Instant, view: View, probes: ProbeAnswers): Decision {
    this.#begin(now);
    this.#warmUp.look(now, view);
    if (this.#wasIsolated && !view.health.isolated) this.#reconnectedAt = now;
    this.#wasIsolated = view.health.isolated;
    const roster = rosterOf(view, this.#tenancy.look(now, view));
    const { endedAt } = this.#warmUp;
    const frozen = endedAt === undefined;
    const pools: Pool[] = [];
    const refused: MemberRefusal[] = [];
    const holds: Hold[] = [];
    const questions = new Map<string, ProbeQuestion>();
    const deadlines = [this.#warmUp.deadline, ...this.#tenancy.deadlines];
    deadlines.push(...this.#overrides.expire(now));
    const flapped = new Set<string>();
    const { settleLimit } = this.#settle;
    for (const [config, pool] of this.#pools) {
      const { name } = config;
      const look: Look = {
        isolated: view.health.isolated,
        reconnectedAt: this.#reconnectedAt,
        awareness: view.health.awareness,
        pool: config,
        guard: this.#config.guard,
        settleLimit,
        now,
        candidates: new Candidates(config, roster),
        probes,
        damping: this.#damping,
        overrides: this.#overrides,
        heardBy: (endedAt ?? Number.POSITIVE_INFINITY) + settleLimit,
        servers: new Map(),
        holds: [],
        questions,
        deadlines,
        flapped,
      };
      if (frozen) this.#tryOut(pool, look);
      else if (pool.decide(look)) this.#served.add(name);
      const servers = onePerAddress(look.servers.values());
      pools.push({ name, servers, ...(!this.#served.has(name) && { awaited: true }) });
      refused.push(...look.candidates.refused);
      holds.push(...look.holds);
    }
    for (const node of [...flapped].sort(compareStrings)) this.#damping.lose(now, node);
    const ahead = deadlines.filter((at) => at !== undefined).filter((at) => at > now);
    const deadline = Math.min(...ahead);
    return {
      desired: { pools, version: versionOf(pools), refused, holds, frozen },
      questions: [...questions.values()],
      deadline: Number.isFinite(deadline) ? deadline : undefined,
      damped: this.#damping.members(now),
    };
  }

  /** Executes an operator command and returns a one-line result. Throws OperatorError. */
  order(now: Instant, order: PolicyOrder): string {
    this.#begin(now);
    switch (order.kind) {
      case "accept":
        return this.#accept(now, order.pool);
      case "forgive":
        return this.#damping.forgive(order.node)
          ? `${oneLine(order.node)}: the penalty is forgiven`
          : `${oneLine(order.node)}: there is no penalty`;
      case "override":
        return this.#overrides.order(now, order);
    }
  }

  /**
   * Returns the state to pass to the next process as JSON, with times relative to the last
   * decision.
   */
  memory(): unknown {
    if (this.#pools.size === 0) return this.#remembered;
    const pools = Array.from(this.#pools, ([{ name }, pool]) => [name, pool.memory(this.#now)]);
    return {
      version: memoryVersion,
      served: [...this.#served],
      pools: Object.fromEntries(pools),
      damping: this.#damping.memory(this.#now),
      overrides: this.#overrides.memory(this.#now),
    };
  }

  /**
   * Restores the saved state on first use, because its relative times need a current instant as
   * their base.
   */
  #begin(now: Instant): void {
    this.#now = now;
    if (this.#pools.size > 0) return;
    this.#start = now;
    this.#damping.restore(now, this.#elapsed, this.#remembered?.damping);
    this.#overrides.restore(now, this.#elapsed, this.#remembered?.overrides);
    const { pools, served } = this.#remembered ?? {};
    for (const pool of this.#config.pools) {
      const remembered = isObject(pools) ? pools[pool.name] : undefined;
      const hadServers = Array.isArray(remembered) ? remembered.length > 0 : isObject(remembered);
      if (hadServers || (Array.isArray(served) && served.includes(pool.name))) {
        this.#served.add(pool.name);
      }
      this.#pools.set(pool, this.#build(pool, now - this.#elapsed, remembered));
    }
  }

  /**
   * Evaluates a pool during warm-up, for display only. It uses a throwaway copy of the pool, for
   * which time does not advance.
   */
  #tryOut(pool: PoolPolicy, look: Look): void {
    const now = this.#start;
    const trial: Look = { ...look, now, holds: [], deadlines: [], flapped: new Set() };
    this.#build(look.pool, now, pool.memory(now)).decide(trial);
    look.holds.push(...trial.holds.map((one) => ({ ...one, until: undefined })));
    const reason = "nothing is written before the agent has joined and the members stand still";
    if (!look.holds.some(({ kind }) => kind === "warm-up")) hold(look, "warm-up", [], reason);
  }

  #build(pool: PoolConfig, then: Instant, remembered: unknown): PoolPolicy {
    if (pool.exclusive !== undefined) return new ExclusivePool(pool, then, remembered);
    return new SharedPool(new PoolEntries(pool, this.#config.guard, then, remembered));
  }

  #accept(now: Instant, only: string | undefined): string {
    const names = this.#config.pools.map(({ name }) => name);
    if (only !== undefined && !names.includes(only)) {
      const known = names.join(", ");
      throw new OperatorError(`there is no pool ${oneLine(only, 40)}; there are: ${known}`);
    }
    const done = [...this.#pools].flatMap(([{ name }, pool]) => {
      const nodes = only === undefined || only === name ? pool.accept(now) : [];
      return nodes.length === 0 ? [] : [`${name}: ${nodes.length} let go (${nodes.join(", ")})`];
    });
    return done.length === 0 ? "nothing is held" : oneLine(done.join("; "), 500);
  }
}

/**
 * Sorts the servers and keeps the least restricted one per address. Several dead members can share
 * an address, and an action on one would affect them all.
 */
function onePerAddress(servers: Iterable<Server>): readonly Server[] {
  const sorted = [...servers].sort(compareServers);
  const best = new Map<string, Server>();
  for (const server of sorted) {
    const address = addressKey(server);
    const before = best.get(address);
    if (before === undefined || getsLess(before, server)) best.set(address, server);
  }
  if (best.size === sorted.length) return sorted;
  return sorted.filter((one) => best.get(addressKey(one)) === one);
}

function compareServers(one: Server, other: Server): number {
  return (
    compareStrings(one.node, other.node) ||
    compareStrings(one.ip, other.ip) ||
    one.port - other.port
  );
}

/**
 * Hashes the pools, independent of tag order. No value contains a space or newline, so this
 * encoding is as unambiguous as JSON, which is three times slower.
 */
function versionOf(pools: readonly Pool[]): string {
  const texts = new Map<ReadonlyMap<string, string>, string>();
  let text = "";
  for (const { name, servers } of pools) {
    text += `${JSON.stringify(name)}\n`;
    for (const { node, ip, port, weight, admission, cause, tags } of servers) {
      let tagText = texts.get(tags);
      if (tagText === undefined) {
        tagText = Array.from(tags, (pair) => pair.join("="))
          .sort()
          .join(" ");
        texts.set(tags, tagText);
      }
      text += `${node} ${ip} ${port} ${weight} ${admission} ${cause} ${tagText}\n`;
    }
  }
  return textHash(text).slice(0, 12);
}
