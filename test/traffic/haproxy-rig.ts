import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { OperatorError } from "../../src/base/errors.js";
import { pause } from "../../src/kit/waiting.js";
import type { BalancerConfig } from "../../src/lb/config/config.js";
import { decodeLbConfig } from "../../src/lb/config/config-file.js";
import { HaproxyDriver } from "../../src/lb/haproxy/haproxy.js";
import type {
  AdminState,
  DesiredState,
  ProxyObservation,
  ProxyPlan,
  Server,
} from "../../src/lb/model.js";
import type { StateStore } from "../../src/lb/proxy.js";
import { RecordedLog } from "../support/recorded-log.js";
import type { HaproxyPlace } from "./support/haproxy.js";

export interface Member {
  readonly node: string;
  readonly ip: string;
  readonly port: number;
  readonly admission?: AdminState;
  readonly weight?: number;
}

/** Builds a desired state with a single pool, `web`. */
export function desiredOf(members: readonly Member[]): DesiredState {
  const servers = members
    .map(({ node, ip, port, admission = "ready", weight = 100 }): Server => {
      const cause = admission === "ready" ? "alive" : admission === "drain" ? "draining" : "failed";
      return { node, ip, port, weight, admission, cause, tags: new Map() };
    })
    .sort((one, other) => (one.node < other.node ? -1 : 1));
  return {
    pools: [{ name: "web", servers }],
    version: "000000000000",
    refused: [],
    holds: [],
    frozen: false,
  };
}

/** An in-memory state store that can be shared by successive drivers. */
export class KeptNotes implements StateStore {
  readonly #values = new Map<string, string>();

  read(key: string): unknown {
    const text = this.#values.get(key);
    return text === undefined ? undefined : JSON.parse(text);
  }

  write(key: string, value: unknown): void {
    this.#values.set(key, JSON.stringify(value));
  }
}

export function configFor(
  place: HaproxyPlace,
  more: Readonly<Record<string, unknown>> = {},
): BalancerConfig {
  const keys = {
    state_dir: place.folder,
    balancers: [
      {
        name: "edge",
        kind: "haproxy",
        config: place.config,
        master_socket: place.masterSocket,
        pools: [{ name: "web", members: "role=web", port: 80 }],
        ...more,
      },
    ],
  };
  // The JSON round trip removes undefined keys.
  const { balancers } = decodeLbConfig(JSON.parse(JSON.stringify(keys)), "test");
  const [config] = balancers;
  if (config === undefined) throw new Error("no balancer");
  return config;
}

/**
 * Drives the HAProxy driver with a minimal reconcile loop that has no throttling, retries or
 * rollback.
 */
export class Rig {
  readonly config: BalancerConfig;
  readonly notes: KeptNotes;
  readonly log = new RecordedLog();
  readonly proxy: HaproxyDriver;
  readonly #place: HaproxyPlace;
  reloads = 0;
  steps = 0;
  /** Every distinct wait reason that a plan has reported. */
  readonly waits = new Set<string>();

  constructor(place: HaproxyPlace, config = configFor(place), notes = new KeptNotes()) {
    this.#place = place;
    this.config = config;
    this.notes = notes;
    if (config.proxy.kind !== "haproxy") throw new Error("no balancer of HAProxy");
    const deps = { log: this.log, now: () => performance.now(), stateStore: notes };
    this.proxy = new HaproxyDriver(config, config.proxy, deps);
  }

  get text(): string {
    return readFileSync(this.#place.config, "utf8");
  }

  /** Replaces the config without validation, as an operator's editor would. */
  write(text: string): void {
    const staged = `${this.#place.config}.new`;
    writeFileSync(staged, text);
    renameSync(staged, this.#place.config);
  }

  async observe(): Promise<ProxyObservation> {
    return await this.proxy.observe();
  }

  async render(desired: DesiredState): Promise<string> {
    return await this.proxy.render(this.text, desired, await this.observe());
  }

  /** Validates `text` in a staged file and renames it into place. Throws if validation fails. */
  async put(text: string): Promise<void> {
    const staged = `${this.#place.config}.staged`;
    writeFileSync(staged, text);
    await this.proxy.check(staged, text, this.text);
    renameSync(staged, this.#place.config);
  }

  async plan(desired: DesiredState, text = this.text): Promise<ProxyPlan> {
    return this.proxy.plan(performance.now(), desired, text, await this.observe());
  }

  /** Reconciles until the plan is empty. Returns a description of each action taken. */
  async settle(desired: DesiredState): Promise<readonly string[]> {
    const done: string[] = [];
    const text = await this.render(desired);
    if (text !== this.text) await this.put(text);
    for (let look = 0; look < 500; look += 1) {
      const observed = await this.observe();
      if (observed.error !== undefined) throw new OperatorError(observed.error);
      const plan = this.proxy.plan(performance.now(), desired, text, observed);
      if (plan.steps.length === 0 && plan.reload === undefined && plan.waits.length === 0) {
        return done;
      }
      for (const wait of plan.waits) this.waits.add(wait);
      await this.proxy.perform(plan.steps);
      this.steps += plan.steps.length;
      done.push(...plan.steps.map(({ description }) => description));
      if (plan.reload !== undefined) {
        await this.proxy.reload(desired, text);
        this.reloads += 1;
        done.push(`reload: ${plan.reload}`);
      }
      if (plan.recheckAfter !== undefined) await pause(plan.recheckAfter);
    }
    throw new Error(`not settled: ${done.slice(-5).join("; ")}`);
  }
}
