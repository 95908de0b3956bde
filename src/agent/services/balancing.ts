import { join } from "node:path";
import { asFault, OperatorError, reasonOf } from "../../base/errors.js";
import { lateModule } from "../../base/late-module.js";
import { balancerTag } from "../../base/member.js";
import { type Bytes, type Millis, seconds } from "../../base/units.js";
import type { LbConfig } from "../../lb/config/config.js";
import type { LbHost } from "../../lb/host.js";
import type { LoadBalancer } from "../../lb/load-balancer.js";
import type { LbStatus } from "../../lb/report/status.js";
import type { Serf } from "../../serf/serf.js";
import { type schedule, within } from "../../system/timers.js";
import { lbMembers } from "../member/member-list.js";
import type { TagKeeper } from "../member/tag-keeper.js";

/** How often the agent looks at its own health, which changes without a word. */
const healthInterval: Millis = seconds(1);

/** How long a start waits for another process that has the state folder, a pass that is just ending. */
const openLimit: Millis = seconds(3);

/** How long the agent's end waits for a round that is under way; what is cut off is repaired at the next start. */
const stopLimit: Millis = seconds(5);

export interface BalancingParts extends Pick<LbHost, "log" | "now" | "noteRound" | "proxies"> {
  readonly schedule: typeof schedule;
  readonly serf: Pick<Serf, "health" | "local" | "members" | "suspects">;
  /** False while the agent may not know all members. */
  readonly isJoined: () => boolean;
  readonly tags: Pick<TagKeeper, "cover">;
}

/** What is loaded and open while there is something to balance. */
interface Open {
  readonly config: LbConfig;
  readonly loadBalancer: LoadBalancer;
  readonly questions: typeof import("../../lb/questions.js");
}

/**
 * The load balancer's part inside the agent: it is shown the members whenever anything about them has
 * changed, suspicions included, and answers for itself when members ask.
 *
 * Nothing of src/lb is loaded before there is a configuration for it.
 */
export class Balancing {
  readonly #parts: BalancingParts;
  #open: Open | undefined;
  /** Changes of the configuration, one after the other. */
  #changing: Promise<void> = Promise.resolve();
  #isDirty = false;
  #isRunning = false;
  #stopped: Promise<void> | undefined;
  #cancelTick: () => void = () => {};
  #toldHealth = "";

  constructor(parts: BalancingParts) {
    this.#parts = parts;
  }

  /** Opens what `config` says, if there is any. Rejects with {@link OperatorError}. */
  async open(config: LbConfig | undefined): Promise<void> {
    this.#open = config && (await this.#opened(config));
  }

  /** Begins to show the members: the agent is one of them from now on. */
  start(): void {
    this.#isRunning = true;
    this.#announce();
    this.#tick();
  }

  /** What can be read of the members has changed. Returns at once. */
  noteChange(): void {
    if (this.#open === undefined || this.#isDirty) return;
    this.#isDirty = true;
    setImmediate(() => this.#show());
  }

  /**
   * Takes over another configuration, or refuses it, as the log says: then the one from before stays.
   * `read` rejects with {@link OperatorError}.
   */
  reload(read: () => Promise<LbConfig | undefined>): Promise<void> {
    const { log } = this.#parts;
    this.#changing = this.#changing.then(async () => {
      try {
        await this.#replace(await read());
      } catch (thrown) {
        if (!(thrown instanceof OperatorError)) throw thrown;
        const message =
          this.#open === undefined
            ? "load balancer configuration refused"
            : "load balancer configuration refused, the old one stays";
        for (const reason of thrown.message.split("\n")) log.error({ reason }, message);
      }
    });
    return this.#changing;
  }

  /** The answer to a query about load balancing; undefined if it is for others. */
  answer(name: string, payload: Bytes): string | undefined {
    const open = this.#upToDate();
    return open?.questions.answerQuestion(open.loadBalancer, name, payload, this.#parts.now());
  }

  /** Carries out an order, which is a text of JSON; says in one line what was done. Throws OperatorError. */
  order(text: string): string {
    const open = this.#upToDate();
    if (open === undefined) throw new OperatorError("no load balancer is kept here");
    return open.loadBalancer.order(open.questions.parseOrder(text, this.#parts.now()));
  }

  /** Whether a balancer of this agent sends requests to its own member. */
  get servesItself(): boolean {
    if (this.#open === undefined || this.#stopped !== undefined) return false;
    const { loadBalancer } = this.#open;
    if (!loadBalancer.mayServeItself) return false;
    return loadBalancer.drained(this.#parts.serf.local.name).some(({ state }) => state !== "out");
  }

  /** Of the balancers that are kept; not of those that only say what they would do. */
  get names(): readonly string[] {
    return this.#open?.loadBalancer.names ?? [];
  }

  /** How it does; undefined if nothing is balanced. */
  get status(): LbStatus | undefined {
    return this.#open?.loadBalancer.status();
  }

  /** The file with all that is to be said, for `info`; undefined if nothing is balanced. */
  get statusFile(): string | undefined {
    return this.#open && join(this.#open.config.stateDir, "status.json");
  }

  /**
   * Shows nothing more, and ends what is under way: the proxies stay as they are. So it comes before
   * the leave, after which what the agent sees of others would be worth nothing. Later calls wait for the first.
   */
  stop(): Promise<void> {
    this.#stopped ??= this.#close();
    return this.#stopped;
  }

  /** A member that asks has often just changed something. undefined: nothing is balanced. */
  #upToDate(): Open | undefined {
    if (this.#open === undefined || this.#stopped !== undefined) return undefined;
    if (this.#isDirty) this.#show();
    return this.#open;
  }

  async #close(): Promise<void> {
    this.#cancelTick();
    // A change of the configuration that is under way may open another load balancer.
    const ended = this.#changing.then(() => this.#open?.loadBalancer.stop());
    if (!(await within(stopLimit, ended))) {
      this.#parts.log.warn({}, "load balancer is cut off in the middle of a round");
    }
  }

  async #opened(config: LbConfig): Promise<Open> {
    const { LoadBalancer } = await lateModule(() => import("../../lb/load-balancer.js"));
    const questions = await lateModule(() => import("../../lb/questions.js"));
    const host: LbHost = {
      ...this.#parts,
      wallClock: () => new Date().toISOString(),
      after: this.#parts.schedule,
      claim: (text) => this.#claim(text),
    };
    const loadBalancer = await LoadBalancer.open(config, host, "keep", openLimit);
    return { config, loadBalancer, questions };
  }

  async #replace(config: LbConfig | undefined): Promise<void> {
    const before = this.#open;
    if (this.#stopped !== undefined) return;
    // Selectors and all else that is no JSON are made of texts that are.
    if (JSON.stringify(config) === JSON.stringify(before?.config)) return;
    const { log } = this.#parts;
    // Both have the same state folder, and may have the same files.
    this.#open = undefined;
    await before?.loadBalancer.stop();
    if (this.#stopped !== undefined) return;
    try {
      this.#open = config && (await this.#opened(config));
      log.info({ balancers: this.names.join(",") }, "load balancer configuration taken over");
    } catch (thrown) {
      this.#open = before && (await this.#openedAgain(before.config));
      throw thrown;
    } finally {
      // Other balancers would go on counting on a member that takes no part in the election any more.
      if (before?.config.virtualIp && !this.#open?.config.virtualIp) this.#claim("");
      this.#announce();
      this.noteChange();
    }
  }

  /** undefined if that fails: the next configuration that is read is opened then, also the same one. */
  async #openedAgain(config: LbConfig): Promise<Open | undefined> {
    try {
      return await this.#opened(config);
    } catch (thrown) {
      const fields = { reason: asFault(thrown).message };
      this.#parts.log.error(fields, "load balancer cannot go on, the proxies stay as they are");
      return undefined;
    }
  }

  #announce(): void {
    const { log, tags } = this.#parts;
    if (!this.#isRunning || this.#stopped !== undefined) return;
    // No member has to wait for one that only says what it would do.
    tags.cover(new Map([[balancerTag, this.names.join(",")]])).catch((thrown: unknown) => {
      const reason = reasonOf(thrown);
      log.warn({ reason }, "tag balancer cannot be set, drains do not wait for us");
    });
  }

  #claim(text: string): void {
    const { log, tags } = this.#parts;
    tags.cover(new Map([["vip", text]])).catch((thrown: unknown) => {
      log.error({ reason: reasonOf(thrown) }, "tag vip cannot be set, others may take the address");
    });
  }

  #tick(): void {
    this.#cancelTick = this.#parts.schedule(healthInterval, () => {
      if (this.#open !== undefined && this.#health() !== this.#toldHealth) this.noteChange();
      this.#tick();
    });
  }

  #health(): string {
    const { now, serf } = this.#parts;
    return JSON.stringify(serf.health(now()));
  }

  #show(): void {
    this.#isDirty = false;
    if (this.#open === undefined || !this.#isRunning || this.#stopped !== undefined) return;
    this.#toldHealth = this.#health();
    const { loadBalancer } = this.#open;
    const { isJoined, now, serf } = this.#parts;
    const members = lbMembers(serf);
    // A member that is alone may be told later which to join: what was served before its start stays till then,
    // unless it serves itself.
    const joined = (members.length > 1 || loadBalancer.mayServeItself) && isJoined();
    loadBalancer.update({ self: serf.local.name, members, health: serf.health(now()), joined });
  }
}
