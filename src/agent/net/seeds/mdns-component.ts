import { hostname } from "node:os";
import type { Address } from "../../../base/cluster/address.ts";
import { getErrorMessage } from "../../../base/errors.ts";
import type { AgentComponent } from "../../component.ts";
import type { LogRouter } from "../../log/log-router.ts";
import type { PeerDiscoveryFunction } from "./join-targets.ts";
import type { MdnsDiscovery } from "./mdns.ts";

/** The settings that configure mDNS discovery. */
interface DiscoverySettings {
  readonly discover: string;
  readonly nodeName: string;
  readonly interface: string;
  readonly mdnsInterface: string;
  readonly mdnsDisableIpv4: boolean;
  readonly mdnsDisableIpv6: boolean;
}

export interface MdnsComponentDeps {
  readonly logs: Pick<LogRouter, "forComponent">;
  readonly live: { readonly settings: DiscoverySettings };
  readonly serf: { readonly local: { readonly address: Address } };
  /** Called with the address from which a member has responded. */
  readonly onResponder: (address: Address) => void;
}

/**
 * Discovers other members and announces this one over mDNS. The mDNS code is loaded only if
 * `discover` is set.
 */
export class MdnsComponent implements AgentComponent {
  readonly #deps: MdnsComponentDeps;
  #discovery: MdnsDiscovery | undefined;
  #hasLeft = false;

  constructor(deps: MdnsComponentDeps) {
    this.#deps = deps;
  }

  /**
   * A function that queries the agent's current network for members, or undefined if discovery is
   * not running.
   */
  get find(): PeerDiscoveryFunction | undefined {
    return this.#discovery && (async () => (await this.#discovery?.find()) ?? []);
  }

  async listen(): Promise<void> {
    const { live, logs, onResponder, serf } = this.#deps;
    const { discover: cluster, nodeName, ...settings } = live.settings;
    if (cluster === "") return;
    const { startMdnsDiscovery } = await import("./mdns.ts");
    const name = settings.mdnsInterface || settings.interface;
    if (name !== "")
      logs.forComponent("agent").info({}, `Starting mDNS listener on interface ${name}`);
    const discovery = await startMdnsDiscovery({
      log: logs.forComponent("agent.mdns"),
      cluster,
      nodeName,
      hostName: hostname(),
      advertised: serf.local.address,
      interface: name,
      ipv4: !settings.mdnsDisableIpv4,
      ipv6: !settings.mdnsDisableIpv6,
      onResponder,
    });
    if (this.#hasLeft) discovery.close();
    else this.#discovery = discovery;
  }

  /**
   * Restarts discovery after the agent's address has changed, so that the new address is announced
   * on its network.
   */
  onAddressChanged(): void {
    if (this.#discovery === undefined) return;
    this.#discovery.close();
    this.#discovery = undefined;
    this.listen().catch((error: unknown) => {
      this.#deps.logs.forComponent("agent").error({}, getErrorMessage(error));
    });
  }

  onLeave(): void {
    this.#hasLeft = true;
    this.#discovery?.close();
    // Seed discovery keeps polling until the supervised application has exited. Clear the field so
    // that it cannot send another mDNS query, which would open new sockets.
    this.#discovery = undefined;
  }
}
