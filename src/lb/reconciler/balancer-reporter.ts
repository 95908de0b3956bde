import { compareStrings } from "../../base/text/compare-strings.js";
import type { Instant } from "../../base/units.js";
import { type BalancerReconciledEvent, maxMemberNamesPerEvent } from "../../observe/agent-event.js";
import type { DrainResponse } from "../host.js";
import {
  type DesiredState,
  type MemberRejection,
  type ProxyObservation,
  serviceClaimsPool,
} from "../model/state.js";
import { explainDelay } from "../model/verdict.js";
import type { PolicyDecision } from "../policy/decision.js";
import type { AuditLog } from "../report/audit-log.js";
import type {
  BalancerCondition,
  BalancerStatus,
  NextBalancerAction,
  ReconcileSummary,
} from "../report/status.js";
import { buildDrainResponse } from "./drain-response.js";
import {
  getResultError,
  type ReconcileRecorder,
  type ReconcileResult,
  type ReconcilerContext,
} from "./reconcile-run.js";
import type { Reconciler } from "./reconciler.js";
import { RejectionLogLimiter } from "./rejection-log-limiter.js";
import { type MembershipViews, type VerdictInputs, VerdictTable } from "./verdict-table.js";

/**
 * Maximum length of a cause or error in the event history. The log and the status have the full
 * text.
 */
const maxEventTextLength = 250;

/** Maximum number of waiting members that the status lists. */
const maxListedWaits = 100;

/** The reconcile loop's scheduling state, for the status. */
export interface ReconcileLoopState {
  /** False while the desired state awaits a health check result or a deferred decision. */
  readonly isDecided: boolean;
  readonly isPaused: boolean;
  readonly isRunning: boolean;
  /** Time at which pending operations are next rechecked. */
  readonly recheckAt: Instant;
  readonly reconcileAt: Instant;
}

/** Reports reconciliation results to the log, the audit log and the status. */
export class BalancerReporter {
  /** The result of the last reconciliation. */
  result: ReconcileResult | undefined;
  readonly #ctx: ReconcilerContext;
  readonly #reconciler: Reconciler;
  readonly #audit: Pick<AuditLog, "add">;
  readonly #table: VerdictTable;
  readonly #rejectionLog = new RejectionLogLimiter();
  readonly #waitLog = new RejectionLogLimiter();
  #damped: PolicyDecision["damped"] = [];
  /**
   * A signature of each node's live servers as of the last agent event, used to detect changes.
   * Bounded by the proxy's server count.
   */
  #serverSignatures: ReadonlyMap<string, string> = new Map();
  /** Time at which the balancer's condition last changed. */
  #since: string;
  #last: ReconcileSummary | undefined;
  #appliedAt: string | undefined;
  /** The {@link ActiveSafeguard}s that have already been logged, keyed by pool and kind. */
  #loggedHolds: ReadonlySet<string> = new Set();
  /** The pools whose fallback to reloads has already been logged. */
  #loggedFallbacks: ReadonlySet<string> = new Set();

  constructor(ctx: ReconcilerContext, reconciler: Reconciler, audit: Pick<AuditLog, "add">) {
    this.#ctx = ctx;
    this.#reconciler = reconciler;
    this.#audit = audit;
    this.#table = new VerdictTable(ctx.config);
    this.#since = ctx.host.wallClock();
  }

  recordRun(run: ReconcileRecorder, result: ReconcileResult): void {
    const { config, host } = this.#ctx;
    const { cause, hasChanges, durations, rollback, summary, version, updateMethod, wrote } = run;
    const at = host.wallClock();
    if (toCondition(result) !== toCondition(this.result)) this.#since = at;
    this.result = result;
    if (result.kind === "confirmed" && (hasChanges || !this.#appliedAt)) this.#appliedAt = at;
    const error = getResultError(result);
    const isNew = error !== (this.#last?.error ?? null);
    this.#last = {
      at,
      cause,
      result: toResultLabel(run, result),
      way: updateMethod,
      tookMillis: run.durationMillis,
      error,
      failedAt: error === null ? (this.#last?.failedAt ?? null) : at,
      lastError: error ?? this.#last?.lastError ?? null,
    };
    this.#logNewHolds();
    this.#logNewRejections();
    this.#logNewFallbacks();
    this.#logRun(run, error, isNew);
    if (result.kind === "frozen" || result.kind === "dry run") return;
    if (!hasChanges && !isNew) return;
    const actions = {
      cause,
      version,
      summary,
      way: updateMethod,
      wrote,
      durations,
      result: result.kind,
    };
    const errors = { error: error ?? undefined, rollback };
    this.#audit.add({ time: at, balancer: config.name, ...actions, ...errors });
    host.onReconciled?.(this.#createAppliedEvent(run, error));
  }

  /** Logs new holds, rejected members and waiting members after a policy decision. */
  recordDecision({ damped, desired }: PolicyDecision): void {
    const { log } = this.#ctx.host;
    const balancer = this.#ctx.config.name;
    this.#damped = damped;
    this.#logNewHolds();
    this.#logNewRejections();
    const now = this.#ctx.host.now();
    for (const { pool, node, reason } of this.#waitLog.selectToLog(
      now,
      listDelayedMembers(desired),
    )) {
      log.info({ balancer, pool, member: node, reason }, "member not yet in rotation");
    }
  }

  #logNewRejections(): void {
    const { config, host } = this.#ctx;
    const balancer = config.name;
    const { refused, services } = this.#reconciler.file.effectiveDesired();
    for (const { pool, node, reason } of this.#rejectionLog.selectToLog(host.now(), refused)) {
      if (services !== undefined && pool === serviceClaimsPool)
        host.log.warn({ balancer, member: node, reason }, "service claim rejected");
      else host.log.warn({ balancer, pool, member: node, reason }, "member rejected from pool");
    }
  }

  #logNewHolds(): void {
    const { holds } = this.#reconciler.file.effectiveDesired();
    for (const { pool, kind, nodes, reason } of holds) {
      if (this.#loggedHolds.has(`${pool} ${kind}`)) continue;
      const fields = { balancer: this.#ctx.config.name, pool, kind, nodes, reason };
      this.#ctx.host.log.warn(fields, "pool changes on hold");
    }
    this.#loggedHolds = new Set(holds.map(({ pool, kind }) => `${pool} ${kind}`));
  }

  #logNewFallbacks(): void {
    const { config, host } = this.#ctx;
    const { observed } = this.#reconciler.updater;
    if (observed === undefined || observed.error !== undefined) return;
    const { reloadFallbacks = [] } = observed;
    for (const { pool, reason } of reloadFallbacks) {
      if (this.#loggedFallbacks.has(pool)) continue;
      const fields = { balancer: config.name, pool, reason };
      host.log.warn(fields, "runtime API cannot update pool; falling back to reloads");
    }
    this.#loggedFallbacks = new Set(reloadFallbacks.map(({ pool }) => pool));
  }

  drainStatus(node: string, views: MembershipViews): DrainResponse {
    const { config, deadlines, host } = this.#ctx;
    const inputs = this.#collectVerdictInputs(views);
    const verdicts = this.#table.evaluate(host.wallClock(), inputs);
    return { balancer: config.name, ...buildDrainResponse(node, verdicts, inputs, deadlines) };
  }

  status(views: MembershipViews, loopState: ReconcileLoopState): BalancerStatus {
    const { config, counters, desired, host } = this.#ctx;
    const { applied, file, updater } = this.#reconciler;
    const { observed } = updater;
    const result = this.result;
    const proxyError = observed?.error;
    const reason = getResultError(result) ?? proxyError ?? null;
    const { pools, unserved } = this.#table.evaluate(
      host.wallClock(),
      this.#collectVerdictInputs(views),
    );
    const problems = unserved.filter(({ remedy }) => remedy !== undefined);
    const { holds, refused } = file.effectiveDesired();
    const isFullyServed = problems.length + holds.length + refused.length === 0;
    const isApplied = config.dryRun || (this.#reconciler.isApplied && loopState.isDecided);
    let condition = toCondition(result);
    if (loopState.isRunning && condition !== "warming up") condition = "working";
    if (condition === "in step" && reason !== null) condition = "failed";
    if (condition === "in step" && !(isFullyServed && isApplied)) condition = "waiting";
    // Until its first observation, a paused balancer must not look as if its proxy were unreachable.
    if (loopState.isPaused && observed !== undefined) condition = "paused";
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
      written: file.version ?? null,
      last: this.#last ?? null,
      next: this.#describeNextAction(loopState),
      waits: [
        ...problems
          .slice(0, maxListedWaits)
          .map((item) => `${item.node}: ${item.reason} (${item.remedy})`),
        ...(result?.kind === "confirmed" ? result.waits : []),
      ],
      pools,
      unserved,
      holds: holds.map((hold) => ({ ...hold, until: this.#toWallClock(hold.until) })),
      refused,
      reloadFallbacks: observed?.reloadFallbacks ?? [],
      damped: this.#damped.map((member) => ({ ...member, until: this.#toWallClock(member.until) })),
      process: observed === undefined || proxyError !== undefined ? null : observed.process,
      lingering: observed?.oldWorkers ?? 0,
      counters: { ...counters },
    };
  }

  #collectVerdictInputs(views: MembershipViews): VerdictInputs {
    const { file, isApplied, isValidating, updater } = this.#reconciler;
    return {
      ...views,
      desired: this.#ctx.desired,
      effective: file.effectiveDesired(),
      text: file.text,
      reported: updater.observed?.servers,
      proxy: updater.drainTracker.snapshot(),
      isApplied,
      isFileStuck: isValidating || this.result?.kind === "failed",
    };
  }

  #logRun(run: ReconcileRecorder, error: string | null, isNew: boolean): void {
    const { log } = this.#ctx.host;
    const { version, cause, updateMethod, summary } = run;
    const fields = { balancer: this.#ctx.config.name, version, cause };
    if (error !== null && isNew) log.error({ ...fields, error }, "sync failed");
    else if (error === null && isNew) log.info(fields, "balancer recovered");
    if (error !== null || !run.hasChanges) return;
    log.info(
      { ...fields, method: updateMethod, summary, durationMillis: run.durationMillis },
      "balancer applied a change",
    );
  }

  #createAppliedEvent(run: ReconcileRecorder, error: string | null): BalancerReconciledEvent {
    const { applied, updater } = this.#reconciler;
    const isApplied = this.result?.kind === "confirmed" && applied === run.version;
    const nodes = this.#collectChangedNodes(updater.observed);
    // Failed servers are taken out of rotation outside a reconciliation, so the proxy may have been
    // updated before this one started.
    const updateMethod =
      run.updateMethod === "none" && nodes.length > 0 ? "runtime" : run.updateMethod;
    return {
      kind: "applied",
      balancer: this.#ctx.config.name,
      way: updateMethod,
      took: run.durationMillis,
      cause: run.cause.slice(0, maxEventTextLength),
      nodes: nodes.slice(0, maxMemberNamesPerEvent),
      count: nodes.length,
      ...(isApplied && { version: run.version }),
      ...(error !== null && { failure: error.slice(0, maxEventTextLength) }),
    };
  }

  /**
   * Returns the sorted names of the nodes whose live servers changed since the last call. Returns
   * none while the proxy is unreachable.
   */
  #collectChangedNodes(observed: ProxyObservation | undefined): readonly string[] {
    if (observed === undefined || observed.error !== undefined) return [];
    const before = this.#serverSignatures;
    const current = new Map<string, string>();
    for (const { ip, node, pool, port, state, weight } of observed.servers) {
      if (node === undefined || state === "maint") continue;
      current.set(
        node,
        `${current.get(node) ?? ""}${JSON.stringify([pool, ip, port, state, weight])}`,
      );
    }
    this.#serverSignatures = current;
    const nodes = new Set([...before.keys(), ...current.keys()]);
    return [...nodes].filter((node) => before.get(node) !== current.get(node)).sort(compareStrings);
  }

  #describeNextAction(loopState: ReconcileLoopState): NextBalancerAction | null {
    const result = this.result;
    const { isPaused, isRunning, recheckAt, reconcileAt } = loopState;
    const nextRunAt = this.#ctx.throttle.nextRunAt(this.#ctx.host.now());
    if (isPaused) return { what: "none while paused", waitsFor: "gossipd lb resume", at: null };
    if (isRunning) return { what: "finish the current sync", waitsFor: "the proxy", at: null };
    if (result?.kind === "waiting") {
      return { what: result.action, waitsFor: result.reason, at: this.#toWallClock(result.at) };
    }
    if (result?.kind === "failed") {
      const waitsFor = "the retry backoff";
      return { what: "retry", waitsFor, at: this.#toWallClock(nextRunAt) };
    }
    if (nextRunAt !== undefined) {
      return { what: "sync", waitsFor: "changes to settle", at: this.#toWallClock(nextRunAt) };
    }
    if (result?.kind === "dry run" && result.action.length > 0) {
      const description = `would apply: ${result.action.slice(0, 5).join("; ")}`;
      return { what: description, waitsFor: "dry_run to be disabled", at: null };
    }
    if (result?.kind === "confirmed" && result.waits.length > 0) {
      const waitsFor = result.waits.slice(0, 3).join("; ");
      return { what: "recheck", waitsFor, at: this.#toWallClock(recheckAt) };
    }
    return {
      what: "periodic sync",
      waitsFor: "the sync interval",
      at: this.#toWallClock(reconcileAt),
    };
  }

  #toWallClock(at: Instant | undefined): string | null {
    if (at === undefined || !Number.isFinite(at)) return null;
    const wall = new Date(Date.parse(this.#ctx.host.wallClock()) + at - this.#ctx.host.now());
    return Number.isNaN(wall.getTime()) ? null : wall.toISOString();
  }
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

function toCondition(result: ReconcileResult | undefined): BalancerCondition {
  if (result === undefined || result.kind === "frozen") return "warming up";
  if (result.kind === "failed" || result.kind === "waiting")
    return getResultError(result) === null ? "waiting" : "failed";
  const pending = result.kind === "confirmed" ? result.waits : result.action;
  return pending.length > 0 ? "waiting" : "in step";
}

function toResultLabel(
  { hasChanges }: ReconcileRecorder,
  { kind }: ReconcileResult,
): ReconcileSummary["result"] {
  if (kind === "failed" || kind === "waiting") return kind;
  return kind === "confirmed" && hasChanges ? kind : "nothing to do";
}
