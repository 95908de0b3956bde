import type { Timers } from "../../base/timers.js";
import { type Instant, type Millis, seconds } from "../../base/units.js";
import {
  keyOfQuestion,
  type ProbeAnswer,
  type ProbeAnswers,
  type ProbeQuestion,
} from "../policy/decision.js";
import { retryPause } from "./governor.js";
import type { CarryOut } from "./work.js";

/** Interval between checks of a healthy service. */
const refresh: Millis = seconds(2);

/** Backoff range for rechecking an unhealthy service; see {@link retryBackoff}. */
const retry: readonly [Millis, Millis] = [250, seconds(1)];

/** Maximum age of a cached result that is reused when a target is watched again. */
const freshFor: Millis = 500;

/** Time after which the result for an unwatched target is evicted. */
const keptFor: Millis = seconds(10);

/** Maximum number of concurrent checks. Additional checks are queued. */
const maxRunning = 50;

/** Maximum number of tracked services. The result for any further service stays "unknown". */
const maxServices = 10_000;

interface ProbedService {
  readonly question: ProbeQuestion;
  answer: ProbeAnswer;
  /** Fingerprint from the last successful check. */
  mark: string;
  at: Instant;
  isAsked: boolean;
  failures: number;
  /** Time at which the next check is due. */
  next: Instant;
}

const unasked = { answer: "unknown", mark: "", isAsked: false, failures: 0 } as const;

export interface ProberParts {
  now(): Instant;
  readonly timers: Timers;
  readonly carryOut: CarryOut;
  /** Called when a service's result changes. */
  readonly onChange: () => void;
}

/** Periodically health-checks the services that the policy requests. */
export class ServiceProber implements ProbeAnswers {
  readonly #parts: ProberParts;
  /** Tracked services by health check key, at most {@link maxServices}. */
  readonly #services = new Map<string, ProbedService>();
  readonly #waiting = new Set<ProbedService>();
  readonly #running = new Set<ProbedService>();

  constructor(parts: ProberParts) {
    this.#parts = parts;
  }

  answer(question: ProbeQuestion): ProbeAnswer {
    const service = this.#services.get(keyOfQuestion(question));
    return service !== undefined && this.#counts(service) ? service.answer : "unknown";
  }

  mark(question: ProbeQuestion): string | undefined {
    return this.#services.get(keyOfQuestion(question))?.mark;
  }

  /** Whether any watched service has no result yet. */
  get isOpen(): boolean {
    return [...this.#services.values()].some((one) => one.isAsked && one.answer === "unknown");
  }

  /**
   * Replaces the set of watched services. Services that are not in `targets` are no longer checked.
   */
  ask(questions: readonly ProbeQuestion[]): void {
    const now = this.#parts.now();
    const asked = new Set(questions.map(keyOfQuestion));
    for (const [key, service] of this.#services) {
      if (asked.has(key)) continue;
      service.isAsked = false;
      if (!this.#running.has(service) && now - service.at > keptFor) this.#services.delete(key);
    }
    for (const question of questions) this.#want(now, question);
  }

  #want(now: Instant, question: ProbeQuestion): void {
    const key = keyOfQuestion(question);
    let service = this.#services.get(key);
    if (service === undefined) {
      if (this.#services.size >= maxServices) return;
      service = { ...unasked, question, at: now, next: now };
      this.#services.set(key, service);
    }
    if (service.isAsked) return;
    if (!this.#counts(service)) service.answer = "unknown";
    service.isAsked = true;
    service.failures = 0;
    this.#begin(service);
  }

  /** Returns true if the service's result is recent enough to use. */
  #counts({ at, isAsked }: ProbedService): boolean {
    return isAsked || this.#parts.now() - at <= freshFor;
  }

  #begin(service: ProbedService): void {
    if (this.#running.has(service) || !service.isAsked) return;
    if (this.#running.size >= maxRunning) {
      this.#waiting.add(service);
      return;
    }
    this.#running.add(service);
    this.#parts.carryOut({ do: "probe", given: [service.question] }, (outcome) =>
      this.#end(service, "value" in outcome ? outcome.value : undefined),
    );
  }

  #end(service: ProbedService, mark: unknown): void {
    const answers = typeof mark === "string";
    if (answers) service.mark = mark;
    const { now, onChange, timers } = this.#parts;
    this.#running.delete(service);
    service.at = now();
    // Start queued checks. Services that are no longer watched do not take a slot.
    for (const next of this.#waiting) {
      if (this.#running.size >= maxRunning) break;
      this.#waiting.delete(next);
      this.#begin(next);
    }
    const before = service.answer;
    service.answer = answers ? "yes" : "no";
    if (!service.isAsked) return;
    service.next = service.at + (answers ? refresh : retryPause(retry, service.failures));
    service.failures = answers ? 0 : service.failures + 1;
    // Notify first, because setting a timer makes the scheduler treat the input as fully handled.
    if (service.answer !== before) onChange();
    timers.at(service.next, (then) => {
      if (then >= service.next) this.#begin(service);
    });
  }
}
