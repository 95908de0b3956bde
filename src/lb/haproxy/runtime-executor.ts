import { asOperatorErrorOrRethrow, OperatorError } from "../../base/errors.js";
import type { StructuredLogger } from "../../base/log.js";
import type { CloseScope } from "../old-worker.js";
import type { OldWorkerTracker } from "../old-worker-tracker.js";
import {
  type HaproxyServer,
  type HaproxyStep,
  isIdle,
  toCurrentWorkerServer,
} from "./haproxy-server.js";
import { isNotFoundReply } from "./replies.js";
import { applyRuntimeSteps, type Refusal } from "./runtime-steps.js";
import type { RuntimeApi } from "./sockets.js";

/**
 * Number of consecutive times that HAProxy may accept a step without effect before it counts as
 * failed.
 */
const maxIneffectiveAttempts = 2;

interface ExecutorDeps {
  readonly log: StructuredLogger;
  readonly oldWorkers: Pick<OldWorkerTracker, "close">;
  findAdminSocket(): Promise<RuntimeApi>;
}

/** Applies changes to the running HAProxy, and detects those that it refuses or ignores. */
export class RuntimeExecutor {
  readonly #deps: ExecutorDeps;
  /** How often each step of the latest plan has been applied, by process and commands. */
  readonly #attempts = new Map<string, number>();

  constructor(deps: ExecutorDeps) {
    this.#deps = deps;
  }

  /** Records the latest plan. Earlier steps that it no longer contains have taken effect. */
  notePlan(process: string, steps: readonly HaproxyStep[]): void {
    const keys = new Set(steps.map((step) => getAttemptKey(process, step)));
    for (const key of this.#attempts.keys()) if (!keys.has(key)) this.#attempts.delete(key);
  }

  /**
   * Applies `steps`, which were planned for `process`. Returns why the runtime API has failed, by
   * pool. Throws OperatorError if HAProxy is unreachable or has changed in the meantime.
   */
  async perform(
    process: string,
    steps: readonly HaproxyStep[],
  ): Promise<ReadonlyMap<string, string>> {
    for (const { formerPrimary } of steps) if (formerPrimary) await this.#fence(formerPrimary);
    const refusals = await applyRuntimeSteps(await this.#deps.findAdminSocket(), steps, process);
    const failures = new Map<string, string>();
    for (const step of steps.filter(({ isRepeatable }) => !isRepeatable)) {
      const key = getAttemptKey(process, step);
      const attempts = (this.#attempts.get(key) ?? 0) + 1;
      this.#attempts.set(key, attempts);
      if (attempts > maxIneffectiveAttempts)
        failures.set(step.pool ?? "", `"${step.commands.join("; ")}" had no effect`);
    }
    // An error about a server that was just deleted externally is not a runtime API failure. Of the
    // other errors, report the first for each pool, because it causes the rest.
    for (const refusal of refusals.toReversed()) {
      if (!isNotFoundReply(refusal.response))
        failures.set(refusal.step.pool ?? "", describeRefusal(refusal));
    }
    return failures;
  }

  /**
   * Closes all connections to a server that is out of rotation, as last observed in `process`.
   * Throws OperatorError if any remain.
   */
  async closeConnections(
    process: string,
    backend: string,
    server: HaproxyServer,
    scope: CloseScope,
  ): Promise<void> {
    const { findAdminSocket, oldWorkers } = this.#deps;
    const [current] = toCurrentWorkerServer(server);
    let refusal: Refusal | undefined;
    if (current !== undefined && (current.state !== "maint" || !isIdle(current))) {
      const name = `${backend}/${current.name}`;
      const commands = [`set server ${name} state maint`, `shutdown sessions server ${name}`];
      const step = { description: `${name}: close connections`, urgent: true, commands };
      [refusal] = await applyRuntimeSteps(await findAdminSocket(), [step], process);
    }
    await oldWorkers.close(server, scope);
    if (refusal !== undefined) throw new OperatorError(describeRefusal(refusal));
  }

  /**
   * Closes the old workers' connections to a former primary before its successor is enabled. A
   * failure must not delay the failover. The engine then tries again, and reports the error.
   */
  async #fence(server: HaproxyServer): Promise<void> {
    await this.#deps.oldWorkers.close(server, "worker").catch((error: unknown) => {
      const fields = { pool: server.pool, error: asOperatorErrorOrRethrow(error).message };
      this.#deps.log.debug(fields, "failed to close connections in old workers");
    });
  }
}

function getAttemptKey(process: string, { commands }: HaproxyStep): string {
  return `${process} ${commands.join(";")}`;
}

function describeRefusal({ command, response }: Refusal): string {
  return `HAProxy refused "${command}": ${response}`;
}
