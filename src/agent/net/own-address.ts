import { type Address, formatAddress, formatIp, sameIp, toMappedIp } from "../../base/address.js";
import { asOperatorError, OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import type { Member } from "../../base/member.js";
import { type Bytes, type Millis, seconds } from "../../base/units.js";
import type { EventHistory } from "../../observe/chronicle.js";
import type { Serf } from "../../serf/serf.js";
import { schedule } from "../../system/timers.js";
import { addressToAdvertise, usableAddress } from "./interfaces.js";
import { type RouteFinder, sourceTowards, systemRoutes } from "./route.js";

/**
 * Interval for polling the host's addresses. It is short enough to notice a change before peers
 * declare this member dead.
 */
const interval: Millis = seconds(1);

/**
 * While no peer is alive, the advertise address is re-evaluated after this many polls even if the
 * host still has it.
 */
const looksAlone = 10;

/** Timeout for resolving seed names. */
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
  /** The initial bind address. */
  readonly bound: Address;
  readonly serf: Pick<Serf, "local" | "members">;
  readonly chronicle: Pick<EventHistory, "record">;
  readonly seeds: readonly string[];
  /** Advertises a new address to the cluster. */
  readonly move: (address: Address) => void;
  /** Rebinds the gossip sockets to `address`. Rejects with {@link OperatorError} on failure. */
  readonly listen: (address: Address) => Promise<void>;
  readonly routes?: RouteFinder;
  readonly schedule?: typeof schedule;
}

/**
 * Tracks the agent's bind and advertise addresses when the host's address changes, for example
 * through DHCP or a container network change. An automatically chosen address follows the host. An
 * explicitly configured address is kept, and its loss is logged.
 */
export class OwnAddress {
  readonly #parts: Required<OwnAddressParts>;
  #bound: Address;
  #looks = 0;
  /** Whether the host had the advertised address at the last poll. Behind NAT it never does. */
  #wasThere = false;
  #successor: Address | undefined;
  /** Cancels the next poll. Undefined while the monitor is stopped. */
  #cancel: (() => void) | undefined;

  constructor(parts: OwnAddressParts) {
    this.#parts = { routes: systemRoutes, schedule, ...parts };
    this.#bound = parts.bound;
  }

  /** The current bind address. */
  get bound(): Address {
    return this.#bound;
  }

  /** The address currently advertised to peers. */
  get advertised(): Address {
    return this.#parts.serf.local.address;
  }

  /**
   * The host's new address after it lost an explicitly configured one. Undefined while the host has
   * the configured address.
   */
  get successor(): Address | undefined {
    return this.#successor;
  }

  /** Starts polling the host's addresses. */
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
      // This is expected between losing the old address and getting a new one.
      log.debug({ reason: asOperatorError(thrown).message }, "this host has no other address yet");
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
    // Automatically chosen addresses use the 16-byte form. See `resolveAdvertisedAddress`.
    if (chosen !== undefined && !sameIp(chosen, ip)) this.#move(toMappedIp(chosen));
  }

  async #tellOfLoss(): Promise<void> {
    const { chronicle, log, serf } = this.#parts;
    const { ip, port } = this.advertised;
    const isThere = this.#has(ip);
    const isLost = this.#wasThere && !isThere;
    if (isThere) this.#successor = undefined;
    const other = isLost ? await this.#choose() : undefined;
    // An address on a link that is down is not listed, but the route to the peers may still use it.
    if (isLost && (other === undefined || sameIp(other, ip))) return;
    this.#wasThere = isThere;
    if (other === undefined) return;
    this.#successor = { ip: other, port };
    const [held, seen] = [formatAddress(this.advertised), formatAddress(this.#successor)];
    log.warn(
      { advertised: held, address: seen },
      "this host has another address than the one that -bind or -advertise says: others do not reach this agent; start it with the new one, or without, and it follows",
    );
    chronicle.record({ kind: "strayed", node: serf.local.name, held, seen });
  }

  /**
   * Chooses the source address of the route to the peers or seeds. If there are neither, chooses
   * any routable address.
   */
  async #choose(): Promise<Bytes | undefined> {
    const { routes, seeds } = this.#parts;
    const others = this.#others().map(({ address }) => address);
    if (others.length === 0 && seeds.length === 0) return addressToAdvertise(routes.own());
    const targets = others.length > 0 ? others : await routes.lookUp(seeds, lookUpTime);
    return await sourceTowards(targets, routes);
  }

  #move(ip: Bytes): void {
    // The monitor was stopped while the poll was in progress.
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
