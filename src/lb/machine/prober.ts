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

/** A service that answered is asked again after so long, while the question stands. */
const refresh: Millis = seconds(2);

/** A service that did not is asked again sooner, see {@link retryPause}. */
const retry: readonly [Millis, Millis] = [250, seconds(1)];

/** An answer from before the question came up counts if it is not older. */
const freshFor: Millis = 500;

/** An answer that the policy no longer asks for is forgotten then. */
const keptFor: Millis = seconds(10);

/** So many probes run at once, the others wait. */
const maxRunning = 50;

/** So many services are asked for at most; those beyond stay unknown. */
const maxServices = 10_000;

interface ProbedService {
  readonly question: ProbeQuestion;
  answer: ProbeAnswer;
  /** Of the last answer that was a yes. */
  mark: string;
  at: Instant;
  isAsked: boolean;
  failures: number;
  /** When it is to be asked again. */
  next: Instant;
}

const unasked = { answer: "unknown", mark: "", isAsked: false, failures: 0 } as const;

export interface ProberParts {
  now(): Instant;
  readonly timers: Timers;
  readonly carryOut: CarryOut;
  /** Called after an answer that differs from the one before. */
  readonly onChange: () => void;
}

/** Finds out whether services answer, as long as the policy wants to know. */
export class ServiceProber implements ProbeAnswers {
  readonly #parts: ProberParts;
  /** At most {@link maxServices}. */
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

  /** Whether something is asked that has no answer yet. */
  get isOpen(): boolean {
    return [...this.#services.values()].some((one) => one.isAsked && one.answer === "unknown");
  }

  /** All that is to be known from now on; what was asked before and is not here is dropped. */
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

  /** Whether its answer is one to a question that comes up now. */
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
    // Those that the policy no longer asks for take no turn.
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
    // First, since a new timer ends the input.
    if (service.answer !== before) onChange();
    timers.at(service.next, (then) => {
      if (then >= service.next) this.#begin(service);
    });
  }
}
