import type { Millis } from "../../base/units.js";
import type { VirtualIpConfig } from "../config/config.js";
import type { runHealthCheck } from "../health-check.js";

/** The recent results of checking one address. */
export interface CheckHistory {
  /** The address that the results belong to, or undefined if none is being checked. */
  readonly ip: string | undefined;
  /** Number of consecutive failed checks, or undefined before the first result. */
  readonly failures: number | undefined;
}

export interface RepeatedCheckDeps {
  readonly config: Pick<VirtualIpConfig, "checkPath" | "port">;
  readonly timeout: Millis;
  readonly checkHealth: typeof runHealthCheck;
  /** Called when a result changes the number of failures. */
  readonly onChange: () => void;
}

/**
 * Checks the proxy at one address and counts consecutive failures. At most one check is in flight,
 * so a busy proxy does not accumulate them.
 */
export class RepeatedCheck implements CheckHistory {
  ip: string | undefined;
  failures: number | undefined;
  readonly #deps: RepeatedCheckDeps;
  #inFlight: AbortController | undefined;

  constructor(deps: RepeatedCheckDeps) {
    this.#deps = deps;
  }

  /** Checks `ip`, unless a check of it is in flight. Another address starts a new count. */
  async run(ip: string): Promise<void> {
    if (ip !== this.ip) this.reset();
    if (this.#inFlight !== undefined) return;
    this.ip = ip;
    this.#inFlight = new AbortController();
    const { signal } = this.#inFlight;
    const { checkHealth, config, onChange, timeout } = this.#deps;
    const probe = { path: config.checkPath, timeout, tries: 1 };
    const result = await checkHealth({ ip, port: config.port, probe, signal }).catch(
      () => undefined,
    );
    if (signal.aborted) return;
    this.#inFlight = undefined;
    const failures = result === undefined ? (this.failures ?? 0) + 1 : 0;
    if (failures === this.failures) return;
    this.failures = failures;
    onChange();
  }

  /** Forgets the results, and cancels the check in flight. */
  reset(): void {
    this.#inFlight?.abort();
    this.#inFlight = undefined;
    this.ip = undefined;
    this.failures = undefined;
  }
}
