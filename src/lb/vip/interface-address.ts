import { createSocket } from "node:dgram";
import { networkInterfaces } from "node:os";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { type Millis, seconds } from "../../base/units.js";
import { ipOf, type VirtualIpConfig } from "../config/config.js";
import { hostIn, type Ipv4Network, isInNetwork, parseNetwork } from "../ipv4-network.js";
import { runProgram } from "../run-program.js";

/** The public interface of {@link InterfaceAddress}, so that tests can replace it. */
export type MovingAddress = Pick<InterfaceAddress, keyof InterfaceAddress>;

/** Timeout for the `ip` and `arping` commands. */
const limit: Millis = seconds(3);

/**
 * Number of random neighbours to send to per announcement. Most addresses in a subnet are unused.
 */
const questions = 3;

/** The `discard` port, on which normally nothing listens. */
const nowhere = 9;

let lastRead: ReturnType<typeof networkInterfaces> = {};

/**
 * Returns the addresses of all interfaces. Uses the previous result if the lookup fails, such as
 * when file descriptors are exhausted.
 */
function assignedAddresses() {
  try {
    lastRead = networkInterfaces();
  } catch {
    // Keep the previous result, because the address is probably still assigned.
  }
  return Object.entries(lastRead).flatMap(([name, all = []]) =>
    all.map((one) => ({ ...one, name })),
  );
}

/** Adds an IP address to a local interface and removes it, using `ip`. Requires CAP_NET_ADMIN. */
export class InterfaceAddress {
  readonly #ip: string;
  readonly #network: Ipv4Network;
  readonly #given: string | undefined;
  readonly #log: Log;
  #hasArping = true;

  constructor({ address, interface: given }: VirtualIpConfig, log: Log) {
    this.#ip = ipOf({ address });
    this.#network = parseNetwork(address) ?? { base: 0, prefix: 32 };
    this.#given = given;
    this.#log = log;
  }

  /** The interface to use, or undefined if no interface is in the address's subnet. */
  get interface(): string | undefined {
    return this.#given ?? this.#present()?.name ?? this.#fitting();
  }

  isHere(): boolean {
    return this.#present() !== undefined;
  }

  /** Adds the address to the interface. Rejects with OperatorError. */
  async add(): Promise<void> {
    const { interface: name } = this;
    if (name === undefined) {
      throw new OperatorError(
        `no interface has a network with ${this.#ip} in it; name one as "interface"`,
      );
    }
    const cidr = `${this.#ip}/${this.#network.prefix}`;
    await this.#run(["ip", "addr", "add", cidr, "dev", name], "added");
  }

  /** Removes the address if it is assigned. Rejects with OperatorError. */
  async remove(): Promise<void> {
    const present = this.#present();
    if (present === undefined) return;
    const cidr = present.cidr ?? `${this.#ip}/${this.#network.prefix}`;
    await this.#run(["ip", "addr", "del", cidr, "dev", present.name], "removed");
  }

  /** Updates the neighbours' ARP caches. Never rejects. */
  async announce(): Promise<void> {
    const { interface: name } = this;
    if (name === undefined) return;
    await Promise.all([this.#ask(), this.#hasArping ? this.#arping(name) : undefined]);
  }

  async #run(argv: readonly string[], what: "added" | "removed"): Promise<void> {
    const result = await runProgram(argv, { timeout: limit });
    if (this.isHere() === (what === "added")) return;
    const failure = result.failure ?? "it had no effect";
    let remedy = "";
    if (/not permitted/i.test(result.output)) remedy = "; the agent needs the capability NET_ADMIN";
    if (result.missing) remedy = "; install iproute2";
    throw new OperatorError(`${this.#ip} could not be ${what}: ${failure}${remedy}`);
  }

  /**
   * Sends a gratuitous ARP. Two incompatible programs are named `arping`, so a failure is ignored.
   */
  async #arping(name: string): Promise<void> {
    const argv = ["arping", "-q", "-U", "-c", "1", "-w", "1", "-I", name, this.#ip];
    const result = await runProgram(argv, { timeout: limit });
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
  #ask(): Promise<void> {
    return new Promise((resolve) => {
      const socket = createSocket("udp4");
      const end = (): void => {
        socket.close();
        resolve();
      };
      socket.once("error", (error) => {
        this.#log.debug({ reason: error.message }, "address not announced");
        end();
      });
      socket.bind({ address: this.#ip, port: 0, exclusive: true }, () => {
        let left = questions;
        for (let count = 0; count < questions; count += 1) {
          socket.send("", nowhere, hostIn(this.#neighbours(), Math.random()), () => {
            left -= 1;
            if (left === 0) end();
          });
        }
      });
    });
  }

  /** Returns the address's subnet. For a /31 or /32, uses the subnet of the interface instead. */
  #neighbours(): Ipv4Network {
    if (this.#network.prefix < 31) return this.#network;
    const { interface: name } = this;
    const all = assignedAddresses().filter((one) => one.name === name);
    const networks = all.flatMap(({ cidr }) => parseNetwork(cidr ?? "") ?? []);
    return networks.find(({ prefix }) => prefix < 31) ?? this.#network;
  }

  #present() {
    return assignedAddresses().find(({ address }) => address === this.#ip);
  }

  #fitting(): string | undefined {
    return assignedAddresses().find(({ cidr, internal }) => {
      const network = internal ? undefined : parseNetwork(cidr ?? "");
      return network !== undefined && isInNetwork(this.#ip, network);
    })?.name;
  }
}
