import { createSocket } from "node:dgram";
import { networkInterfaces } from "node:os";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { type Millis, seconds } from "../../base/units.js";
import { ipOf, type VirtualIpConfig } from "../config/config.js";
import { hostIn, type Ipv4Network, isInNetwork, parseNetwork } from "../ipv4-network.js";
import { runProgram } from "../run-program.js";

/** An address that can be put on this machine and taken off. */
export type MovingAddress = Pick<InterfaceAddress, keyof InterfaceAddress>;

/** How long `ip` and `arping` may take. */
const limit: Millis = seconds(3);

/** Neighbours asked after in one announcement: most addresses of a network are free. */
const questions = 3;

/** A port where nothing listens: that of `discard`. */
const nowhere = 9;

let lastRead: ReturnType<typeof networkInterfaces> = {};

/** The addresses of all interfaces; as they were the last time if no file descriptor is left for the question. */
function assignedAddresses() {
  try {
    lastRead = networkInterfaces();
  } catch {
    // The address may well be here still.
  }
  return Object.entries(lastRead).flatMap(([name, all = []]) =>
    all.map((one) => ({ ...one, name })),
  );
}

/** An address on an interface of this machine, put there by `ip`; needs the capability NET_ADMIN. */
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

  /** Where it is put; undefined: no interface has a network that it fits into. */
  get interface(): string | undefined {
    return this.#given ?? this.#present()?.name ?? this.#fitting();
  }

  isHere(): boolean {
    return this.#present() !== undefined;
  }

  /** Rejects with OperatorError. */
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

  /** Rejects with OperatorError. */
  async remove(): Promise<void> {
    const present = this.#present();
    if (present === undefined) return;
    const cidr = present.cidr ?? `${this.#ip}/${this.#network.prefix}`;
    await this.#run(["ip", "addr", "del", cidr, "dev", present.name], "removed");
  }

  /** Tells all neighbours that it is here. Never rejects. */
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

  /** Two kinds of program are called so; one that does not take these flags is done without. */
  async #arping(name: string): Promise<void> {
    const argv = ["arping", "-q", "-U", "-c", "1", "-w", "1", "-I", name, this.#ip];
    const result = await runProgram(argv, { timeout: limit });
    if (result.missing) this.#hasArping = false;
    else if (result.code !== 0) {
      this.#log.debug({ reason: result.output.slice(0, 200) }, "arping failed");
    }
  }

  /**
   * Sends a packet from the address to neighbours that do not exist, so that the kernel asks the whole network for
   * them. All machines that know our address take its new place from that question. (An answer without a question
   * needs a raw socket, which Node.js does not have.)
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

  /** The network around the address, from the interface if its own prefix says nothing. */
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
