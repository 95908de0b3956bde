import { hostname } from "node:os";
import type { Address } from "../../base/address.js";
import { errorMessage } from "../../base/errors.js";
import type { Logs } from "../log/logs.js";
import type { AgentPart } from "../part.js";
import type { FindMembers } from "./join-targets.js";
import type { Discovery } from "./mdns.js";

/** The settings that configure mDNS discovery. */
interface DiscoverySettings {
  readonly discover: string;
  readonly nodeName: string;
  readonly interface: string;
  readonly mdnsInterface: string;
  readonly mdnsDisableIpv4: boolean;
  readonly mdnsDisableIpv6: boolean;
}

export interface LocalNetworkParts {
  readonly logs: Pick<Logs, "of">;
  readonly live: { readonly settings: DiscoverySettings };
  readonly serf: { readonly local: { readonly address: Address } };
}

/**
 * Discovers other members and announces this one over mDNS. The mDNS code is loaded only if
 * `discover` is set.
 */
export class LocalNetwork implements AgentPart {
  readonly #parts: LocalNetworkParts;
  #discovery: Discovery | undefined;
  #hasLeft = false;

  constructor(parts: LocalNetworkParts) {
    this.#parts = parts;
  }

  /**
   * A function that queries the agent's current network for members, or undefined if discovery is
   * not running.
   */
  get find(): FindMembers | undefined {
    return this.#discovery && (async () => (await this.#discovery?.find()) ?? []);
  }

  async serve(): Promise<void> {
    const { live, logs, serf } = this.#parts;
    const { discover: cluster, nodeName, ...other } = live.settings;
    if (cluster === "") return;
    const { discover } = await import("./mdns.js");
    const name = other.mdnsInterface || other.interface;
    if (name !== "") logs.of("agent").info({}, `Starting mDNS listener on interface ${name}`);
    const discovery = await discover({
      log: logs.of("agent.mdns"),
      cluster,
      nodeName,
      hostName: hostname(),
      advertised: serf.local.address,
      interface: name,
      ipv4: !other.mdnsDisableIpv4,
      ipv6: !other.mdnsDisableIpv6,
    });
    if (this.#hasLeft) discovery.close();
    else this.#discovery = discovery;
  }

  /**
   * Restarts discovery after the agent's address has changed, so that the new address is announced
   * on its network.
   */
  move(): void {
    if (this.#discovery === undefined) return;
    this.#discovery.close();
    this.#discovery = undefined;
    this.serve().catch((thrown: unknown) => {
      this.#parts.logs.of("agent").error({}, errorMessage(thrown));
    });
  }

  leaving(): void {
    this.#hasLeft = true;
    this.#discovery?.close();
    // Seed discovery continues until the application has exited, and another query would open new
    // sockets.
    this.#discovery = undefined;
  }
}
