import { createSocket } from "node:dgram";
import { networkInterfaces } from "node:os";
import { OperatorError } from "../../base/errors.js";
import type { StructuredLogger } from "../../base/log.js";
import { type Millis, seconds } from "../../base/units.js";
import { stripPrefixLength, type VirtualIpConfig } from "../config/config.js";
import {
  type Ipv4Network,
  isInNetwork,
  parseIpv4Network,
  pickHostAddress,
} from "../ipv4-network.js";
import { runProgram } from "../run-program.js";

/** The public interface of {@link InterfaceAddressManager}, so that tests can replace it. */
export type VirtualIpAddressManager = Pick<InterfaceAddressManager, keyof InterfaceAddressManager>;

/** Timeout for the `ip` and `arping` commands. */
const commandTimeout: Millis = seconds(3);

/**
 * Number of random addresses that each announcement sends a packet to. Only an address without an
 * ARP cache entry triggers a request, and most addresses in a subnet are unused.
 */
const announcePackets = 3;

/** The `discard` port, on which normally nothing listens. */
const discardPort = 9;

let cachedInterfaces: ReturnType<typeof networkInterfaces> = {};

/**
 * Returns the addresses of all interfaces. Uses the previous result if the lookup fails, such as
 * when file descriptors are exhausted.
 */
function listAssignedAddresses() {
  try {
    cachedInterfaces = networkInterfaces();
  } catch {
    // Keep the previous result, because the address is probably still assigned.
  }
  return Object.entries(cachedInterfaces).flatMap(([name, all = []]) =>
    all.map((info) => ({ ...info, name })),
  );
}

/** Adds an IP address to a local interface and removes it, using `ip`. Requires CAP_NET_ADMIN. */
export class InterfaceAddressManager {
  readonly #ip: string;
  readonly #network: Ipv4Network;
  readonly #configuredInterface: string | undefined;
  readonly #log: StructuredLogger;
  #hasArping = true;

  constructor({ address, interface: configuredInterface }: VirtualIpConfig, log: StructuredLogger) {
    this.#ip = stripPrefixLength({ address });
    this.#network = parseIpv4Network(address) ?? { base: 0, prefix: 32 };
    this.#configuredInterface = configuredInterface;
    this.#log = log;
  }

  /** The interface to use, or undefined if no interface is in the address's subnet. */
  get interface(): string | undefined {
    return this.#configuredInterface ?? this.#findAssigned()?.name ?? this.#findMatchingInterface();
  }

  isAssigned(): boolean {
    return this.#findAssigned() !== undefined;
  }

  /** Adds the address to the interface. Rejects with OperatorError. */
  async add(): Promise<void> {
    const { interface: name } = this;
    if (name === undefined) {
      throw new OperatorError(
        `no interface is on the same subnet as ${this.#ip}; set "interface" in virtual_ip`,
      );
    }
    const cidr = `${this.#ip}/${this.#network.prefix}`;
    await this.#run(["ip", "addr", "add", cidr, "dev", name], "added");
  }

  /** Removes the address if it is assigned. Rejects with OperatorError. */
  async remove(): Promise<void> {
    const present = this.#findAssigned();
    if (present === undefined) return;
    const cidr = present.cidr ?? `${this.#ip}/${this.#network.prefix}`;
    await this.#run(["ip", "addr", "del", cidr, "dev", present.name], "removed");
  }

  /** Updates the neighbours' ARP caches. Never rejects. */
  async announce(): Promise<void> {
    const { interface: name } = this;
    if (name === undefined) return;
    await Promise.all([
      this.#triggerArpRequests(),
      this.#hasArping ? this.#arping(name) : undefined,
    ]);
  }

  async #run(argv: readonly string[], action: "added" | "removed"): Promise<void> {
    const result = await runProgram(argv, { timeout: commandTimeout });
    if (this.isAssigned() === (action === "added")) return;
    const failure =
      result.failure ?? "the ip command succeeded, but the interface's addresses did not change";
    let remedy = "";
    if (/not permitted/i.test(result.output))
      remedy = "; the agent requires the NET_ADMIN capability";
    if (result.missing) remedy = "; install iproute2";
    throw new OperatorError(`${this.#ip} could not be ${action}: ${failure}${remedy}`);
  }

  /**
   * Sends a gratuitous ARP with `arping`. Failures are ignored, because two programs with
   * incompatible options are distributed under that name.
   */
  async #arping(name: string): Promise<void> {
    const argv = ["arping", "-q", "-U", "-c", "1", "-w", "1", "-I", name, this.#ip];
    const result = await runProgram(argv, { timeout: commandTimeout });
    if (result.missing) this.#hasArping = false;
    else if (result.code !== 0) {
      this.#log.debug({ reason: result.output.slice(0, 200) }, "arping failed");
    }
  }

  /**
   * Sends UDP packets from the virtual IP to random, probably unused addresses, which makes the
   * kernel broadcast ARP requests. Neighbours that have our address cached update it from those
   * requests. A gratuitous ARP would need a raw socket, which Node.js lacks.
   */
  #triggerArpRequests(): Promise<void> {
    return new Promise((resolve) => {
      const socket = createSocket("udp4");
      const finish = (): void => {
        socket.close();
        resolve();
      };
      socket.once("error", (error) => {
        this.#log.debug({ reason: error.message }, "failed to announce virtual IP");
        finish();
      });
      socket.bind({ address: this.#ip, port: 0, exclusive: true }, () => {
        let pending = announcePackets;
        for (let count = 0; count < announcePackets; count += 1) {
          socket.send("", discardPort, pickHostAddress(this.#localNetwork(), Math.random()), () => {
            pending -= 1;
            if (pending === 0) finish();
          });
        }
      });
    });
  }

  /** Returns the address's subnet. For a /31 or /32, uses the subnet of the interface instead. */
  #localNetwork(): Ipv4Network {
    if (this.#network.prefix < 31) return this.#network;
    const { interface: name } = this;
    const all = listAssignedAddresses().filter((info) => info.name === name);
    const networks = all.flatMap(({ cidr }) => parseIpv4Network(cidr ?? "") ?? []);
    return networks.find(({ prefix }) => prefix < 31) ?? this.#network;
  }

  #findAssigned() {
    return listAssignedAddresses().find(({ address }) => address === this.#ip);
  }

  #findMatchingInterface(): string | undefined {
    return listAssignedAddresses().find(({ cidr, internal }) => {
      const network = internal ? undefined : parseIpv4Network(cidr ?? "");
      return network !== undefined && isInNetwork(this.#ip, network);
    })?.name;
  }
}
