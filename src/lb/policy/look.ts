import { compareTexts } from "../../base/compare-texts.js";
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

/** One decision of one pool: what its rules look at, and where they write what they decide. */
export interface Look {
  readonly pool: PoolConfig;
  readonly guard: GuardConfig;
  /** A pool lets go what it holds when it stood still for so long and has enough without it. */
  readonly settleLimit: Millis;
  readonly now: Instant;
  readonly candidates: Candidates;
  readonly isolated: boolean;
  /** When the agent's last isolation ended; negative infinity if there was none. */
  readonly reconnectedAt: Instant;
  readonly awareness: number;
  readonly probes: ProbeAnswers;
  readonly damping: Damping;
  readonly overrides: Overrides;
  /** Until then a pool keeps the servers from before a restart whose members the group has not named since. */
  readonly heardBy: Instant;

  /** By key, in no particular order. */
  readonly servers: Map<string, Server>;
  readonly holds: Hold[];
  /** By {@link keyOfQuestion}. */
  readonly questions: Map<string, ProbeQuestion>;
  /** When time alone may change something; instants that are past do not count. */
  readonly deadlines: (Instant | undefined)[];
  /** Members that were lost just now, and not as planned. */
  readonly flapped: Set<string>;
}

/** One pool of either kind, and what it remembers of what it served. */
export interface PoolPolicy {
  /** Returns whether a server is ready, and not only for want of a better one. */
  decide(look: Look): boolean;
  /** Ends what is held; returns the members whom that concerns, sorted. */
  accept(now: Instant): readonly string[];
  /** JSON, with times relative to `now`. */
  memory(now: Instant): unknown;
}

/** Puts a server into the pool. */
export function enlist(look: Look, endpoint: Endpoint, admission: Admission, cause: Cause): void {
  const { key, node, ip, port, weight, tags } = endpoint;
  look.servers.set(key, { node, ip, port, weight, tags, admission, cause });
}

/** Says why the pool is not what these members say. */
export function hold(
  look: Look,
  kind: Hold["kind"],
  servers: readonly Endpoint[],
  reason: string,
  until?: Instant,
): void {
  const nodes = [...new Set(servers.map(({ node }) => node))].sort(compareTexts);
  look.holds.push({ pool: look.pool.name, kind, nodes, reason, until });
}

/** What a member wants, under what the operator wants of it. */
export function wishUnder({ overrides }: Look, { node, wish }: Candidate): Wish {
  const override = overrides.of(node);
  if (override === undefined) return wish;
  if (override === "ready") return "ready";
  return wish === "failed" ? "failed" : "draining";
}

/** The question whether the service there answers; undefined if the pool has no probe. */
export function serviceAt({ pool }: Look, { ip, port }: Endpoint): ProbeQuestion | undefined {
  return pool.probe && { pool: pool.name, ip, port, probe: pool.probe };
}

/** The answer as far as it is known. The prober goes on asking until a decision asks no more. */
export function inquire(look: Look, question: ProbeQuestion | undefined): ProbeAnswer {
  if (question === undefined) return "unknown";
  look.questions.set(keyOfQuestion(question), question);
  return look.probes.answer(question);
}

/** How long a pool waits for an answer before it decides without it. */
export function patienceFor({ timeout, tries }: ProbeConfig): Millis {
  return timeout * tries + 1_000;
}

/** How long a server that is dead is listed as out: its sessions are ended by then. */
export function lingerFor({ drainLimit }: PoolConfig): Millis {
  return Math.max(drainLimit, 10_000);
}
