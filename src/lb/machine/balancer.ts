import { isObject } from "../../base/json-object.js";
import { TimerQueue } from "../../base/timers.js";
import type { Instant, Millis } from "../../base/units.js";
import type { BalancerConfig, LbConfig } from "../config/config.js";
import type { BalancerOrder, DrainAnswer, LbHost, Preview } from "../host.js";
import type { Desired, View } from "../model.js";
import type { Decision } from "../policy/decision.js";
import { Policy } from "../policy/policy.js";
import type { Notes, Proxy } from "../proxy.js";
import type { Audit } from "../report/audit.js";
import { BalancerReport } from "../report/balancer-report.js";
import type { BalancerStatus } from "../report/status.js";
import { Agenda } from "./agenda.js";
import { difference, wantsSame } from "./desired-difference.js";
import { Governor } from "./governor.js";
import { ServiceProber } from "./prober.js";
import { type Counters, noCounts, Round, type RoundResult, rounded } from "./round.js";
import { ServiceRecord } from "./service-record.js";
import { Sync } from "./sync.js";
import { begin, type CarryOut, type Work } from "./work.js";

/** Views that come closer together are decided upon together; below what a person or a budget notices. */
const decisionGap: Millis = 5;

/** ... and so many times as long as the last decision took: a pool of thousands leaves time for all else. */
const decisionRest = 4;

/** A proxy's own wish to be looked at again is not followed faster. */
const shortestLook: Millis = 20;

/** ... and this is how often what is under way is looked at if the proxy has no wish. */
const usualLook: Millis = 500;

/** What the policy remembers is kept at most so often, and never later. */
const saveGap: Millis = 250;

/** Services that a preview asks are waited for at most so long. */
const previewPatience: Millis = 2_000;

/** What a balancer does by time, besides the governor's rounds. */
const items = ["decide", "save", "look", "reconcile", "watch"] as const;
type Item = (typeof items)[number];

/** What a balancer shares with the others of its process. */
export interface Shared {
  readonly config: LbConfig;
  readonly host: Pick<LbHost, "after" | "log" | "noteRound" | "now" | "wallClock">;
  /** Only to look: nothing is done by itself. */
  readonly purpose: "keep" | "look";
  readonly audit: Pick<Audit, "add">;
  /** Something in {@link Balancer.status} is another than before. */
  readonly changed: () => void;
}

/** What a balancer alone has. */
export interface Own {
  readonly proxy: Pick<Proxy, "plan" | "populated" | "shape">;
  readonly notes: Notes;
  readonly carryOut: CarryOut;
}

const frozenDesired: Desired = {
  pools: [],
  version: "",
  refused: [],
  holds: [],
  frozen: true,
};

/** What is waited for by those who call. */
interface Wait {
  readonly isOver: () => boolean;
  readonly end: Instant;
  readonly goOn: () => void;
}

/**
 * The machine around one proxy: when something is decided, done, looked at and tried again.
 *
 * It does no I/O. In come views of the cluster, orders, time, and what became of its tasks; out go the tasks
 * ({@link CarryOut}) and the instant at which it wants to be woken.
 */
export class Balancer {
  readonly config: BalancerConfig;
  readonly #shared: Shared;
  readonly #own: Own;
  readonly #governor: Governor;
  readonly #counters: Counters = noCounts();
  readonly #timers = new TimerQueue();
  readonly #prober: ServiceProber;
  readonly #sync: Sync;
  readonly #report: BalancerReport;
  readonly #record = new ServiceRecord();
  readonly #agenda: Agenda<Item>;
  /** What goes on beside each other, each at most once. */
  readonly #running = new Set<"round" | "rescue" | "watch">();
  /** At most one per call from outside. */
  #waits: readonly Wait[] = [];
  #policy: Policy;
  #view: View | undefined;
  #decision: Decision | undefined;
  /** Before that it is not decided again, unless an operator wants it. */
  #restsUntil: Instant = Number.NEGATIVE_INFINITY;
  /** Why a decision is to be made soon; undefined: only time may change something. */
  #question: string | undefined;
  #stagger: Millis = 0;
  #cause = "start";
  #isRescueWanted = false;
  #isPaused = false;
  #isStopped = false;
  #savedAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(config: BalancerConfig, shared: Shared, own: Own) {
    this.config = config;
    this.#shared = shared;
    this.#own = own;
    const { host } = shared;
    const { carryOut, notes, proxy } = own;
    this.#policy = this.#recall(shared.config);
    this.#governor = new Governor(config.governor, config.name);
    this.#prober = new ServiceProber({
      now: () => host.now(),
      timers: this.#timers,
      carryOut: (task, done) =>
        carryOut(task, (outcome) => {
          done(outcome);
          this.#arm();
        }),
      onChange: () => this.#decideSoon("a service answered or ceased to"),
    });
    this.#sync = new Sync({
      config,
      proxy,
      notes,
      governor: this.#governor,
      counters: this.#counters,
      host,
      desired: () => this.#desired,
      stagger: () => this.#stagger,
    });
    this.#report = new BalancerReport(config, host, shared.audit, this.#counters, this.#sync);
    this.#agenda = new Agenda(host, () => this.#wake());
    if (shared.purpose === "look") this.#isPaused = true;
    else for (const item of ["watch", "reconcile"] as const) this.#agenda.put(item, host.now());
    this.#arm();
  }

  /** `stagger`: how long other balancers go before with reloads. */
  update(view: View, stagger: Millis): void {
    this.#view = view;
    this.#stagger = stagger;
    this.#decideSoon("members changed");
  }

  order(order: BalancerOrder): string {
    const { name } = this.config;
    switch (order.kind) {
      case "pause":
        this.#isPaused = true;
        this.#arm();
        return `${name}: paused, the proxy is left as it is`;
      case "resume":
        this.#isPaused = false;
        this.#hasten("resumed");
        return `${name}: resumed`;
      case "apply":
        this.#sync.forgive();
        this.#hasten("an operator's order");
        return `${name}: a round begins${this.#isPaused ? " when it is resumed" : ""}`;
      default: {
        const words = this.#policy.order(this.#shared.host.now(), order);
        this.#decide("an operator's order");
        return `${name}: ${words}`;
      }
    }
  }

  drained(node: string): DrainAnswer {
    const { name: balancer } = this.config;
    return { balancer, node, ...this.#record.drained(node, this.#sync.observed) };
  }

  /** Resolves when the proxy is in step with `view`, a round has failed, or it is `until`. */
  async once(view: View, until: Instant): Promise<void> {
    const before = this.#report.result;
    this.#isPaused = false;
    this.#takeAtOnce(view);
    if (!this.#running.has("round")) this.#pass(this.#cause);
    await this.#until(until, () => {
      const result = this.#report.result;
      if (result === before || this.#running.has("round")) return false;
      if (result?.kind !== "confirmed")
        return result?.kind === "failed" || result?.kind === "dry run";
      const isOpen = result.waits.length > 0 || this.#prober.isOpen;
      return !isOpen && this.#sync.applied === this.#desired.version;
    });
  }

  /** What would be done for `view`; nothing is. Rejects with OperatorError when the file cannot be rendered. */
  async preview(view: View): Promise<Preview> {
    this.#takeAtOnce(view);
    await this.#until(this.#shared.host.now() + previewPatience, () => !this.#prober.isOpen);
    const { name: balancer, file } = this.config;
    return await new Promise((resolve, reject) => {
      const done = (seen: Omit<Preview, "balancer" | "file">): void =>
        resolve({ balancer, file, ...seen });
      begin(this.#sync.preview(), this.#own.carryOut, done, reject);
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#agenda.stop();
    this.#prober.ask([]);
    await this.#until(Number.POSITIVE_INFINITY, () => this.#running.size === 0);
    this.#saveMemory();
  }

  status(): BalancerStatus {
    return this.#report.status({
      decision: this.#decision,
      isPaused: this.#isPaused,
      isRunning: this.#running.has("round"),
      nextRound: this.#governor.next(this.#shared.host.now()),
      lookAt: this.#agenda.at("look"),
      reconcileAt: this.#agenda.at("reconcile"),
    });
  }

  get #desired(): Desired {
    return this.#decision?.desired ?? frozenDesired;
  }

  /** Without the warm-up: who asks knows that the view is whole. */
  #takeAtOnce(view: View): void {
    const settled = { settleTime: 0, settleLimit: 0 };
    this.#policy =
      this.#decision === undefined
        ? this.#recall(settled)
        : new Policy(this.config, settled, this.#policy.memory());
    this.#view = { ...view, joined: true };
    this.#decide("an operator's order");
  }

  #decideSoon(cause: string): void {
    if (this.#isStopped || this.#question !== undefined) return;
    if (this.#shared.host.now() >= this.#restsUntil) {
      this.#decide(cause);
      return;
    }
    this.#question = cause;
    this.#agenda.put("decide", this.#restsUntil);
    this.#arm();
  }

  #decide(cause: string): void {
    this.#question = undefined;
    this.#agenda.put("decide", undefined);
    if (this.#view === undefined) return;
    const now = this.#shared.host.now();
    const before = this.#decision?.desired;
    const decision = this.#policy.decide(now, this.#view, this.#prober);
    this.#decision = decision;
    this.#agenda.put("decide", decision.deadline);
    this.#prober.ask(decision.questions);
    const { desired } = decision;
    this.#report.decided(desired);
    if (!wantsSame(before, desired)) {
      const { servers, lessens } = difference(before, desired);
      this.#governor.changed(now, servers);
      this.#cause = cause;
      if (lessens && !desired.frozen) this.#rescue();
    }
    this.#shared.changed();
    const end = this.#shared.host.now();
    this.#restsUntil = now + Math.max(decisionGap, (1 + decisionRest) * (end - now));
    this.#arm();
  }

  #hasten(cause: string): void {
    this.#cause = cause;
    this.#governor.changed(this.#shared.host.now(), 0);
    this.#arm();
  }

  /** Ends every input: who waited goes on, and one timer is set. */
  #arm(): void {
    const now = this.#shared.host.now();
    const over = this.#waits.filter(({ end, isOver }) => now >= end || isOver());
    this.#waits = this.#waits.filter((wait) => !over.includes(wait));
    for (const { goOn } of over) goOn();
    if (this.#isStopped) return;
    const timers = this.#timers.deadline() ?? Number.POSITIVE_INFINITY;
    if (this.#running.has("round")) this.#agenda.arm(["decide", "save", "look"], timers);
    else if (this.#isPaused) this.#agenda.arm(["decide", "save", "watch"], timers);
    else this.#agenda.arm(items, Math.min(timers, this.#governor.next(now) ?? timers));
  }

  #until(end: Instant, isOver: () => boolean): Promise<void> {
    return new Promise((goOn) => {
      this.#waits = [...this.#waits, { end, isOver, goOn }];
      if (Number.isFinite(end)) this.#timers.at(end, () => {});
      this.#arm();
    });
  }

  #wake(): void {
    if (this.#isStopped) return;
    const now = this.#shared.host.now();
    this.#timers.runDue(now);
    if (this.#agenda.isDue("decide", now)) {
      this.#decide(this.#question ?? (this.#desired.frozen ? "the warm-up ended" : "time passed"));
    }
    if (this.#agenda.isDue("save", now)) this.#saveMemory();
    if (!this.#running.has("round")) this.#beginDue(now);
    else if (this.#agenda.isDue("look", now)) {
      this.#agenda.put("look", now + usualLook);
      if (this.#sync.isBusy) this.#rescue();
    }
    this.#arm();
  }

  /** What is most urgent of all that is due, while no round is under way. */
  #beginDue(now: Instant): void {
    const isDue = (item: Item): boolean => !this.#isPaused && this.#agenda.isDue(item, now);
    const result = this.#report.result?.kind;
    const round = this.#governor.next(now);
    if (!this.#isPaused && round !== undefined && round <= now) this.#pass(this.#cause);
    else if (isDue("look") && result === "failed") {
      // The next try comes later and later; what is under way does not wait for it.
      this.#agenda.put("look", undefined);
      this.#rescue();
    } else if (isDue("look")) {
      this.#pass(result === "waiting" ? this.#cause : "something was under way");
    } else if (isDue("reconcile")) {
      this.#pass(this.#view === undefined ? "start" : "steady look");
    } else if (this.#agenda.isDue("watch", now)) {
      this.#agenda.put("watch", now + this.#shared.config.watchInterval);
      this.#watch();
    }
  }

  #start<T>(
    what: "round" | "rescue" | "watch",
    work: Work<T>,
    end: (result: T) => void,
    carryOut = this.#own.carryOut,
  ): void {
    this.#running.add(what);
    begin(work, carryOut, (result) => {
      this.#running.delete(what);
      const { observed } = this.#sync;
      if (observed !== undefined) this.#record.note(observed);
      end(result);
      this.#arm();
    });
  }

  /** At most one at a time; what comes meanwhile makes one more. */
  #rescue(): void {
    if (this.#isPaused || this.#isStopped) return;
    this.#isRescueWanted = this.#running.has("rescue");
    if (this.#isRescueWanted) return;
    this.#start("rescue", this.#sync.rescue(), () => {
      const isRunning = this.#running.has("round");
      if (this.#isRescueWanted) this.#rescue();
      else if (isRunning || this.#report.result?.kind === "failed") {
        this.#agenda.put("look", this.#soon() ?? (isRunning ? this.#agenda.at("look") : undefined));
      }
    });
  }

  /** When what no round could end is looked at. */
  #soon(): Instant | undefined {
    const { lookAgain } = this.#sync;
    return lookAgain === undefined
      ? undefined
      : this.#shared.host.now() + Math.max(shortestLook, lookAgain);
  }

  /** Looks whether all is as it was left, and begins a round if not. */
  #watch(): void {
    if (this.#running.has("watch")) return;
    const before = this.#sync.observed;
    this.#start("watch", this.#sync.look(), (what) => {
      const { observed } = this.#sync;
      if (before?.trouble !== undefined && observed?.trouble === undefined) {
        this.#hasten("the proxy answers again");
      } else if (what !== undefined && this.#report.result?.kind !== "failed") {
        this.#hasten(`drift: ${what}`);
      }
      if (what !== undefined || observed !== before) this.#shared.changed();
    });
  }

  /** One round. */
  #pass(cause: string): void {
    const { config, host } = this.#shared;
    const round = new Round(cause);
    const began = host.now();
    this.#governor.begin();
    // If the checker takes long, drains go on beside it.
    this.#agenda.put("look", began + usualLook);
    this.#report.begin();
    const carryOut: CarryOut = (task, done) => {
      const start = host.now();
      this.#own.carryOut(task, (outcome) => {
        round.noteSpent(task.do, host.now() - start);
        done(outcome);
      });
    };
    const end = (result: RoundResult): void => {
      const now = host.now();
      round.took = rounded(now - began);
      this.#governor.end(now, result.kind !== "failed");
      this.#agenda.put("reconcile", now + config.interval);
      this.#agenda.put("watch", now + config.watchInterval);
      this.#agenda.put("look", this.#nextLook(now, result));
      this.#report.end(round, result);
      this.#saveMemory();
      this.#shared.changed();
    };
    this.#start("round", this.#sync.pass(round), end, carryOut);
  }

  #nextLook(now: Instant, result: RoundResult): Instant | undefined {
    const soon = this.#soon();
    if (result.kind === "waiting") return Math.min(result.at, soon ?? result.at);
    if (result.kind === "failed") return soon;
    if (result.kind !== "confirmed") return undefined;
    if (result.lookAgain === undefined && result.waits.length === 0) return undefined;
    return now + Math.max(shortestLook, result.lookAgain ?? usualLook);
  }

  /** With what an earlier process remembered. */
  #recall(settle: Pick<LbConfig, "settleTime" | "settleLimit">): Policy {
    const kept = this.#own.notes.read("policy");
    if (!isObject(kept) || typeof kept.at !== "string") return new Policy(this.config, settle);
    const age = Date.parse(this.#shared.host.wallClock()) - Date.parse(kept.at);
    return new Policy(this.config, settle, kept.memory ?? undefined, age > 0 ? age : 0);
  }

  /**
   * Not in each of many rounds that follow each other, but soon after the last: a server that is admitted and
   * not remembered would be taken out by a restart that hears of nobody.
   */
  #saveMemory(): void {
    const { host } = this.#shared;
    const next = this.#savedAt + saveGap;
    if (host.now() < next && !this.#isStopped) {
      this.#agenda.put("save", next);
      this.#arm();
      return;
    }
    this.#agenda.put("save", undefined);
    this.#savedAt = host.now();
    const memory = this.#policy.memory() ?? null;
    this.#own.notes.write("policy", { at: host.wallClock(), memory });
  }
}
