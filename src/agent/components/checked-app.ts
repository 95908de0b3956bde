import type { StructuredLogger } from "../../base/log.ts";
import { type Millis, seconds } from "../../base/units.ts";
import type { ReadinessStatus } from "../../observe/agent-setup.ts";
import { parseReadinessChecks, type ReadinessCheck } from "../../supervise/checks.ts";
import { type ReadinessConfig, ReadinessMonitor } from "../../supervise/readiness-monitor.ts";
import { ReadinessTracker } from "../../supervise/readiness-tracker.ts";
import { runReadinessChecks } from "../../supervise/run-checks.ts";
import type { Environment } from "../../system/processes/process-group.ts";
import { resolvesWithin, scheduleTimeout } from "../../system/timers.ts";
import type { AgentComponent, AppHost } from "../component.ts";
import type { Settings } from "../config/settings.ts";
import { monotonicNow } from "../net/sockets/driver.ts";
import { toReadinessConfig, toReadinessTags } from "./app-readiness.ts";

/** Covers a high `check_rise`, but keeps a long `check_timeout` from holding up the agent. */
const maxStartDelay: Millis = seconds(10);

const neverReadyRemedy =
  "unless the application is still starting or on standby, correct the readiness check's port, path or command; if this agent has no application, remove the check from its files and variables";

/** The application beside `gossipd agent`, which the agent knows only from its readiness checks. */
export class CheckedApp {
  readonly #checks: readonly ReadinessCheck[];
  readonly #config: ReadinessConfig;
  readonly #readiness: ReadinessTracker;
  readonly #environment: Environment;
  readonly #decided = Promise.withResolvers<void>();
  #tags: ReadonlyMap<string, string> = toReadinessTags("unready", false);
  #host: AppHost | undefined;
  /** Undefined while the member is out of service. */
  #monitor: ReadinessMonitor | undefined;
  #isStopped = false;

  /** Throws `OperatorError` if a check is invalid. `environment` applies until the agent has started. */
  constructor(settings: Settings, log: StructuredLogger, environment: Environment) {
    this.#checks = parseReadinessChecks(settings);
    this.#config = toReadinessConfig(settings);
    this.#environment = environment;
    this.#readiness = new ReadinessTracker(
      {
        log,
        now: monotonicNow,
        onReadinessChange: (readiness, hasBeenReady) => {
          this.#tags = toReadinessTags(readiness, hasBeenReady);
          this.#host?.setReadinessTags(this.#tags);
        },
      },
      neverReadyRemedy,
    );
  }

  get unreadyReason(): string | undefined {
    return this.#readiness.reason;
  }

  get state(): ReadinessStatus {
    const checks = this.#checks.map(({ kind, target }) => ({ kind, target }));
    return { checks, ...this.#readiness.describe(true) };
  }

  /**
   * Starts the checks, and resolves when the application is ready or a check has failed. Gossip must
   * wait for that, or an agent's restart would take a healthy server out of rotation.
   */
  async start(): Promise<void> {
    this.#startChecks();
    await resolvesWithin(maxStartDelay, this.#decided.promise);
  }

  /** Returns the component that connects the checks to the member's tags. */
  createComponent(host: AppHost): AgentComponent {
    return {
      start: () => {
        this.#host = host;
        host.setReadinessTags(this.#tags);
        this.#followServiceState();
      },
      // The hook runs inside a step of the protocol, which must end before the tags change.
      onMembersChanged: () => queueMicrotask(() => this.#followServiceState()),
      onLeave: () => this.stop(),
    };
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopChecks();
    this.#decided.resolve();
  }

  /**
   * The operator may replace the application during a drain, faster than its checks can fall. So the
   * checks pause, and the member returns only when they have passed again.
   */
  #followServiceState(): void {
    if (this.#host === undefined || this.#isStopped) return;
    if (this.#host.isOutOfService()) {
      this.#stopChecks();
      this.#readiness.clearFailure();
      this.#readiness.markUnready();
    } else if (this.#monitor === undefined) this.#startChecks();
  }

  #startChecks(): void {
    const { timeout } = this.#config;
    this.#readiness.recordStart();
    this.#monitor = new ReadinessMonitor(this.#config, {
      after: scheduleTimeout,
      check: () =>
        runReadinessChecks(this.#checks, timeout, this.#host?.environment() ?? this.#environment),
      isOutOfService: () => false,
      onResult: (readiness, failure) => {
        this.#readiness.recordResult(readiness, failure);
        if (readiness === "ready" || failure !== undefined) this.#decided.resolve();
      },
    });
    this.#monitor.start();
  }

  #stopChecks(): void {
    this.#monitor?.stop();
    this.#monitor = undefined;
  }
}
