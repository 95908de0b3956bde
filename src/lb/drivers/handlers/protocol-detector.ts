import { weakMemoize } from "../../../base/collections.js";
import { connectOnlyTransport, plainTcpTransport, runHealthCheck } from "../../health-check.js";
import type { DesiredServer } from "../../model/desired-state.js";
import { getAddressKey } from "../../model/live-state.js";
import type { HealthCheckTarget } from "../../policy/decision.js";

type Server = Pick<DesiredServer, "ip" | "port">;

const getServerAddress = weakMemoize<Server, string>(getAddressKey);

/**
 * Health-checks servers whose protocol is not configured anywhere.
 *
 * Only an HTTP check detects a frozen process, but a service that is slow or speaks another protocol
 * would never pass it. The first check that a server passes therefore selects the kind of its later
 * checks.
 */
export class ProtocolDetector {
  /** Whether each address responded to HTTP. Bounded by {@link retain}. */
  readonly #respondsToHttp = new Map<string, boolean>();

  /** See {@link runHealthCheck}. */
  async check(target: HealthCheckTarget): Promise<string | undefined> {
    if (target.probe.path === undefined) return await runHealthCheck(target);
    const address = getAddressKey(target);
    const known = this.#respondsToHttp.get(address);
    if (known === false) return await runHealthCheck(target, connectOnlyTransport);
    let hasConnected = false;
    const http = await runHealthCheck(target, plainTcpTransport, () => {
      hasConnected = true;
    });
    const fingerprint = http ?? (known === undefined && hasConnected ? "" : undefined);
    // Another check may have had a response while this one was waiting.
    const respondsToHttp = http !== undefined || this.#respondsToHttp.get(address) === true;
    if (fingerprint !== undefined) this.#respondsToHttp.set(address, respondsToHttp);
    return fingerprint;
  }

  /** Tries HTTP again for a server that may only have been too slow for it. */
  async redetect(target: HealthCheckTarget): Promise<void> {
    const address = getAddressKey(target);
    if (this.#respondsToHttp.get(address) === true) return;
    this.#respondsToHttp.delete(address);
    // Nothing waits for this check, so it can allow for any distance.
    await this.check({ ...target, getRoundTripTime: () => undefined });
  }

  /** Forgets all other addresses, because a different service may start there. */
  retain(servers: readonly Server[]): void {
    const kept = new Set(servers.map(getServerAddress));
    for (const address of this.#respondsToHttp.keys())
      if (!kept.has(address)) this.#respondsToHttp.delete(address);
  }
}
