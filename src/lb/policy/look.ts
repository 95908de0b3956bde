import { compareStrings } from "../../base/compare-texts.js";
import type { Instant, Millis } from "../../base/units.js";
import type { GuardConfig, PoolConfig, ProbeConfig } from "../config/config.js";
import type { Admission, Cause, Hold, Server } from "../model.js";
import type { Candidate, Candidates, Endpoint, Wish } from "./backends.js";
import type { Damping } from "./damping.js";
import {
  keyOfQuestion,
  type ProbeAnswer,
  type ProbeAnswers,
  type ProbeQuestion,
} from "./decision.js";
import type { Overrides } from "./overrides.js";

/** The inputs and outputs of one policy decision for one pool. */
export interface Look {
  readonly pool: PoolConfig;
  readonly guard: GuardConfig;
  /**
   * How long a pool must be stable, with enough other servers, before it releases its held servers.
   */
  readonly settleLimit: Millis;
  readonly now: Instant;
  readonly candidates: Candidates;
  readonly isolated: boolean;
  /**
   * Time at which the agent's last isolation ended, or negative infinity if it was never isolated.
   */
  readonly reconnectedAt: Instant;
  readonly awareness: number;
  readonly probes: ProbeAnswers;
  readonly damping: Damping;
  readonly overrides: Overrides;
  /**
   * Time until which servers restored after a restart are kept although the cluster has not
   * reported their members.
   */
  readonly heardBy: Instant;

  /** The desired servers by key, in no particular order. */
  readonly servers: Map<string, Server>;
  readonly holds: Hold[];
  /** The requested health checks, by {@link healthCheckKey}. */
  readonly questions: Map<string, ProbeQuestion>;
  /** Times at which the decision may change without new input. Past times are ignored. */
  readonly deadlines: (Instant | undefined)[];
  /** Members that failed unexpectedly in this decision. */
  readonly flapped: Set<string>;
}

/** The stateful policy of one pool, either shared or exclusive. */
export interface PoolPolicy {
  /**
   * Writes the pool's desired servers to `ctx`. Returns true if any server is ready other than as a
   * last resort.
   */
  decide(look: Look): boolean;
  /** Releases all held servers and returns their member names, sorted. */
  accept(now: Instant): readonly string[];
  /** Returns the pool's state as JSON, with times relative to `now`. */
  memory(now: Instant): unknown;
}

/** Adds a server to the pool's desired state. */
export function enlist(look: Look, endpoint: Endpoint, admission: Admission, cause: Cause): void {
  const { key, node, ip, port, weight, tags } = endpoint;
  look.servers.set(key, { node, ip, port, weight, tags, admission, cause });
}

/** Reports a hold that keeps `servers` from following cluster membership. */
export function hold(
  look: Look,
  kind: Hold["kind"],
  servers: readonly Endpoint[],
  reason: string,
  until?: Instant,
): void {
  const nodes = [...new Set(servers.map(({ node }) => node))].sort(compareStrings);
  look.holds.push({ pool: look.pool.name, kind, nodes, reason, until });
}

/** Returns a member's requested state with any operator override applied. */
export function wishUnder({ overrides }: Look, { node, wish }: Candidate): Wish {
  const override = overrides.of(node);
  if (override === undefined) return wish;
  if (override === "ready") return "ready";
  return wish === "failed" ? "failed" : "draining";
}

/**
 * Returns the health check target for an endpoint, or undefined if the pool has no health check.
 */
export function serviceAt({ pool }: Look, { ip, port }: Endpoint): ProbeQuestion | undefined {
  return pool.probe && { pool: pool.name, ip, port, probe: pool.probe };
}

/**
 * Requests a health check and returns its latest result. The check repeats until a decision no
 * longer requests it.
 */
export function inquire(look: Look, question: ProbeQuestion | undefined): ProbeAnswer {
  if (question === undefined) return "unknown";
  look.questions.set(keyOfQuestion(question), question);
  return look.probes.answer(question);
}

/** Returns how long a pool waits for a health check result before deciding without it. */
export function patienceFor({ timeout, tries }: ProbeConfig): Millis {
  return timeout * tries + 1_000;
}

/**
 * Returns how long a dead server stays listed as out, which is long enough to close its sessions.
 */
export function lingerFor({ drainLimit }: PoolConfig): Millis {
  return Math.max(drainLimit, 10_000);
}
