import { diffByIdentity, groupBy } from "../../../base/collections.ts";
import { compareStrings } from "../../../base/text/compare-strings.ts";
import type { Instant, Millis } from "../../../base/units.ts";
import {
  type BalancerReconciledEvent,
  maxMemberNamesPerEvent,
} from "../../../observe/agent-event.ts";
import type { DesiredState, MemberRejection } from "../../model/desired-state.ts";
import type { LiveServer, ProxyObservation } from "../../model/live-state.ts";
import type { MembershipView } from "../../model/membership-view.ts";
import { explainDelay } from "../../model/verdict.ts";
import type { PolicyDecision } from "../../policy/decision.ts";
import type { AuditLog } from "../../report/audit-log.ts";
import type {
  BalancerCondition,
  BalancerStatus,
  DrainResponse,
  PoolStatus,
  ReconcileSummary,
} from "../../report/status.ts";
import type { ReconcileLoop } from "../reconcile-loop.ts";
import {
  type BalancerContext,
  getResultError,
  type ReconcileRecorder,
  type ReconcileResult,
} from "../reconcile-run.ts";
import type { VerdictInputs } from "./pool-judge.ts";
import { RejectionLogLimiter } from "./rejection-log-limiter.ts";
import { ServerChangeTimes } from "./server-change-times.ts";
import { ServiceLog } from "./service-log.ts";
import { type JudgedService, type ServiceInputs, ServiceTracker } from "./service-tracker.ts";
import { VerdictTable } from "./verdict-table.ts";
import { WarningLog } from "./warning-log.ts";

/**
 * Maximum length of a cause or error in the event history. The log and the status have the full
 * text.
 */
const maxEventTextLength = 250;

/** Maximum number of waiting members that the status lists. */
const maxListedWaits = 100;

/** The fields of a live server that determine which requests it gets. */
const routingFields = ["pool", "ip", "port", "state", "weight"] as const;

/** Reports reconciliation results to the log, the audit log and the status. */
export class BalancerReporter {
  /** The job that logs when a service loses or regains its servers. */
  readonly serviceLog: ServiceLog;
  readonly #ctx: BalancerContext;
  readonly #loop: ReconcileLoop;
  readonly #audit: Pick<AuditLog, "add">;
  readonly #services: ServiceTracker;
  readonly #changeTimes = new ServerChangeTimes();
  readonly #warningLog: WarningLog;
  readonly #waitLog = new RejectionLogLimiter();
  #table: VerdictTable | undefined;
  #decidedView: MembershipView | undefined;
  #damped: PolicyDecision["damped"] = [];
  /** The live servers as of the last agent event, used to detect changes. */
  #reportedServers: readonly LiveServer[] = [];
  /** The condition after the last reconciliation, and the time at which it last changed. */
  #condition: BalancerCondition = "warming up";
  #since: string;
  #last: ReconcileSummary | undefined;
  #appliedAt: string | undefined;

  constructor(ctx: BalancerContext, loop: ReconcileLoop, audit: Pick<AuditLog, "add">) {
    this.#ctx = ctx;
    this.#loop = loop;
    this.#audit = audit;
    this.#since = ctx.host.wallClock();
    this.#services = new ServiceTracker(ctx.config);
    this.#warningLog = new WarningLog(ctx);
    this.serviceLog = new ServiceLog(ctx, {
      judge: () => this.#judgeServices(),
      explain: (service) =>
        this.#getTable(this.#decidedView).explainService(service, this.#describeObstacle()),
    });
  }

  recordRun(run: ReconcileRecorder, result: ReconcileResult, durationMillis: Millis): void {
    const { config, host } = this.#ctx;
    const { cause, hasChanges, durations, rollback, summary, version, wrote } = run;
    const { name: balancer } = config;
    const way = run.updateMethod;
    const at = host.wallClock();
    if (toCondition(result) !== this.#condition) this.#since = at;
    this.#condition = toCondition(result);
    if (result.kind === "confirmed" && (hasChanges || !this.#appliedAt)) this.#appliedAt = at;
    const error = getResultError(result);
    const isNew = error !== (this.#last?.error ?? null);
    this.#last = {
      at,
      cause,
      result: toResultLabel(result, hasChanges),
      way,
      tookMillis: durationMillis,
      error,
      failedAt: error === null ? (this.#last?.failedAt ?? null) : at,
      lastError: error ?? this.#last?.lastError ?? null,
    };
    this.#logNewWarnings();
    const fields = { balancer, version, cause };
    if (isNew && error !== null) host.log.error({ ...fields, error }, "sync failed");
    if (isNew && error === null) host.log.info(fields, "balancer recovered");
    if (hasChanges && error === null)
      host.log.info(
        { ...fields, method: way, summary, durationMillis },
        "balancer applied a change",
      );
    if (result.kind === "frozen" || result.kind === "dry run") return;
    if (!hasChanges && !isNew) return;
    const outcome = { result: result.kind, error: error ?? undefined, rollback };
    this.#audit.add({ time: at, ...fields, summary, way, wrote, durations, ...outcome });
    const isApplied =
      result.kind === "confirmed" && this.#ctx.state.getApplied(this.#ctx.desired) === version;
    // An earlier failure that is still being retried is not the result of runs that have succeeded.
    const hasSucceeded = run.handlerRuns.length > 0 && run.handlerRuns.every(({ isOk }) => isOk);
    const reported = hasSucceeded ? { ...this.#last, error: null } : this.#last;
    host.onReconciled?.(this.#createAppliedEvent(reported, run, isApplied ? version : undefined));
  }

  /** Must be called before the balancer is paused or resumed. */
  recordPause(isPaused: boolean): void {
    if (isPaused !== this.#loop.isPaused) this.#since = this.#ctx.host.wallClock();
  }

  get hasDamped(): boolean {
    return this.#damped.length > 0;
  }

  /** Records the policy's decision for `view`, and logs the members that it leaves out. */
  recordDecision(view: MembershipView, { damped, desired }: PolicyDecision): void {
    const { config, host } = this.#ctx;
    this.#decidedView = view;
    this.#services.observe(view);
    this.#damped = damped;
    this.#logNewWarnings();
    const delayed = this.#waitLog.selectToLog(host.now(), listDelayedMembers(desired));
    for (const { pool, node: member, reason } of delayed)
      host.log.info({ balancer: config.name, pool, member, reason }, "member is not in rotation");
  }

  /** Must be called when the desired or live state may have changed. */
  recordServerChanges(): void {
    const { desired, host } = this.#ctx;
    const { drainTracker, observed } = this.#loop.reconciler.observer;
    const state = { desired, reported: observed?.servers, isKnown: drainTracker.isKnown };
    this.#changeTimes.record(host.wallClock(), state);
  }

  #logNewWarnings(): void {
    const { effectiveDesired: effective, observer } = this.#loop.reconciler;
    this.#warningLog.update({
      effective,
      observed: observer.observed,
      view: this.#decidedView,
      listUnreportedDepartures: () => this.#listUnreportedDepartures(),
    });
  }

  drainStatus(node: string, view: MembershipView | undefined): DrainResponse {
    const { config, deadlines } = this.#ctx;
    const judged = this.#getTable(view).judgeDrain(node, deadlines);
    // The verdict says only that a change is outstanding, and not why it stays so.
    const error = judged.verdict === "pending" ? getResultError(this.#loop.result) : null;
    const cause = error !== null && { reason: `${judged.reason}; ${error}` };
    return { balancer: config.name, node, ...judged, ...cause };
  }

  /** Whether the proxy has responded to the last observation, or is not expected to have yet. */
  get isProxyReachable(): boolean {
    const { observed } = this.#loop.reconciler.observer;
    const isWarmingUp = this.#condition === "warming up";
    if (observed === undefined) return isWarmingUp;
    // A paused balancer does not reconcile, so its warm-up never ends.
    return observed.error === undefined || (isWarmingUp && !this.#loop.isPaused);
  }

  /** `isDecided` is false while the desired state awaits a health check or a deferred decision. */
  status(view: MembershipView | undefined, isDecided: boolean): BalancerStatus {
    const { config, counters, desired, host, state } = this.#ctx;
    const { isPaused, reconciler, result, running } = this.#loop;
    const { failedJoins = [], observer, omittedServers = 0, writtenVersion } = reconciler;
    const { observed } = observer;
    const applied = state.getApplied(desired);
    const proxyError = observed?.error;
    const reason = getResultError(result) ?? proxyError ?? null;
    this.recordServerChanges();
    const table = this.#getTable(view);
    const { pools, unserved } = table.judgeAll(this.#changeTimes);
    const unreportedDepartures = this.#listUnreportedDepartures();
    const next = this.#loop.describeNextAction(host.now());
    const problems = unserved.filter(({ remedy }) => remedy !== undefined);
    const { holds, refused } = reconciler.effectiveDesired;
    const isFullyServed = problems.length + holds.length + refused.length === 0;
    const isApplied = config.dryRun || (state.isApplied(desired) && isDecided);
    let condition = this.#condition;
    if (running.has("reconcile") && condition !== "warming up") condition = "working";
    if (condition === "in step" && reason !== null) condition = "failed";
    if (condition === "in step" && !(isFullyServed && isApplied)) condition = "waiting";
    // Until its first observation, a paused balancer must not look as if its proxy were unreachable.
    if (isPaused && observed !== undefined) condition = "paused";
    return {
      name: config.name,
      kind: config.proxy.kind,
      file: config.file,
      dryRun: config.dryRun,
      condition,
      since: this.#since,
      ok: reason === null,
      reason,
      version: desired.frozen ? null : desired.version,
      applied: applied ?? null,
      appliedAt: this.#appliedAt ?? null,
      written: writtenVersion ?? null,
      last: this.#last ?? null,
      next: { ...next, at: this.#toWallClock(next.at) },
      waits: [
        ...problems
          .slice(0, maxListedWaits)
          .map((item) => `${item.node}: ${item.reason} (${item.remedy})`),
        ...(result?.kind === "confirmed" ? result.waits : []),
      ],
      pools: this.#addServices(pools, table),
      unserved,
      ...(unreportedDepartures.length > 0 && { unreportedDepartures }),
      holds: holds.map((hold) => ({ ...hold, until: this.#toWallClock(hold.until) })),
      refused,
      reloadFallbacks: observed?.reloadFallbacks ?? [],
      ...(observed?.hashLayout && { hashLayout: observed.hashLayout }),
      ...(failedJoins.length > 0 && { failedJoins }),
      ...(omittedServers > 0 && { omittedServers }),
      damped: this.#damped.map((member) => ({ ...member, until: this.#toWallClock(member.until) })),
      process: observed === undefined || proxyError !== undefined ? null : observed.process,
      lingering: observed?.oldWorkers ?? 0,
      counters: { ...counters },
    };
  }

  #judgeServices(): readonly JudgedService[] {
    return this.#services.judge(this.#getServiceInputs());
  }

  #listUnreportedDepartures(): readonly string[] {
    return this.#services.listUnreportedDepartures(this.#getServiceInputs());
  }

  #getServiceInputs(): ServiceInputs {
    const proxy = this.#loop.reconciler.observer.drainTracker.snapshot();
    return { desired: this.#ctx.desired, proxy, view: this.#decidedView };
  }

  #addServices(pools: readonly PoolStatus[], table: VerdictTable): readonly PoolStatus[] {
    const byPool = groupBy(this.#judgeServices(), ({ pool }) => pool);
    const obstacle = this.#describeObstacle();
    return pools.map((pool) => {
      const services = byPool.get(pool.name)?.map((it) => table.explainService(it, obstacle));
      return services ? { ...pool, services } : pool;
    });
  }

  /** Returns why the balancer applies no changes, if it does not. */
  #describeObstacle(): string | undefined {
    const { isPaused, reconciler, result } = this.#loop;
    const error = getResultError(result) ?? reconciler.observer.observed?.error;
    if (error !== undefined) return error;
    if (this.#ctx.config.dryRun) return "the balancer is in dry-run mode";
    if (isPaused) return "the balancer is paused";
    return this.#ctx.desired.frozen ? "the balancer is warming up" : undefined;
  }

  #getTable(view: MembershipView | undefined): VerdictTable {
    const { effectiveDesired, fileManager, observer } = this.#loop.reconciler;
    const inputs: VerdictInputs = {
      view,
      decidedView: this.#decidedView,
      desired: this.#ctx.desired,
      effective: effectiveDesired,
      text: fileManager?.fileText,
      reported: observer.observed?.servers,
      proxy: observer.drainTracker.snapshot(),
      isProxyUnseen: observer.observed?.isUnseen === true,
      isApplied: this.#ctx.state.isApplied(this.#ctx.desired),
      isFileStuck:
        this.#ctx.state.isIn("validating", "stalled") || this.#loop.result?.kind === "failed",
    };
    if (!this.#table?.hasInputs(inputs))
      this.#table = new VerdictTable(this.#ctx.config, inputs, this.#table);
    return this.#table;
  }

  #createAppliedEvent(
    summary: ReconcileSummary,
    run: ReconcileRecorder,
    version?: string,
  ): BalancerReconciledEvent {
    const { cause, error, tookMillis, way } = summary;
    const changed = this.#collectChangedNodes(this.#loop.reconciler.observer.observed);
    const nodes = run.handlerRuns.length > 0 ? listRunMembers(run) : changed;
    // Failed servers are taken out of rotation outside a reconciliation, so the proxy may have been
    // updated before this one started.
    const updateMethod = way === "none" && nodes.length > 0 ? "runtime" : way;
    const proxyKind = this.#ctx.config.proxy.kind;
    return {
      kind: "applied",
      balancer: this.#ctx.config.name,
      ...((proxyKind === "handlers" || proxyKind === "command") && { target: proxyKind }),
      way: updateMethod,
      took: tookMillis,
      cause: cause.slice(0, maxEventTextLength),
      nodes: nodes.slice(0, maxMemberNamesPerEvent),
      count: nodes.length,
      ...(version !== undefined && { version }),
      ...(error !== null && { failure: error.slice(0, maxEventTextLength) }),
    };
  }

  /**
   * Returns the sorted names of the nodes whose live servers changed since the last call. Returns
   * none while the proxy is unreachable.
   */
  #collectChangedNodes(observed: ProxyObservation | undefined): readonly string[] {
    if (observed === undefined || observed.error !== undefined) return [];
    const previous = this.#reportedServers;
    this.#reportedServers = observed.servers.filter(({ state }) => state !== "maint");
    const replaced = diffByIdentity(previous, this.#reportedServers);
    const before = groupBy(replaced.removed, ({ node }) => node);
    const current = groupBy(replaced.added, ({ node }) => node);
    const removed = [...before.keys()].filter((node) => !current.has(node));
    const changed = [...current.keys()].filter(
      (node) => !isSameRouting(before.get(node), current.get(node)),
    );
    return [...removed, ...changed].filter((node) => node !== undefined).sort(compareStrings);
  }

  #toWallClock(at: Instant | undefined): string | null {
    if (at === undefined || !Number.isFinite(at)) return null;
    const wall = new Date(Date.parse(this.#ctx.host.wallClock()) + at - this.#ctx.host.now());
    return Number.isNaN(wall.getTime()) ? null : wall.toISOString();
  }
}

/**
 * Returns the members for which the handler pool's scripts have run, or have failed if any has. The
 * servers that have changed meanwhile include those whose runs have only begun.
 */
function listRunMembers({ handlerRuns }: ReconcileRecorder): readonly string[] {
  const failed = handlerRuns.filter(({ isOk }) => !isOk);
  const runs = failed.length > 0 ? failed : handlerRuns;
  return [...new Set(runs.flatMap(({ nodes }) => nodes))].sort(compareStrings);
}

function isSameRouting(a: readonly LiveServer[] = [], b: readonly LiveServer[] = []): boolean {
  const isSame = (server: LiveServer, index: number): boolean =>
    server === b[index] || routingFields.every((field) => server[field] === b[index]?.[field]);
  return a.length === b.length && a.every(isSame);
}

/** Returns the alive members that the policy keeps out of rotation, and that may need a fix. */
function listDelayedMembers({ frozen, pools }: DesiredState): readonly MemberRejection[] {
  return (frozen ? [] : pools).flatMap(({ name: pool, servers }) =>
    servers.flatMap((server) => {
      const delay = explainDelay(server);
      return delay?.remedy === undefined ? [] : { pool, node: server.node, reason: delay.reason };
    }),
  );
}

function toCondition(result: ReconcileResult): BalancerCondition {
  if (result.kind === "frozen") return "warming up";
  if (result.kind === "failed" || result.kind === "waiting")
    return getResultError(result) === null ? "waiting" : "failed";
  const pending = result.kind === "confirmed" ? result.waits : result.action;
  return pending.length > 0 ? "waiting" : "in step";
}

function toResultLabel({ kind }: ReconcileResult, hasChanges: boolean): ReconcileSummary["result"] {
  if (kind === "failed" || kind === "waiting") return kind;
  return kind === "confirmed" && hasChanges ? kind : "nothing to do";
}
