import type { Member } from "gossipd";
import type { Metric, ServiceConfig } from "./config.ts";
import type { ComposeContext, Container, DockerClient } from "./docker.ts";
import type { EventLog } from "./event-log.ts";
import { LoadMeter } from "./load-meter.ts";
import { type Decision, Scaler } from "./scaler.ts";
import { isWithinBusinessHours, type PoolSize } from "./schedule.ts";
import { type Phase, type Server, ServerTracker } from "./server-tracker.ts";

export interface PoolOptions {
  readonly service: ServiceConfig;
  readonly docker: DockerClient;
  readonly composeContext: ComposeContext;
  readonly events: EventLog;
  /** Returns the current member list. */
  readonly members: () => readonly Member[];
  /** Length of the load window, in ms. */
  readonly window: number;
}

/** A snapshot of a pool for the API and metrics. */
export interface PoolReport {
  readonly service: ServiceConfig;
  readonly size: PoolSize;
  readonly isBusinessHours: boolean;
  readonly decision: Decision | undefined;
  readonly counts: Readonly<Record<Phase, number>>;
  readonly servers: readonly Server[];
  readonly load: ReadonlyMap<Metric, number>;
  readonly queued: number;
  /** Container counts since the controller started. */
  readonly started: number;
  readonly stopped: number;
  readonly ended: number;
}

const zeroCounts: Readonly<Record<Phase, number>> = {
  starting: 0,
  ready: 0,
  away: 0,
  lost: 0,
  late: 0,
  stopping: 0,
  ended: 0,
};
/** Exponential backoff after failed starts, in ms. */
const initialBackoff = 2_000;
const maxBackoff = 300_000;

/**
 * Manages the containers of one service. All durable state is in the Docker engine and the cluster,
 * so a restarted controller adopts the running containers. To remove a server, the pool just stops
 * its container, where `gossipd run` waits for the balancers to drain it before stopping the
 * application.
 */
export class Pool {
  readonly #options: PoolOptions;
  readonly #meter: LoadMeter;
  readonly #servers: ServerTracker;
  /** Stop operations in progress, by container ID. */
  readonly #stopping = new Map<string, Promise<void>>();
  #scaler: Scaler | undefined;
  #report: PoolReport | undefined;
  #failedStarts = 0;
  #backoffUntil = 0;
  #started = 0;
  #stopped = 0;
  #ended = 0;

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#meter = new LoadMeter(options.service, options.docker, options.window);
    this.#servers = new ServerTracker(options.service.startTimeout);
  }

  get name(): string {
    return this.#options.service.name;
  }

  /** The report from the last check, or undefined before the first. */
  get report(): PoolReport | undefined {
    return this.#report;
  }

  async sample(): Promise<void> {
    await this.#meter.sample(this.#options.members());
  }

  /** Runs one reconciliation. Rejects with an `OperatorError` if a Docker call fails. */
  async check(): Promise<void> {
    const now = performance.now();
    const servers = await this.#observe(now);
    await this.#meter.sampleCpu(servers.filter(isRunning).map(({ container }) => container.id));
    const decision = this.#decide(now, servers);
    const before = this.#report?.servers ?? [];
    this.#updateReport(now, servers, decision);
    await this.#cleanUp(now, servers, before);
    await this.#scaleTo(now, servers, decision);
  }

  async #observe(now: number): Promise<Server[]> {
    const { docker, members } = this.#options;
    const containers = await docker.list(this.#labels());
    const before = new Map(
      this.#report?.servers.map((server) => [server.container.id, server.phase]),
    );
    const currentMembers = members();
    const servers = this.#servers.update(
      now,
      containers,
      currentMembers,
      new Set(this.#stopping.keys()),
    );
    for (const { container, phase } of servers) {
      if (phase !== "ready" || before.get(container.id) === "ready") continue;
      this.#failedStarts = 0;
      this.#logEvent("ready", `${container.name} is ready at ${container.address}`);
    }
    return servers;
  }

  #decide(now: number, servers: readonly Server[]): Decision {
    const running = countInPhase(servers, "ready") + countInPhase(servers, "starting");
    this.#scaler ??= this.#createScaler(running, now);
    const decision = this.#scaler.decide({
      now,
      size: this.#currentBounds().size,
      ready: countInPhase(servers, "ready"),
      starting: countInPhase(servers, "starting"),
      load: this.#meter.totals(now),
    });
    if (decision.change !== "none") {
      this.#logEvent(decision.change, `to ${decision.target}: ${decision.reason}`);
    }
    return decision;
  }

  #createScaler(running: number, now: number): Scaler {
    if (running > 0)
      this.#logEvent("started", `adopted ${running} running container${running === 1 ? "" : "s"}`);
    return new Scaler(this.#options.service, running, now);
  }

  /**
   * Removes containers that have exited, and stops running ones that never became ready or whose
   * member failed.
   */
  async #cleanUp(
    now: number,
    servers: readonly Server[],
    before: readonly Server[],
  ): Promise<void> {
    const { docker, members } = this.#options;
    for (const { container, phase } of servers) {
      if (phase !== "ended") continue;
      this.#ended += 1;
      this.#logEvent("ended", `${container.name}: ${container.status || container.state}`);
      const last = before.find((server) => server.container.id === container.id);
      if (last === undefined || last.phase === "starting") this.#backOff(now);
      await docker.remove(container.id);
    }
    const late = servers.filter(({ phase }) => phase === "late");
    for (const { container } of late) {
      this.#backOff(now);
      this.#stop(container, `was not ready within ${this.#options.service.startTimeout / 1_000} s`);
    }
    // If the controller sees no other member, it is the one that is isolated. Many lost members
    // suggest the same, so stop only one at a time.
    const lost = servers.find(({ phase }) => phase === "lost");
    const aliveCount = members().filter(({ status }) => status === "alive").length;
    if (lost && aliveCount > 1 && countInPhase(servers, "stopping") === 0) {
      this.#stop(lost.container, "is running, but its member has failed");
    }
  }

  async #scaleTo(now: number, servers: readonly Server[], { target }: Decision): Promise<void> {
    const usable = servers.filter(({ phase }) => phase === "ready" || phase === "starting");
    if (usable.length < target && now >= this.#backoffUntil) {
      const taken = servers.filter(({ phase }) => phase !== "ended");
      const names = this.#allocateNames(taken, target - usable.length);
      await Promise.all(names.map((name) => this.#start(now, name)));
    }
    // Stop starting containers first, then the newest, because the oldest have proved stable.
    const surplus = usable
      .toSorted((a, b) => stopPriority(a) - stopPriority(b) || age(a) - age(b))
      .slice(0, Math.max(0, usable.length - target));
    for (const { container } of surplus) this.#stop(container, "is no longer needed");
  }

  async #start(now: number, name: string): Promise<void> {
    const { docker, service, composeContext } = this.#options;
    const inherited = service.inheritEnvironment.flatMap((key) => {
      const value = process.env[key] ?? "";
      return value === "" ? [] : [[key, value] as const];
    });
    const environment = [...inherited, ...Object.entries(service.environment)];
    try {
      await docker.run({
        containerName: `${composeContext.project}-${name}`,
        hostname: name,
        image: service.image,
        environment: environment.map(([key, value]) => `${key}=${value}`),
        network: composeContext.network,
        memory: service.memory,
        labels: {
          ...this.#labels(),
          // Compose ignores a container without these labels, even in `down --remove-orphans`.
          "com.docker.compose.oneoff": "False",
          "com.docker.compose.config-hash": "autoscale",
        },
      });
      this.#started += 1;
      this.#logEvent("start", name);
    } catch (error) {
      this.#backOff(now);
      throw error;
    }
  }

  /** Stops and removes the container in the background, so that checks continue while it drains. */
  #stop(container: Container, reason: string): void {
    if (this.#stopping.has(container.id)) return;
    this.#logEvent("stop", `${container.name} ${reason}`);
    const { docker, service } = this.#options;
    const stopAndRemove = async (): Promise<void> => {
      try {
        await docker.stop(container.id, service.stopTimeout);
        await docker.remove(container.id);
        this.#stopped += 1;
      } catch (error) {
        this.#logEvent("error", (error as Error).message);
      } finally {
        this.#stopping.delete(container.id);
      }
    };
    this.#stopping.set(container.id, stopAndRemove());
  }

  /** Delays further starts with exponential backoff. */
  #backOff(now: number): void {
    const delay = Math.min(initialBackoff * 2 ** this.#failedStarts, maxBackoff);
    this.#failedStarts = Math.min(this.#failedStarts + 1, 20);
    this.#backoffUntil = Math.max(this.#backoffUntil, now + delay);
  }

  /** Returns the lowest unused names. Reusing names keeps the member list bounded. */
  #allocateNames(servers: readonly Server[], count: number): string[] {
    const taken = new Set(servers.map(({ container }) => container.name));
    const names: string[] = [];
    for (let number = 1; names.length < count; number += 1) {
      const name = `${this.name}-${number}`;
      if (!taken.has(name)) names.push(name);
    }
    return names;
  }

  #labels(): Record<string, string> {
    return {
      "com.docker.compose.project": this.#options.composeContext.project,
      "com.docker.compose.service": this.name,
      "gossipd.autoscale.service": this.name,
    };
  }

  #currentBounds(): { size: PoolSize; isBusinessHours: boolean } {
    const { businessHours, size } = this.#options.service;
    const isBusinessHours =
      businessHours !== undefined && isWithinBusinessHours(businessHours, Date.now());
    return { size: isBusinessHours ? businessHours.size : size, isBusinessHours };
  }

  #updateReport(now: number, servers: readonly Server[], decision: Decision): void {
    const counts = { ...zeroCounts };
    for (const { phase } of servers) counts[phase] += 1;
    this.#report = {
      ...this.#currentBounds(),
      service: this.#options.service,
      decision,
      counts,
      servers,
      load: this.#meter.totals(now),
      queued: this.#meter.queued(now),
      started: this.#started,
      stopped: this.#stopped,
      ended: this.#ended,
    };
  }

  #logEvent(kind: Parameters<EventLog["add"]>[0], text: string): void {
    this.#options.events.add(kind, this.name, text);
  }
}

function isRunning({ container }: Server): boolean {
  return container.state === "running";
}

function countInPhase(servers: readonly Server[], targetPhase: Phase): number {
  return servers.filter(({ phase }) => phase === targetPhase).length;
}

function stopPriority({ phase }: Server): number {
  return phase === "starting" ? 0 : 1;
}

function age({ container }: Server): number {
  return -container.createdAt;
}
