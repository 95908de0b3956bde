import { isObject } from "../../base/json-object.js";
import type { Instant, Millis } from "../../base/units.js";
import type { BalancerConfig } from "../config/config.js";
import type { BalancerOrder, DrainAnswer, Preview } from "../host.js";
import type { Desired, View } from "../model.js";
import { Policy } from "../policy/policy.js";
import type { SettleConfig } from "../policy/warm-up.js";
import { type BalancerStatus, noCounts } from "../report/status.js";
import { Agenda, never } from "./agenda.js";
import { Governor } from "./governor.js";
import { ServiceProber } from "./prober.js";
import { type BalancerParts, Rounds, type Shared } from "./rounds.js";
import { begin } from "./work.js";

/**
 * Minimum interval between policy decisions. View updates within it are coalesced, and the delay is
 * too short to notice.
 */
const decisionGap: Millis = 5;

/**
 * The cooldown after a decision is this multiple of its duration, so that very large pools do not
 * starve the event loop.
 */
const decisionRest = 4;

/** Minimum interval between saves of the policy state, and also the maximum delay of a save. */
const saveGap: Millis = 250;

/** Maximum time that a preview waits for health check results. */
const previewPatience: Millis = 2_000;

const ordered = "an operator's order";

/** The desired state before the first decision. */
const undecided: Desired = { pools: [], version: "", refused: [], holds: [], frozen: true };

/** The resources that belong to a single balancer. */
export type Own = Pick<BalancerParts, "proxy" | "notes" | "carryOut">;

/**
 * The controller for one proxy. It computes the desired state and passes each decision to its
 * {@link ReconcileLoop}.
 *
 * The class does no I/O. Its inputs are cluster views, operator commands, time and task results.
 * Its outputs are tasks and its next wake-up time.
 */
export class Balancer {
  readonly config: BalancerConfig;
  readonly #shared: Shared;
  readonly #parts: BalancerParts;
  readonly #agenda: Agenda;
  readonly #prober: ServiceProber;
  readonly #rounds: Rounds;
  #policy: Policy;
  #view: View | undefined;
  #decideAt = never;
  /** Earliest time of the next decision. Operator commands bypass it. */
  #restsUntil: Instant = Number.NEGATIVE_INFINITY;
  /** The cause of a decision that is waiting for the cooldown to end, or undefined if none is. */
  #putOff: string | undefined;
  #saveAt = never;
  #savedAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(config: BalancerConfig, shared: Shared, own: Own) {
    this.config = config;
    this.#shared = shared;
    const { host } = shared;
    const governor = new Governor(config.governor, config.name);
    this.#parts = { ...own, config, host, governor, counters: noCounts(), desired: undecided };
    this.#policy = this.#recall(shared.config);
    this.#agenda = new Agenda(host);
    this.#agenda.add({ due: () => this.#decideAt, run: () => this.#decideByTime() });
    this.#agenda.add({ due: () => this.#saveAt, run: () => this.#saveMemory() });
    this.#rounds = new Rounds(this.#parts, shared, this.#agenda, () => this.#saveMemory());
    this.#prober = new ServiceProber({
      now: () => host.now(),
      timers: this.#agenda,
      carryOut: own.carryOut,
      onChange: () => this.#decideSoon("a service answered or ceased to"),
    });
    this.#agenda.arm();
  }

  /** Sets a new cluster view. `stagger` delays reloads so that other balancers go first. */
  update(view: View, stagger: Millis): void {
    this.#view = view;
    this.#parts.governor.stagger = stagger;
    this.#decideSoon("members changed");
  }

  order(order: BalancerOrder): string {
    const { name } = this.config;
    switch (order.kind) {
      case "pause":
        this.#rounds.isPaused = true;
        this.#agenda.arm();
        return `${name}: paused, the proxy is left as it is`;
      case "resume":
        this.#rounds.isPaused = false;
        this.#rounds.hasten("resumed");
        return `${name}: resumed`;
      case "apply":
        this.#rounds.sync.forgive();
        this.#rounds.hasten(ordered);
        return `${name}: a round begins${this.#rounds.isPaused ? " when it is resumed" : ""}`;
      default: {
        const words = this.#policy.order(this.#shared.host.now(), order);
        this.#decide(ordered);
        return `${name}: ${words}`;
      }
    }
  }

  drained(node: string): DrainAnswer {
    const { record } = this.#rounds.sync.steering;
    return { balancer: this.config.name, node, ...record.drained(node) };
  }

  /**
   * Resolves when the proxy is in sync with `view`, a reconciliation fails, or `deadline` passes.
   */
  async once(view: View, until: Instant): Promise<void> {
    const before = this.#rounds.result;
    this.#rounds.isPaused = false;
    this.#takeAtOnce(view);
    this.#rounds.pass();
    await this.#agenda.until(until, () => {
      const { result, running, sync } = this.#rounds;
      const { desired } = this.#parts;
      if (result === undefined || result === before || running.has("round")) return false;
      if (result.kind !== "confirmed") return result.kind === "failed" || result.kind === "dry run";
      return result.waits.length === 0 && this.#isDecided && sync.applied === desired.version;
    });
  }

  /**
   * Returns the changes that would be made for `view`. Rejects with OperatorError if the file
   * cannot be rendered.
   */
  async preview(view: View): Promise<Preview> {
    this.#takeAtOnce(view);
    await this.#agenda.until(this.#shared.host.now() + previewPatience, () => this.#isDecided);
    return await new Promise((resolve, reject) => {
      begin(this.#rounds.sync.preview(), this.#parts.carryOut, resolve, reject);
    });
  }

  async stop(): Promise<void> {
    this.#agenda.stop();
    this.#prober.ask([]);
    await this.#agenda.until(never, () => this.#rounds.running.size === 0);
    this.#saveMemory();
  }

  status(): BalancerStatus {
    return this.#rounds.status();
  }

  /** Whether all health checks have a result and the last decision included them. */
  get #isDecided(): boolean {
    return !this.#prober.isOpen && this.#putOff === undefined;
  }

  /** Applies a view without the warm-up. The caller guarantees that the view is complete. */
  #takeAtOnce(view: View): void {
    const settled = { settleTime: 0, settleLimit: 0 };
    if (this.#view === undefined) this.#policy = this.#recall(settled);
    else this.#policy = new Policy(this.config, settled, this.#policy.memory());
    this.#view = { ...view, joined: true };
    this.#decide(ordered);
  }

  #decideSoon(cause: string): void {
    if (this.#agenda.isStopped || this.#putOff !== undefined) return;
    if (this.#shared.host.now() >= this.#restsUntil) this.#decide(cause);
    else {
      this.#putOff = cause;
      this.#decideAt = this.#restsUntil;
      this.#agenda.arm();
    }
  }

  #decideByTime(): void {
    const { frozen } = this.#parts.desired;
    this.#decide(this.#putOff ?? (frozen ? "the warm-up ended" : "time passed"));
  }

  #decide(cause: string): void {
    this.#putOff = undefined;
    this.#decideAt = never;
    if (this.#view === undefined) return;
    const { changed, host } = this.#shared;
    const now = host.now();
    const decision = this.#policy.decide(now, this.#view, this.#prober);
    this.#decideAt = decision.deadline ?? never;
    this.#prober.ask(decision.questions);
    this.#rounds.want(now, decision, cause);
    changed();
    this.#restsUntil = now + Math.max(decisionGap, (1 + decisionRest) * (host.now() - now));
    this.#agenda.arm();
  }

  /** Creates the policy from the state that an earlier process saved, if any. */
  #recall(settle: SettleConfig): Policy {
    const kept = this.#parts.notes.read("policy");
    if (!isObject(kept) || typeof kept.at !== "string") return new Policy(this.config, settle);
    const age = Date.parse(this.#shared.host.wallClock()) - Date.parse(kept.at);
    return new Policy(this.config, settle, kept.memory ?? undefined, age > 0 ? age : 0);
  }

  /**
   * Saves the policy state, throttled with a trailing save. The last change must be saved, or a
   * restart with no reachable members would remove a server that was just added.
   */
  #saveMemory(): void {
    const { host } = this.#shared;
    this.#saveAt = this.#savedAt + saveGap;
    if (host.now() < this.#saveAt && !this.#agenda.isStopped) return;
    this.#saveAt = never;
    this.#savedAt = host.now();
    const memory = this.#policy.memory() ?? null;
    this.#parts.notes.write("policy", { at: host.wallClock(), memory });
  }
}
