import { OperatorError } from "../../../src/base/errors.js";
import type { Instant, Millis } from "../../../src/base/units.js";
import type {
  DesiredState,
  LiveServer,
  ProxyObservation,
  ProxyPlan,
  RuntimeStep,
} from "../../../src/lb/model.js";
import { ConfigRejectedError, ProxyBusyError, type ProxyDriver } from "../../../src/lb/proxy.js";

type Verb = "observe" | "render" | "check" | "perform" | "reload";

interface Running {
  readonly pool: string;
  readonly name: string;
  readonly node: string;
  readonly ip: string;
  readonly port: number;
  weight: number;
  state: "ready" | "drain" | "maint";
  inUse: number;
}

/**
 * An in-memory proxy. Its config consists of arbitrary lines, including `server POOL NODE IP PORT
 * WEIGHT STATE`. A line that starts with `bad` fails validation. A line or NODE that starts with
 * `trap` passes validation but fails on reload.
 *
 * With `runtime`, servers change through runtime steps and only unmanaged lines need a reload.
 * Without it, every change needs a reload.
 */
export class FakeProxy implements ProxyDriver {
  readonly calls: Verb[] = [];
  /** Injected error messages, by method. */
  readonly failing = new Map<Verb, string>();
  /** Injected delays, by method. Infinity makes the call hang. */
  readonly taking = new Map<Verb, Millis>();
  readonly performed: string[] = [];
  reloads: Instant[] = [];
  /** Number of observations that listed the servers. */
  listings = 0;
  lingering = 0;
  isAway = false;
  /** Simulates an external reload in progress. */
  isLoading = false;
  /** Whether to report that the file changed after the process started. */
  isOutdated = false;
  /** Called whenever the live servers change. */
  onChange: () => void = () => {};
  readonly #runtime: boolean;
  readonly #host: { now(): Instant; sleep(delay: Millis): Promise<void> };
  #process = 1;
  #loaded = "";
  #servers = new Map<string, Running>();

  constructor(
    host: { now(): Instant; sleep(delay: Millis): Promise<void> },
    text: string,
    runtime = true,
  ) {
    this.#host = host;
    this.#runtime = runtime;
    this.#load(text);
  }

  /** `NODE STATE` for every live server, sorted. */
  get served(): readonly string[] {
    return [...this.#servers.values()].map(({ node, state }) => `${node} ${state}`).sort();
  }

  get servers(): readonly Running[] {
    return [...this.#servers.values()];
  }

  /** The nodes that receive new requests, sorted. */
  get ready(): readonly string[] {
    return [...this.#servers.values()]
      .filter(({ state }) => state === "ready")
      .map(({ node }) => node)
      .sort();
  }

  server(node: string): Running {
    const found = [...this.#servers.values()].find((one) => one.node === node);
    if (found === undefined) throw new Error(`${node} is not served`);
    return found;
  }

  has(node: string): boolean {
    return [...this.#servers.values()].some((one) => one.node === node);
  }

  /** Simulates an external restart that loads `text`. */
  restart(text: string): void {
    this.isAway = false;
    this.#load(text);
  }

  async observe(only?: "process"): Promise<ProxyObservation> {
    await this.#call("observe");
    if (only === "process") return { ...this.observeNow(), servers: [] };
    this.listings += 1;
    return this.observeNow();
  }

  /**
   * Synchronous form of `observe`. Like the other `…Now` methods, it is for simulations that add
   * their own delays.
   */
  observeNow(): ProxyObservation {
    if (this.isAway) {
      return { error: "the socket refuses", process: "", servers: [], oldWorkers: 0 };
    }
    const servers = [...this.#servers.values()].map((one): LiveServer => ({ ...one, up: true }));
    const { isOutdated, lingering } = this;
    const process = String(this.#process);
    return { error: undefined, process, isOutdated, servers, oldWorkers: lingering };
  }

  async render(current: string | undefined, desired: DesiredState): Promise<string> {
    await this.#call("render");
    return this.renderNow(current, desired);
  }

  renderNow(current: string | undefined, desired: DesiredState): string {
    const names = new Set(desired.pools.map(({ name }) => name));
    const isOurs = (line: string): boolean => isServer(line) && names.has(line.split(" ")[1] ?? "");
    const foreign = (current ?? "").split("\n").filter((line) => line !== "" && !isOurs(line));
    const own = desired.pools.flatMap(({ name, servers }) =>
      servers.map(({ node, ip, port, weight, admission }) =>
        ["server", name, node, ip, port, weight, admission].join(" "),
      ),
    );
    return [...foreign, ...own, ""].join("\n");
  }

  populatedPools(text: string): ReadonlySet<string> {
    const lines = text.split("\n").filter((line) => isServer(line) && line.endsWith(" ready"));
    return new Set(lines.map((line) => line.split(" ")[1] ?? ""));
  }

  copyManagedBlocks(text: string, other: string): string {
    return [foreignOf(text), ...other.split("\n").filter(isServer), ""].join("\n");
  }

  shape(text: string): string {
    return foreignOf(text);
  }

  async check(_staged: string, text: string): Promise<void> {
    await this.#call("check");
    this.checkNow(text);
  }

  checkNow(text: string): void {
    const bad = text.split("\n").find((line) => line.startsWith("bad"));
    if (bad !== undefined) throw new OperatorError(`checker: unknown keyword '${bad}'`);
  }

  plan(_now: Instant, desired: DesiredState, text: string, observed: ProxyObservation): ProxyPlan {
    const steps: RuntimeStep[] = [];
    const waits: string[] = [];
    if (!this.#runtime) {
      const reload = text === this.#loaded ? undefined : "the file is another";
      return { steps, reload, waits, recheckAfter: undefined };
    }
    const known = observed.servers.filter(({ pool }) =>
      desired.pools.some(({ name }) => name === pool),
    );
    const served = new Map(known.map((one) => [idOf(one), one]));
    for (const { name: pool, servers } of desired.pools) {
      for (const { node, ip, port, weight, admission } of servers) {
        const id = idOf({ pool, node, ip, port });
        const now = served.get(id);
        served.delete(id);
        if (now === undefined) {
          const isInFile = text.includes(`server ${pool} ${node} ${ip} ${port} `);
          if (admission === "ready" && isInFile) steps.push(step("add", id, false, `${weight}`));
          continue;
        }
        if (admission === "ready" && now.state !== "ready") steps.push(step("ready", id, false));
        if (admission === "drain") this.#planDrain(now, id, steps, waits);
        if (admission === "out" && now.state !== "maint") steps.push(step("maint", id, true));
        if (now.weight !== weight) steps.push(step("weight", id, false, `${weight}`));
      }
    }
    for (const [id, now] of served) {
      if (now.state === "maint") steps.push(step("delete", id, false));
      else this.#planDrain(now, id, steps, waits);
    }
    const reload =
      foreignOf(text) === foreignOf(this.#loaded) ? undefined : "lines beside servers are others";
    steps.sort((one, other) => Number(other.urgent) - Number(one.urgent));
    return { steps, reload, waits, recheckAfter: waits.length > 0 ? 20 : undefined };
  }

  async perform(steps: readonly RuntimeStep[]): Promise<void> {
    await this.#call("perform");
    this.performNow(steps);
  }

  performNow(steps: readonly RuntimeStep[]): void {
    if (this.isAway) throw new OperatorError("the socket refuses");
    for (const { commands, description } of steps) {
      this.#carryOut(commands);
      this.performed.push(description);
    }
    this.onChange();
  }

  async reload(_desired: DesiredState, text: string): Promise<void> {
    await this.#call("reload");
    this.reloadNow(text);
  }

  reloadNow(text: string): void {
    if (this.isAway) throw new OperatorError("there is no process");
    if (this.isLoading) throw new ProxyBusyError("it loads its file already");
    const trap = text.split("\n").find((line) => /^(server \S+ )?trap/.test(line));
    if (trap !== undefined) throw new ConfigRejectedError(`the new process failed: ${trap}`);
    this.reloads.push(this.#host.now());
    this.#load(text);
  }

  #planDrain(now: LiveServer, id: string, steps: RuntimeStep[], waits: string[]): void {
    if (now.state === "ready") steps.push(step("drain", id, true));
    else if (now.state === "drain" && now.inUse === 0) steps.push(step("maint", id, false));
    if (now.inUse > 0) waits.push(`${id}: ${now.inUse} requests under way`);
  }

  #carryOut(commands: readonly string[]): void {
    const [verb = "", id = "", value = ""] = commands;
    if (verb === "add") {
      const [pool = "", node = "", ip = "", port = ""] = id.split(" ");
      this.#put({
        pool,
        name: id,
        node,
        ip,
        port: Number(port),
        weight: Number(value),
        state: "ready",
        inUse: 0,
      });
      return;
    }
    const server = this.#servers.get(id);
    if (server === undefined) throw new OperatorError(`no such server: ${id}`);
    if (verb === "delete") this.#servers.delete(id);
    else if (verb === "weight") server.weight = Number(value);
    else server.state = verb as Running["state"];
  }

  #load(text: string): void {
    this.#process += 1;
    this.#loaded = text;
    this.#servers = new Map();
    for (const line of text.split("\n").filter(isServer)) {
      const [, pool = "", node = "", ip = "", port = "", weight = "", admission = ""] =
        line.split(" ");
      const draining = this.#runtime ? "drain" : "maint";
      const state = admission === "ready" ? "ready" : admission === "drain" ? draining : "maint";
      const name = `${pool} ${node} ${ip} ${port}`;
      this.#put({
        pool,
        name,
        node,
        ip,
        port: Number(port),
        weight: Number(weight),
        state,
        inUse: 0,
      });
    }
    this.onChange();
  }

  #put(server: Running): void {
    this.#servers.set(server.name, server);
  }

  async #call(verb: Verb): Promise<void> {
    this.calls.push(verb);
    const delay = this.taking.get(verb) ?? 0;
    if (delay === Number.POSITIVE_INFINITY) await new Promise(() => {});
    if (delay > 0) await this.#host.sleep(delay);
    const words = this.failing.get(verb);
    if (words !== undefined) throw new OperatorError(words);
  }
}

/** Returns true if `text` has no line that starts with `bad` or `trap`. */
export function isValid(text: string): boolean {
  return text.split("\n").every((line) => !/^(bad|trap)/.test(line));
}

function isServer(line: string): boolean {
  return line.startsWith("server ");
}

/** Returns the unmanaged lines, which a balancer must always preserve. */
export function foreignOf(text: string): string {
  return text
    .split("\n")
    .filter((line) => line !== "" && !isServer(line))
    .join("\n");
}

function idOf(server: {
  readonly pool: string;
  readonly node: string | undefined;
  readonly ip: string;
  readonly port: number;
}): string {
  return `${server.pool} ${server.node} ${server.ip} ${server.port}`;
}

function step(verb: string, id: string, urgent: boolean, value = ""): RuntimeStep {
  return {
    description: `${id}: ${verb}${value === "" ? "" : ` ${value}`}`,
    urgent,
    commands: [verb, id, value],
  };
}
