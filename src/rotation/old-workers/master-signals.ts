// The masters of HAProxy and nginx block their reload signal until the new workers have started,
// however the reload was triggered, and any user can read a process's signal masks. This is a sign
// of a reload, but no proof: some HAProxy versions keep the signal blocked after a failed reload
// (haproxy/haproxy#3229).

import { setTimeout as sleep } from "node:timers/promises";
import { type Instant, type Millis, seconds } from "../../base/units.ts";
import { isInMask, readProcStatusBitmask } from "../../system/processes/processes.ts";
import type { BalancerConfig } from "../config/config.ts";
import type { ProxyDeps } from "../observed-proxy.ts";

const pollInterval: Millis = 10;

/**
 * The minimum time for which a sign of a reload is believed. `reload_timeout` alone may be too short,
 * because an operator whose changes need no reloads has had no reason to raise it.
 */
const minSignLifetime: Millis = seconds(30);

/** Whether a master blocks its reload `signal`, or has yet to handle it. */
export function defersSignal(pid: number, signal: NodeJS.Signals): boolean {
  return (["ShdPnd", "SigBlk"] as const).some((mask) =>
    isInMask(readProcStatusBitmask(pid, mask), signal),
  );
}

/** Polls until `isBusy` returns false. Returns false if that takes longer than `timeout`. */
export async function waitUntilIdle(
  isBusy: () => boolean | Promise<boolean>,
  timeout: Millis,
  interval: Millis = pollInterval,
): Promise<boolean> {
  const deadline = performance.now() + timeout;
  while (await isBusy()) {
    if (performance.now() >= deadline) return false;
    await sleep(interval);
  }
  return true;
}

/** Limits how long an indirect sign of a reload can hold up reloads and confirmations. */
export class ReloadSignTimer {
  readonly #config: BalancerConfig;
  readonly #deps: Pick<ProxyDeps, "log" | "now">;
  #sign: { readonly workers: string; readonly since: Instant; hasExpired: boolean } | undefined;

  constructor(config: BalancerConfig, deps: Pick<ProxyDeps, "log" | "now">) {
    this.#config = config;
    this.#deps = deps;
  }

  /**
   * Records a sign of a reload, and returns whether it is still believed. `workers` identifies the
   * proxy's current workers. If they have changed, this is another reload, with its own time limit.
   */
  record(workers: string): boolean {
    const { log, now } = this.#deps;
    if (this.#sign?.workers !== workers) this.#sign = { workers, since: now(), hasExpired: false };
    const lifetime = Math.max(this.#config.reloadTimeout, minSignLifetime);
    if (!this.#sign.hasExpired && now() - this.#sign.since >= lifetime) {
      this.#sign.hasExpired = true;
      log.warn(
        { balancer: this.#config.name },
        'no longer waiting for the proxy to finish an apparent reload; if its reloads take this long, raise "reload_timeout"',
      );
    }
    return !this.#sign.hasExpired;
  }

  /** Records that nothing suggests a reload. */
  clear(): void {
    this.#sign = undefined;
  }
}
