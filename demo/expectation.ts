import type { Instant, Millis } from "../src/base/units.ts";

/** The expected backends: the `ip:port` of each web node, by name. */
export type ExpectedServers = ReadonlyMap<string, string>;

/** An action on a web node. Every kind except `kill` is graceful. */
export interface DemoStep {
  readonly kind: "add" | "stop" | "kill" | "restart";
  readonly name: string;
}

/** A step plus the node's address, if the step starts it. */
export type ClusterChange = DemoStep & { readonly address?: string };

/** Returns the expected backends after `change`. */
export function applyChange(expected: ExpectedServers, change: ClusterChange): ExpectedServers {
  const next = new Map(expected);
  if (change.address === undefined) next.delete(change.name);
  else next.set(change.name, change.address);
  return next;
}

/** Timing parameters of Serf's LAN profile. */
const lan = { probe: 1_000, suspicionFactor: 4, coalesce: 3_000 } as const;

/** Time allowed for a handler to query its agent, validate the config and reload the proxy. */
const handlerBudget: Millis = 3_000;

/**
 * Returns the maximum time for the balancer to converge after a change, in a cluster of `members`
 * that includes the balancer's agent.
 *
 * A graceful change is known immediately, so only the start or leave, event coalescing and the
 * handler count. A crash must first be detected: in the worst probe order every member has probed
 * the dead node after 2n - 3 periods, plus one for the probe to fail. The suspicion timeout
 * follows, at its minimum once peers have confirmed it (SWIM section 4.3, Lifeguard).
 */
export function getConvergenceTimeout(kind: DemoStep["kind"], members: number): Millis {
  const reactionTime = lan.coalesce + handlerBudget;
  if (kind !== "kill") return reactionTime + 6_000;
  const rounds = 2 * members - 3 + 1;
  const suspicion = lan.suspicionFactor * Math.max(1, Math.log10(members)) * lan.probe;
  return rounds * lan.probe + suspicion + reactionTime;
}

/** Returns one message for each address in which `served` differs from `expected`. */
export function diffServers(expected: ExpectedServers, served: readonly string[]): string[] {
  const known = new Set(expected.values());
  const missing = [...expected].filter(([, address]) => !served.includes(address));
  return [
    ...missing.map(([name, address]) => `${name} (${address}) is missing`),
    ...served
      .filter((address) => !known.has(address))
      .map((address) => `${address} should have been removed`),
  ];
}

/** Maximum number of error messages retained. */
const maxErrors = 10;

/** How long the balancer may fail to report its backends, for example during a reload. */
const maxUnresponsiveTime: Millis = 2_000;

/**
 * Checks a balancer's backends after one change. They must match the expected set within `timeout`
 * and stay that way. Backends that the change does not affect must never be missing.
 */
export class ConvergenceChecker {
  readonly expected: ExpectedServers;
  /** Distinct error messages, at most {@link maxErrors}. */
  readonly errors: string[] = [];
  convergedAt: Instant | undefined;
  readonly startedAt: Instant;
  readonly timeout: Millis;
  readonly #unaffected: ExpectedServers;
  #lastResponseAt: Instant;

  constructor(
    before: ExpectedServers,
    expected: ExpectedServers,
    startedAt: Instant,
    timeout: Millis,
  ) {
    this.expected = expected;
    this.#unaffected = new Map(
      [...expected].filter(([name, address]) => before.get(name) === address),
    );
    this.startedAt = startedAt;
    this.#lastResponseAt = startedAt;
    this.timeout = timeout;
  }

  /** Time taken to converge, or undefined if the balancer has not converged yet. */
  get convergedAfter(): Millis | undefined {
    return this.convergedAt === undefined ? undefined : this.convergedAt - this.startedAt;
  }

  /** Checks one observation. `served` is undefined if the balancer did not respond. */
  observe(now: Instant, served: readonly string[] | undefined): void {
    if (served === undefined) {
      if (now - this.#lastResponseAt > maxUnresponsiveTime)
        this.#recordError("the proxy is not responding");
      return;
    }
    this.#lastResponseAt = now;
    const mismatches = diffServers(this.expected, served);
    if (this.convergedAt !== undefined) {
      for (const difference of mismatches) this.#recordError(`after converging, ${difference}`);
    } else if (mismatches.length === 0) {
      this.convergedAt = now;
    } else {
      this.#checkTransition(now, mismatches, served);
    }
  }

  #checkTransition(now: Instant, mismatches: readonly string[], served: readonly string[]): void {
    for (const [name, address] of this.#unaffected) {
      if (!served.includes(address))
        this.#recordError(`${name} (${address}) was removed during an unrelated change`);
    }
    if (now - this.startedAt <= this.timeout) return;
    for (const difference of mismatches)
      this.#recordError(
        `did not converge within ${Math.round(this.timeout / 1_000)} s: ${difference}`,
      );
  }

  #recordError(message: string): void {
    if (this.errors.length < maxErrors && !this.errors.includes(message)) this.errors.push(message);
  }
}
