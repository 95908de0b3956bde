import { type Address, formatAddress, formatIp, mapped, sameIp } from "../../base/address.js";
import { asFault, OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Member } from "../../base/member.js";
import { type Bytes, type Millis, seconds } from "../../base/units.js";
import type { Chronicle } from "../../observe/chronicle.js";
import type { Serf } from "../../serf/serf.js";
import { schedule } from "../../system/timers.js";
import { addressToAdvertise, usableAddress } from "./interfaces.js";
import { type RouteFinder, sourceTowards, systemRoutes } from "./route.js";

/** How often the host's addresses are read: soon enough that no member has given this one up before. */
const interval: Millis = seconds(1);

/** Every so many looks an address that the host still has is chosen anew, while no other member is there. */
const looksAlone = 10;

/** How long the names of seeds may take. */
const lookUpTime: Millis = seconds(1);

/** Determines whether the agent follows a change of the host's address. */
interface AddressPolicy {
  /** The interface whose address the agent binds to, or undefined if the bind address is fixed. */
  readonly boundTo: string | undefined;
  /** True if the agent selected its advertise address, false if the operator configured it. */
  readonly choosesAddress: boolean;
}

export interface OwnAddressParts {
  readonly log: Log;
  readonly plan: AddressPolicy;
  /** Where the agent listens at first. */
  readonly bound: Address;
  readonly serf: Pick<Serf, "local" | "members">;
  readonly chronicle: Pick<Chronicle, "note">;
  readonly seeds: readonly string[];
  /** Tells the cluster that the agent is reached there. */
  readonly move: (address: Address) => void;
  /** Listens there and nowhere else. Rejects with {@link OperatorError} if that is not possible. */
  readonly listen: (address: Address) => Promise<void>;
  readonly routes?: RouteFinder;
  readonly schedule?: typeof schedule;
}

/**
 * Where the agent is reached. An address that it chose itself follows that of the host, which changes by DHCP
 * or when a container changes its network; one that the operator gave stays, and its loss is told.
 */
export class OwnAddress {
  readonly #parts: Required<OwnAddressParts>;
  #bound: Address;
  #looks = 0;
  /** Whether the host had the address at the last look; behind address translation it never has. */
  #wasThere = false;
  #successor: Address | undefined;
  /** Ends the wait for the next look; undefined unless the host is looked at. */
  #cancel: (() => void) | undefined;

  constructor(parts: OwnAddressParts) {
    this.#parts = { routes: systemRoutes, schedule, ...parts };
    this.#bound = parts.bound;
  }

  /** Where the agent listens. */
  get bound(): Address {
    return this.#bound;
  }

  /** Where others are told to reach the agent. */
  get advertised(): Address {
    return this.#parts.serf.local.address;
  }

  /** What the host has in place of an address that the operator gave; undefined while it has that. */
  get successor(): Address | undefined {
    return this.#successor;
  }

  /** Begins to look whether the host has the address. */
  begin(): void {
    this.#wasThere = this.#has(this.advertised.ip);
    this.#wait();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #wait(): void {
    this.#cancel = this.#parts.schedule(interval, () => void this.#look());
  }

  async #look(): Promise<void> {
    const { log, plan } = this.#parts;
    this.#looks += 1;
    try {
      if (plan.boundTo !== undefined) await this.#followInterface(plan.boundTo);
      else if (plan.choosesAddress) await this.#followHost();
      else await this.#tellOfLoss();
    } catch (thrown) {
      // As between the loss of one address and the other.
      log.debug({ reason: asFault(thrown).message }, "this host has no other address yet");
    }
    if (this.#cancel !== undefined) this.#wait();
  }

  async #followInterface(name: string): Promise<void> {
    const { listen, log, plan } = this.#parts;
    if (this.#has(this.#bound.ip)) return;
    const bound = { ip: usableAddress(name), port: this.#bound.port };
    await listen(bound);
    this.#bound = bound;
    log.info({}, `Using interface '${name}' address '${formatIp(bound.ip)}'`);
    if (plan.choosesAddress) this.#move(bound.ip);
  }

  async #followHost(): Promise<void> {
    const { ip } = this.advertised;
    const isAlone = (): boolean => this.#others().every(({ status }) => status !== "alive");
    const isDue = this.#looks % looksAlone === 0 && isAlone();
    if (this.#has(ip) && !isDue) return;
    const chosen = await this.#choose();
    // As every address that is chosen, see advertisedAddress.
    if (chosen !== undefined && !sameIp(chosen, ip)) this.#move(mapped(chosen));
  }

  async #tellOfLoss(): Promise<void> {
    const { chronicle, log, serf } = this.#parts;
    const { ip, port } = this.advertised;
    const isThere = this.#has(ip);
    const isLost = this.#wasThere && !isThere;
    if (isThere) this.#successor = undefined;
    const other = isLost ? await this.#choose() : undefined;
    // An address whose link is down is none that the system lists, but still the way to the others.
    if (isLost && (other === undefined || sameIp(other, ip))) return;
    this.#wasThere = isThere;
    if (other === undefined) return;
    this.#successor = { ip: other, port };
    const [held, seen] = [formatAddress(this.advertised), formatAddress(this.#successor)];
    log.warn(
      { advertised: held, address: seen },
      "this host has another address than the one that -bind or -advertise says: others do not reach this agent; start it with the new one, or without, and it follows",
    );
    chronicle.note({ kind: "strayed", node: serf.local.name, held, seen });
  }

  /** On the way to the others; without members and seeds, any that others may reach. */
  async #choose(): Promise<Bytes | undefined> {
    const { routes, seeds } = this.#parts;
    const others = this.#others().map(({ address }) => address);
    if (others.length === 0 && seeds.length === 0) return addressToAdvertise(routes.own());
    const targets = others.length > 0 ? others : await routes.lookUp(seeds, lookUpTime);
    return await sourceTowards(targets, routes);
  }

  #move(ip: Bytes): void {
    // It was stopped meanwhile.
    if (this.#cancel === undefined) return;
    const { log, move } = this.#parts;
    const address = { ip, port: this.advertised.port };
    const [from, to] = [this.advertised, address].map(formatAddress);
    log.info({}, `This host's address has changed: the others are told ${to}, not ${from}`);
    move(address);
  }

  #has(ip: Bytes): boolean {
    return this.#parts.routes.own().some((one) => sameIp(one, ip));
  }

  #others(): readonly Member[] {
    const { serf } = this.#parts;
    return serf.members().filter((one) => one.name !== serf.local.name && one.status !== "left");
  }
}
