import { spawn } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { StructuredLogger } from "../../base/log.js";
import { type Millis, minutes, seconds } from "../../base/units.js";
import { UntrustedMemberListError } from "../../lb/member-list-trust.js";
import type { BalancerStatus } from "../../lb/report/status.js";
import type { Environment } from "../../system/process-group.js";
import { hideNodeOptions } from "../launcher-environment.js";

// An agent usually joins before its service listens, and no event is fired when the service starts.
// As an event handler, `lb apply` therefore repeats the sync until the service responds. It does so
// in a background process, because waiting in the handler would delay the next event.

/** Set in the environment of the background process. */
const retryVariable = "GOSSIPD_LB_APPLY_RETRY";

const retryInterval: Millis = seconds(2);

/** How long to keep retrying after the last member started to wait for its service. */
const retryLimit: Millis = minutes(15);

/** Returns the servers whose service has not passed its first health check, as `POOL/MEMBER`. */
export function listPendingServers(balancers: readonly BalancerStatus[]): string[] {
  return balancers
    .filter(({ dryRun, condition }) => !dryRun && condition !== "paused")
    .flatMap(({ pools }) => pools)
    .flatMap(({ name, servers }) =>
      servers
        .filter(({ desired }) => desired?.cause === "pending")
        .map(({ node }) => `${name}/${node}`),
    );
}

/**
 * Whether a sync was refused because the agent is still waiting for a seed. No event follows if the
 * seed turns out to be the agent itself, so this also needs a retry.
 */
export function isAwaitingJoin(error: unknown): boolean {
  return error instanceof UntrustedMemberListError && error.problem === "not-joined";
}

export function isRetryProcess(env: Environment): boolean {
  return env[retryVariable] !== undefined;
}

/** Runs the current command again in the background. */
export function spawnRetryProcess(env: Environment, log: StructuredLogger): void {
  spawn(process.execPath, [...process.execArgv, ...process.argv.slice(1)], {
    env: { ...hideNodeOptions(env), [retryVariable]: "1" },
    detached: true,
    stdio: "ignore",
  })
    .on("error", (error) => log.warn({ error }, "failed to start the background sync"))
    .unref();
}

/**
 * Calls `sync` periodically until the agent has joined and no server is pending, or `retryLimit`
 * expires. Throws OperatorError if another process is already retrying. Other errors from `sync`,
 * such as when the agent has stopped, are propagated.
 */
export async function retryWhilePending(
  stateDir: string,
  log: StructuredLogger,
  sync: () => Promise<readonly BalancerStatus[]>,
): Promise<void> {
  // Waiting first gives a previous background process that has just finished time to exit.
  await sleep(retryInterval);
  const { StateDir } = await import("../../lb/file/state-dir.js");
  const lock = await StateDir.open(join(stateDir, "retry"), log);
  try {
    let previous: readonly string[] = [];
    let deadline = 0;
    for (;;) {
      const pending = await sync().then(listPendingServers, (error: unknown) => {
        if (isAwaitingJoin(error)) return ["join"];
        throw error;
      });
      if (pending.some((name) => !previous.includes(name)))
        deadline = performance.now() + retryLimit;
      if (pending.length === 0 || performance.now() >= deadline) return;
      previous = pending;
      await sleep(retryInterval);
    }
  } finally {
    await lock.close();
  }
}
