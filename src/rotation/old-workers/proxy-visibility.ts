import type { StructuredLogger } from "../../base/log.ts";
import { isKnownProxy, listProcesses } from "../../system/processes/processes.ts";
import type { ProcessFilter } from "./connected-processes.ts";
import { createLocalProbe, filterAsync } from "./reload-evidence.ts";

/**
 * Logs once that drains cannot wait for the requests of a proxy of which the agent has seen nothing.
 *
 * This is no warning, because correct sites look the same and could not silence it: a script that
 * waits for a remote proxy's requests, or a local proxy of unknown name that has had no traffic.
 */
export class ProxyVisibility {
  readonly #log: StructuredLogger;
  readonly #fields: { readonly balancer: string; readonly remedy: string };
  readonly #isProxy: ProcessFilter | undefined;
  #state: "unknown" | "searching" | "seen" | "reported" = "unknown";

  /** Without `isProxy`, only the names of known proxies are recognised. */
  constructor(
    log: StructuredLogger,
    fields: { readonly balancer: string; readonly remedy: string },
    isProxy: ProcessFilter | undefined,
  ) {
    this.#log = log;
    this.#fields = fields;
    this.#isProxy = isProxy;
  }

  /** Whether drains have been ending after a fixed wait, without any sign of the proxy. */
  get isUnseen(): boolean {
    return this.#state === "searching" || this.#state === "reported";
  }

  /** Records that a proxy's worker, or a connection to a removed server, has been seen. */
  recordEvidence(): void {
    this.#state = "seen";
  }

  async recordDrainEnd(): Promise<void> {
    if (this.#state !== "unknown") return;
    this.#state = "searching";
    // An idle proxy that is updated through its API shows neither a new worker nor a connection.
    if (await this.#hasLocalProxy()) this.recordEvidence();
    if (!this.isUnseen) return;
    this.#state = "reported";
    this.#log.info(
      this.#fields,
      "drain ended after a fixed wait without seeing the proxy; the agent cannot see the requests of a proxy in another container or on another host",
    );
  }

  async #hasLocalProxy(): Promise<boolean> {
    const probe = createLocalProbe(this.#isProxy);
    const named = (await listProcesses()).filter(
      ({ name }) => this.#isProxy !== undefined || isKnownProxy(name),
    );
    // A process without a listener, such as `haproxy -c`, may only validate a remote proxy's file.
    const proxies = await filterAsync(
      named,
      async (it) => (await probe.isCandidate(it)) && (await probe.isListening(it)) !== false,
    );
    return proxies.length > 0;
  }
}
