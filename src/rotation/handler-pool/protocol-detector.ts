import { weakMemoize } from "../../base/collections.ts";
import {
  connectOnlyTransport,
  type HealthCheckTransport,
  plainTcpTransport,
  runHealthCheck,
} from "../health-check.ts";
import type { DesiredServer } from "../model/desired-state.ts";
import { getAddressKey } from "../model/live-state.ts";
import type { HealthCheckTarget } from "../policy/decision.ts";

type Server = Pick<DesiredServer, "ip" | "port">;

/**
 * How a server has reacted to an HTTP request. `greeting` and `other` are responses in another
 * protocol, from a server that speaks first and from one that does not. `unknown` means that the
 * server accepted the connection, but failed the check or was too slow.
 */
type Protocol = "http" | "greeting" | "other" | "unknown";

const transports: Readonly<Record<Protocol, HealthCheckTransport>> = {
  http: plainTcpTransport,
  greeting: { ...connectOnlyTransport, awaitsGreeting: true },
  other: connectOnlyTransport,
  unknown: connectOnlyTransport,
};

const getServerAddress = weakMemoize<Server, string>(getAddressKey);

/**
 * Health-checks servers whose protocol is not configured anywhere.
 *
 * Only a response shows that a process is not frozen, but a slow service would never pass an HTTP
 * check, and a database logs each request as an error. The first check that a server passes
 * therefore selects the kind of its later checks.
 */
export class ProtocolDetector {
  /** The protocol at each address. Bounded by {@link retain}. */
  readonly #protocols = new Map<string, Protocol>();

  /** See {@link runHealthCheck}. */
  async check(target: HealthCheckTarget): Promise<string | undefined> {
    if (target.probe.path === undefined) return await runHealthCheck(target);
    const address = getAddressKey(target);
    const known = this.#protocols.get(address);
    if (known !== undefined) return await runHealthCheck(target, transports[known]);
    let hasConnected = false;
    const fingerprint = await runHealthCheck(target, transports.http, () => {
      hasConnected = true;
    });
    if (fingerprint !== undefined) {
      // The fingerprint of an HTTP response has at least its status.
      this.#protocols.set(address, fingerprint === "" ? await detectGreeting(target) : "http");
      return fingerprint;
    }
    if (!hasConnected) return undefined;
    // Another check may have had a response while this one was waiting.
    if (!this.#protocols.has(address)) this.#protocols.set(address, "unknown");
    return "";
  }

  /** Tries HTTP again for a server that may only have been too slow for it. */
  async redetect(target: HealthCheckTarget): Promise<void> {
    const address = getAddressKey(target);
    if ((this.#protocols.get(address) ?? "unknown") !== "unknown") return;
    this.#protocols.delete(address);
    // Nothing waits for this check, so it can allow for any distance.
    await this.check({ ...target, getRoundTripTime: () => undefined });
  }

  /** Forgets all other addresses, because a different service may start there. */
  retain(servers: readonly Server[]): void {
    const kept = new Set(servers.map(getServerAddress));
    for (const address of this.#protocols.keys())
      if (!kept.has(address)) this.#protocols.delete(address);
  }
}

/** Finds out whether a server that does not speak HTTP sends data without being asked. */
async function detectGreeting(target: HealthCheckTarget): Promise<Protocol> {
  const singleAttempt = { ...target, probe: { ...target.probe, tries: 1 } };
  return (await runHealthCheck(singleAttempt, transports.greeting)) === undefined
    ? "other"
    : "greeting";
}
