import { compareStrings } from "../../base/text/compare-strings.js";
import type { Instant, Millis } from "../../base/units.js";
import { type BalancerReconciledEvent, maxMemberNamesPerEvent } from "../../observe/agent-event.js";
import {
  type DesiredState,
  type MemberRejection,
  serviceClaimsPool,
} from "../model/desired-state.js";
import type { ProxyObservation } from "../model/live-state.js";
import type { MembershipView } from "../model/membership-view.js";
import { explainDelay } from "../model/verdict.js";
import type { PolicyDecision } from "../policy/decision.js";
import type { AuditLog } from "../report/audit-log.js";
import type {
  BalancerCondition,
  BalancerStatus,
  DrainResponse,
  ReconcileSummary,
} from "../report/status.js";
import type { ReconcileLoop } from "./reconcile-loop.js";
import {
  type BalancerContext,
  getResultError,
  type ReconcileRecorder,
  type ReconcileResult,
} from "./reconcile-run.js";
import { RejectionLogLimiter } from "./rejection-log-limiter.js";
import { combineVerdicts, type Verdicts, VerdictTable } from "./verdict-table.js";

/**
 * Maximum length of a cause or error in the event history. The log and the status have the full
 * text.
 */
const maxEventTextLength = 250;

/** Maximum number of waiting members that the status lists. */
const maxListedWaits = 100;

/** Reports reconciliation results to the log, the audit log and the status. */
export class BalancerReporter {
  readonly #ctx: BalancerContext;
  readonly #loop: ReconcileLoop;
  readonly #audit: Pick<AuditLog, "add">;
  readonly #table: VerdictTable;
  readonly #rejectionLog = new RejectionLogLimiter();
  readonly #waitLog = new RejectionLogLimiter();
  #decidedView: MembershipView | undefined;
  #damped: PolicyDecision["damped"] = [];
  /**
   * A signature of each node's live servers as of the last agent event, used to detect changes.
   * Bounded by the proxy's server count.
   */
  #serverSignatures: ReadonlyMap<string, string> = new Map();
  /** The condition after the last reconciliation, and the time at which it last changed. */
  #condition: BalancerCondition = "warming up";
  #since: string;
  #last: ReconcileSummary | undefined;
  #appliedAt: string | undefined;
  /** The fallbacks of the last successful observation, which an outage of the proxy does not end. */
  #fallbacks: ProxyObservation["reloadFallbacks"];
  /** Keys of the holds, empty pools and fallbacks that are in effect and have been logged. */
  #loggedWarnings: ReadonlySet<string> = new Set();

  constructor(ctx: BalancerContext, loop: ReconcileLoop, audit: Pick<AuditLog, "add">) {
    this.#ctx = ctx;
    this.#loop = loop;
    this.#audit = audit;
    this.#table = new VerdictTable(ctx.config);
    this.#since = ctx.host.wallClock();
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
    host.onReconciled?.(this.#createAppliedEvent(this.#last, isApplied ? version : undefined));
  }

  /** Must be called before the balancer is paused or resumed. */
  recordPause(isPaused: boolean): void {
    if (isPaused !== this.#loop.isPaused) this.#since = this.#ctx.host.wallClock();
  }

  /** Records the policy's decision for `view`, and logs the members that it leaves out. */
  recordDecision(view: MembershipView, { damped, desired }: PolicyDecision): void {
    const { config, host } = this.#ctx;
    this.#decidedView = view;
    this.#damped = damped;
    this.#logNewWarnings();
    const delayed = this.#waitLog.selectToLog(host.now(), listDelayedMembers(desired));
    for (const { pool, node: member, reason } of delayed)
      host.log.info({ balancer: config.name, pool, member, reason }, "member is not in rotation");
  }

  #logNewWarnings(): void {
    const { config, host } = this.#ctx;
    const { name: balancer } = config;
    const { holds, refused, services } = this.#effectiveDesired;
    const current = new Set<string>();
    const warnOnce = (key: string, fields: object, message: string): void => {
      if (!this.#loggedWarnings.has(key)) host.log.warn({ balancer, ...fields }, message);
      current.add(key);
    };
    // Every start begins with a warm-up, which needs no attention.
    for (const { pool, kind, nodes, reason } of holds.filter(({ kind }) => kind !== "warm-up"))
      warnOnce(`${pool} ${kind}`, { pool, kind, nodes, reason }, "pool changes on hold");
    for (const { name: pool, emptyReason: reason } of this.#ctx.desired.pools)
      if (reason !== undefined) warnOnce(`${pool} empty`, { pool, reason }, "pool has no members");
    const { observed } = this.#loop.reconciler.observer;
    if (observed?.error === undefined) this.#fallbacks = observed?.reloadFallbacks;
    for (const fallback of this.#fallbacks ?? [])
      warnOnce(fallback.pool, fallback, "runtime API cannot update pool; falling back to reloads");
    this.#loggedWarnings = current;
    for (const { pool, node, reason } of this.#rejectionLog.selectToLog(host.now(), refused)) {
      if (services !== undefined && pool === serviceClaimsPool)
        host.log.warn({ balancer, member: node, reason }, "service claim rejected");
      else host.log.warn({ balancer, pool, member: node, reason }, "member rejected from pool");
    }
  }

  drainStatus(node: string, view: MembershipView | undefined): DrainResponse {
    const { config, deadlines } = this.#ctx;
    return {
      balancer: config.name,
      node,
      ...combineVerdicts(node, this.#judge(view), deadlines, config),
    };
  }

  /** `isDecided` is false while the desired state awaits a health check or a deferred decision. */
  status(view: MembershipView | undefined, isDecided: boolean): BalancerStatus {
    const { config, counters, desired, host, state } = this.#ctx;
    const { isPaused, reconciler, result, running } = this.#loop;
    const { file, observer } = reconciler;
    const omittedServers = "omittedServers" in reconciler ? reconciler.omittedServers : 0;
    const { observed } = observer;
    const applied = state.getApplied(desired);
    const proxyError = observed?.error;
    const reason = getResultError(result) ?? proxyError ?? null;
    const { pools, unserved } = this.#judge(view);
    const next = this.#loop.describeNextAction(host.now());
    const problems = unserved.filter(({ remedy }) => remedy !== undefined);
    const { holds, refused } = this.#effectiveDesired;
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
      written: (file === undefined ? applied : file.version) ?? null,
      last: this.#last ?? null,
      next: { ...next, at: this.#toWallClock(next.at) },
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
      ...(observed?.hashLayout && { hashLayout: observed.hashLayout }),
      ...(omittedServers > 0 && { omittedServers }),
      damped: this.#damped.map((member) => ({ ...member, until: this.#toWallClock(member.until) })),
      process: observed === undefined || proxyError !== undefined ? null : observed.process,
      lingering: observed?.oldWorkers ?? 0,
      counters: { ...counters },
    };
  }

  /** The desired state combined with the file's static servers, without the rejected changes. */
  get #effectiveDesired(): DesiredState {
    return this.#loop.reconciler.file?.effectiveDesired() ?? this.#ctx.desired;
  }

  #judge(view: MembershipView | undefined): Verdicts {
    const { file, observer } = this.#loop.reconciler;
    return this.#table.evaluate(this.#ctx.host.wallClock(), {
      view,
      decidedView: this.#decidedView,
      desired: this.#ctx.desired,
      effective: this.#effectiveDesired,
      text: file?.text,
      reported: observer.observed?.servers,
      proxy: observer.drainTracker.snapshot(),
      isApplied: this.#ctx.state.isApplied(this.#ctx.desired),
      isFileStuck: this.#ctx.state.isIn("validating") || this.#loop.result?.kind === "failed",
    });
  }

  #createAppliedEvent(summary: ReconcileSummary, version?: string): BalancerReconciledEvent {
    const { cause, error, tookMillis, way } = summary;
    const nodes = this.#collectChangedNodes(this.#loop.reconciler.observer.observed);
    // Failed servers are taken out of rotation outside a reconciliation, so the proxy may have been
    // updated before this one started.
    const updateMethod = way === "none" && nodes.length > 0 ? "runtime" : way;
    return {
      kind: "applied",
      balancer: this.#ctx.config.name,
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
