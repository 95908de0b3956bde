import { compareStrings } from "../../base/compare-texts.js";
import { type Instant, type Millis, minutes } from "../../base/units.js";
import { type BalancerReconciled, maxListedNodes } from "../../observe/deed.js";
import type { MemberRefusal, ProxyObservation } from "../model.js";
import type { Decision } from "../policy/decision.js";
import type { Audit } from "../report/audit.js";
import { PoolTable } from "../report/pool-status.js";
import type { BalancerCondition, BalancerStatus, LastRound, NextAction } from "../report/status.js";
import { unservedIn, unservedText, waitingIn } from "../report/unserved.js";
import type { Round, RoundResult, SyncParts } from "./round.js";
import type { Sync } from "./sync.js";

/**
 * Maximum length of a cause or error in the event history. The log and the status have the full
 * text.
 */
const maxWords = 250;

/** Maximum number of waiting members that the status lists. */
const mostWaits = 100;

/** The reconcile loop's scheduling state, for the status. */
export interface Situation {
  readonly isPaused: boolean;
  readonly isRunning: boolean;
  /** Time at which pending operations are next rechecked. */
  readonly lookAt: Instant;
  readonly reconcileAt: Instant;
}

/** Reports reconciliation results to the log, the audit log and the status. */
export class BalancerReport {
  /** The result of the last reconciliation. */
  result: RoundResult | undefined;
  readonly #parts: SyncParts;
  readonly #sync: Sync;
  readonly #audit: Pick<Audit, "add">;
  readonly #table = new PoolTable();
  readonly #refusals = new RefusalLog();
  readonly #waits = new RefusalLog();
  #damped: Decision["damped"] = [];
  /**
   * Each node's live servers at the last history event, used to detect changes. Bounded by the
   * proxy's server count.
   */
  #shares: ReadonlyMap<string, string> = new Map();
  /** Time at which the balancer's condition last changed. */
  #since: string;
  #last: LastRound | undefined;
  #appliedAt: string | undefined;
  /** The holds that have already been logged, by pool and kind. */
  #held: ReadonlySet<string> = new Set();

  constructor(parts: SyncParts, sync: Sync, audit: Pick<Audit, "add">) {
    this.#parts = parts;
    this.#sync = sync;
    this.#audit = audit;
    this.#since = parts.host.wallClock();
  }

  end(round: Round, result: RoundResult): void {
    const { config, host } = this.#parts;
    const { cause, didSomething, durations, rollback, summary, version, way, wrote } = round;
    const at = host.wallClock();
    if (conditionOf(result) !== conditionOf(this.result)) this.#since = at;
    this.result = result;
    if (result.kind === "confirmed" && (didSomething || !this.#appliedAt)) this.#appliedAt = at;
    const error = result.kind === "failed" ? result.reason : null;
    const isNew = error !== (this.#last?.error ?? null);
    this.#last = {
      at,
      cause,
      result: resultWord(round, result),
      way,
      tookMillis: round.took,
      error,
      failedAt: error === null ? (this.#last?.failedAt ?? null) : at,
      lastError: error ?? this.#last?.lastError ?? null,
    };
    this.#tellHolds();
    this.#log(round, error, isNew);
    if (result.kind === "frozen" || result.kind === "dry run") return;
    if (!didSomething && !isNew) return;
    const deeds = { cause, version, summary, way, wrote, durations, result: result.kind };
    const faults = { error: error ?? undefined, rollback };
    this.#audit.add({ time: at, balancer: config.name, ...deeds, ...faults });
    host.noteRound?.(this.#applied(round, error));
  }

  /** Logs new holds, rejected members and waiting members after a policy decision. */
  decided({ damped, desired }: Decision): void {
    const { log } = this.#parts.host;
    const balancer = this.#parts.config.name;
    this.#damped = damped;
    this.#tellHolds();
    const now = this.#parts.host.now();
    for (const { pool, node, reason } of this.#refusals.take(now, desired.refused)) {
      log.warn({ balancer, pool, member: node, reason }, "member is refused");
    }
    for (const { pool, node, reason } of this.#waits.take(now, waitingIn(desired))) {
      log.info({ balancer, pool, member: node, reason }, "member waits to be served");
    }
  }

  #tellHolds(): void {
    const { holds } = this.#sync.file.allowed();
    for (const { pool, kind, nodes, reason } of holds) {
      if (this.#held.has(`${pool} ${kind}`)) continue;
      const fields = { balancer: this.#parts.config.name, pool, kind, nodes, reason };
      this.#parts.host.log.warn(fields, "pool is held");
    }
    this.#held = new Set(holds.map(({ pool, kind }) => `${pool} ${kind}`));
  }

  status(situation: Situation): BalancerStatus {
    const { config, counters, desired, host } = this.#parts;
    const { applied, file, steering } = this.#sync;
    const { observed } = steering;
    const result = this.result;
    const trouble = observed?.trouble;
    const reason = result?.kind === "failed" ? result.reason : (trouble ?? null);
    const pools = this.#table.pools(host.wallClock(), desired, file.text, observed);
    const unserved = unservedIn(pools);
    const { holds } = file.allowed();
    const isWhole = unserved.length + holds.length + desired.refused.length === 0;
    let condition = conditionOf(result);
    if (situation.isRunning && condition !== "warming up") condition = "working";
    if (condition === "in step" && !isWhole) condition = "waiting";
    return {
      name: config.name,
      kind: config.proxy.kind,
      file: config.file,
      dryRun: config.dryRun,
      condition: situation.isPaused ? "paused" : condition,
      since: this.#since,
      ok: reason === null,
      reason,
      version: desired.frozen ? null : desired.version,
      applied: applied ?? null,
      appliedAt: this.#appliedAt ?? null,
      written: file.version ?? null,
      last: this.#last ?? null,
      next: this.#next(situation),
      waits: [
        ...unserved.slice(0, mostWaits).map(unservedText),
        ...(result?.kind === "confirmed" ? result.waits : []),
      ],
      pools,
      holds: holds.map((hold) => ({ ...hold, until: this.#clock(hold.until) })),
      refused: desired.refused,
      damped: this.#damped.map((one) => ({ ...one, until: this.#clock(one.until) })),
      process: observed === undefined || trouble !== undefined ? null : observed.process,
      lingering: observed?.lingering ?? 0,
      counters: { ...counters },
    };
  }

  #log(round: Round, error: string | null, isNew: boolean): void {
    const { log } = this.#parts.host;
    const { version, cause, way, summary } = round;
    const fields = { balancer: this.#parts.config.name, version, cause };
    if (error !== null && isNew) log.error({ ...fields, error }, "balancer is not in step");
    else if (error === null && isNew) log.info(fields, "balancer recovered");
    if (error !== null || !round.didSomething) return;
    log.info({ ...fields, way, summary, tookMillis: round.took }, "balancer applied a change");
  }

  #applied(round: Round, error: string | null): BalancerReconciled {
    const { applied, steering } = this.#sync;
    const nodes = this.#takeChanged(steering.observed);
    // A failed server may have been evicted before the reconciliation started.
    const way = round.way === "none" && nodes.length > 0 ? "runtime" : round.way;
    return {
      kind: "applied",
      balancer: this.#parts.config.name,
      way,
      took: round.took,
      cause: round.cause.slice(0, maxWords),
      nodes: nodes.slice(0, maxListedNodes),
      count: nodes.length,
      ...(error === null && applied === round.version && { version: applied }),
      ...(error !== null && { failure: error.slice(0, maxWords) }),
    };
  }

  /**
   * Returns the sorted names of the nodes whose live servers changed since the last call. Returns
   * none while the proxy is unreachable.
   */
  #takeChanged(observed: ProxyObservation | undefined): readonly string[] {
    if (observed === undefined || observed.trouble !== undefined) return [];
    const before = this.#shares;
    const now = new Map<string, string>();
    for (const { ip, node, pool, port, state, weight } of observed.servers) {
      if (node === undefined || state === "maint") continue;
      now.set(node, `${now.get(node) ?? ""}${JSON.stringify([pool, ip, port, state, weight])}`);
    }
    this.#shares = now;
    const nodes = new Set([...before.keys(), ...now.keys()]);
    return [...nodes].filter((node) => before.get(node) !== now.get(node)).sort(compareStrings);
  }

  #next(situation: Situation): NextAction | null {
    const result = this.result;
    const { isPaused, isRunning, lookAt, reconcileAt } = situation;
    const nextRound = this.#parts.governor.next(this.#parts.host.now());
    if (isPaused) return { what: "nothing", waitsFor: "gossipd lb resume", at: null };
    if (isRunning) return { what: "the end of the round", waitsFor: "the proxy", at: null };
    if (result?.kind === "waiting") {
      return { what: result.what, waitsFor: result.because, at: this.#clock(result.at) };
    }
    if (result?.kind === "failed") {
      const waitsFor = "a pause after the failure";
      return { what: "try again", waitsFor, at: this.#clock(nextRound) };
    }
    if (nextRound !== undefined) {
      return { what: "a round", waitsFor: "further changes", at: this.#clock(nextRound) };
    }
    if (result?.kind === "dry run" && result.what.length > 0) {
      const what = `it would be done: ${result.what.slice(0, 5).join("; ")}`;
      return { what, waitsFor: "the end of dry_run", at: null };
    }
    if (result?.kind === "confirmed" && result.waits.length > 0) {
      const waitsFor = result.waits.slice(0, 3).join("; ");
      return { what: "look again", waitsFor, at: this.#clock(lookAt) };
    }
    return { what: "look again", waitsFor: "the steady interval", at: this.#clock(reconcileAt) };
  }

  #clock(at: Instant | undefined): string | null {
    if (at === undefined || !Number.isFinite(at)) return null;
    const wall = new Date(Date.parse(this.#parts.host.wallClock()) + at - this.#parts.host.now());
    return Number.isNaN(wall.getTime()) ? null : wall.toISOString();
  }
}

function conditionOf(result: RoundResult | undefined): BalancerCondition {
  if (result === undefined || result.kind === "frozen") return "warming up";
  if (result.kind === "failed" || result.kind === "waiting") return result.kind;
  const open = result.kind === "confirmed" ? result.waits : result.what;
  return open.length > 0 ? "waiting" : "in step";
}

function resultWord({ didSomething }: Round, { kind }: RoundResult): LastRound["result"] {
  if (kind === "failed" || kind === "waiting") return kind;
  return kind === "confirmed" && didSomething ? kind : "nothing to do";
}

/** Minimum interval between log lines about the same member. */
const repeatPause: Millis = minutes(1);

/**
 * Maximum number of members to log per {@link logInterval}, because a peer can invent any number of
 * names.
 */
const mostTold = 100;

/**
 * Rate-limits log lines about rejected members. Each rejection is logged once, and again only if
 * its reason changes, so a member that keeps changing its tags cannot fill the disk. The status
 * always lists all rejections.
 */
export class RefusalLog {
  /**
   * Logged rejections by pool and name. An entry is kept while the member is rejected, and for at
   * least {@link logInterval}.
   */
  readonly #told = new Map<string, { readonly at: Instant; readonly reason: string }>();

  /** Returns the rejections that should be logged now, and marks them as logged. */
  take(now: Instant, refused: readonly MemberRefusal[]): readonly MemberRefusal[] {
    const present = new Set(refused.map(refusalKey));
    let recent = 0;
    for (const [key, { at }] of this.#told) {
      if (now - at < repeatPause) recent += 1;
      else if (!present.has(key)) this.#told.delete(key);
    }
    const fresh = refused.filter((refusal) => {
      const told = this.#told.get(refusalKey(refusal));
      return told === undefined || (told.reason !== refusal.reason && now - told.at >= repeatPause);
    });
    const telling = fresh.slice(0, Math.max(0, mostTold - recent));
    for (const refusal of telling) {
      this.#told.set(refusalKey(refusal), { at: now, reason: refusal.reason });
    }
    return telling;
  }
}

function refusalKey({ pool, node }: MemberRefusal): string {
  return `${pool}\n${node}`;
}
