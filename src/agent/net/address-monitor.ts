import {
  type Address,
  formatAddress,
  formatIp,
  isSameIp,
  toIpv4MappedIp,
} from "../../base/cluster/address.js";
import type { Member } from "../../base/cluster/member.js";
import { asOperatorErrorOrRethrow, OperatorError } from "../../base/errors.js";
import type { StructuredLogger } from "../../base/log.js";
import type { Transitions } from "../../base/transitions.js";
import type { Bytes, Millis } from "../../base/units.js";
import type { EventHistory } from "../../observe/event-history.js";
import type { Serf } from "../../serf/serf.js";
import { scheduleTimeout } from "../../system/timers.js";
import { AddressSelector } from "./address-selector.js";
import { getInterfaceBindIp } from "./interfaces.js";
import { type RouteFinder, systemRouteFinder } from "./source-address.js";

/**
 * Time without an ack after which the host's address is checked. It is short enough to notice a
 * change before peers declare this member dead. It ends after the next probe's timeout, because
 * Node.js would wake up for its earliest timer even if that was cancelled.
 */
const pollInterval: Millis = 1_600;

/**
 * The number of polls after which the address is checked even though the route is unchanged. If no
 * peer is alive, it is then selected again. An agent without peers or seeds has nobody to tell, and
 * waits longer.
 */
const pollsBetweenFullChecks = { connected: 10, alone: 60 };

/**
 * What the monitor is doing.
 *
 * - `stopped`: it has not been started, or the agent is leaving. A poll may still be finishing.
 * - `waiting`: the timer for the next poll is running.
 * - `polling`: it is checking the routes and, if necessary, the interfaces.
 */
type Phase = "stopped" | "waiting" | "polling";

/**
 * What is known about an advertise address that the operator has configured.
 *
 * - `external`: the host has not been seen to have it, as is normal behind NAT.
 * - `local`: the host has it, or has lost it and has no other address yet.
 * - `lost`: the host had it, and now has another address instead.
 */
type AddressState = "external" | "local" | "lost";

type MonitorEvent = "start" | "poll" | "finish" | "stop" | "find" | "lose";

const phaseTransitions: Transitions<Phase, MonitorEvent> = {
  stopped: { start: "waiting" },
  waiting: { poll: "polling", stop: "stopped" },
  polling: { finish: "waiting", stop: "stopped" },
};

const addressTransitions: Transitions<AddressState, MonitorEvent> = {
  external: { find: "local" },
  local: { lose: "lost" },
  lost: { find: "local" },
};

/**
 * The settings that determine whether the agent rebinds or advertises a new address when the host's
 * address changes.
 */
interface AddressPolicy {
  /** The interface whose address the agent binds to, or undefined if the bind address is fixed. */
  readonly boundInterface: string | undefined;
  /** True if the agent selected its advertise address, false if the operator configured it. */
  readonly autoSelectsAddress: boolean;
}

export interface AddressMonitorDeps {
  readonly log: StructuredLogger;
  readonly plan: AddressPolicy;
  /** The initial bind address. */
  readonly bound: Address;
  readonly serf: Pick<Serf, "health" | "local" | "members">;
  readonly history: Pick<EventHistory, "record">;
  readonly seeds: readonly string[];
  /** Advertises a new address to the cluster. */
  readonly move: (address: Address) => void;
  /** Rebinds the gossip sockets to `address`. Rejects with {@link OperatorError} on failure. */
  readonly listen: (address: Address) => Promise<void>;
  readonly routes?: RouteFinder;
  readonly schedule?: typeof scheduleTimeout;
}

/**
 * Tracks the agent's bind and advertise addresses when the host's address changes, for example
 * through DHCP or a container network change. An automatically chosen address follows the host (see
 * {@link AddressSelector}). An explicitly configured address is kept, and its loss is logged.
 *
 * Listing the interfaces takes milliseconds on a container host, so it is the last of three steps.
 * Acks show that the address works. Without them, the monitor polls the source addresses of two
 * routes, and it lists the interfaces when one changes.
 */
export class AddressMonitor {
  readonly #deps: Required<AddressMonitorDeps>;
  readonly #selector: AddressSelector;
  #phase: Phase = "stopped";
  #addressState: AddressState = "external";
  #bound: Address;
  #pollsSinceFullCheck = 0;
  /** The source addresses of the routes when the interfaces were last listed. */
  #checkedSources: string | undefined;
  /** The host's address when the advertised one was last lost. */
  #successor: Address | undefined;
  #cancelPoll: (() => void) | undefined;

  constructor(deps: AddressMonitorDeps) {
    this.#deps = { routes: systemRouteFinder, schedule: scheduleTimeout, ...deps };
    this.#selector = new AddressSelector(this.#deps.routes, deps.seeds);
    this.#bound = deps.bound;
  }

  /** The current bind address. */
  get bound(): Address {
    return this.#bound;
  }

  /** The address currently advertised to peers. */
  get advertised(): Address {
    return this.#deps.serf.local.address;
  }

  /**
   * The address that the host has now, if it has lost the address that the operator configured.
   * Undefined while the host still has the configured address.
   */
  get successor(): Address | undefined {
    return this.#addressState === "lost" ? this.#successor : undefined;
  }

  /** Starts polling the host's addresses. */
  start(): void {
    if (this.#hostHasIp(this.advertised.ip)) this.#dispatch("find");
    this.#selector.start();
    this.#dispatch("start");
    this.#schedulePoll();
  }

  stop(): void {
    this.#dispatch("stop");
    this.#cancelPoll?.();
  }

  /**
   * Postpones the next poll, because a peer has sent an ack to the advertised address. Serf 0.8 sends
   * it to the packet's source instead, but its suspicions then degrade the local health.
   */
  onAck(): void {
    if (this.#phase !== "waiting" || this.#addressState === "lost") return;
    // Only a poll can notice that a lost or former address is back.
    if (this.#selector.isAddressLost || this.#selector.hasFormerAddress) return;
    const { routes, serf } = this.#deps;
    if (serf.health(routes.now()).awareness === 0) this.#schedulePoll();
  }

  #dispatch(event: MonitorEvent): void {
    this.#phase = phaseTransitions[this.#phase][event] ?? this.#phase;
    this.#addressState = addressTransitions[this.#addressState][event] ?? this.#addressState;
  }

  #schedulePoll(): void {
    this.#cancelPoll?.();
    this.#cancelPoll = this.#deps.schedule(pollInterval, () => void this.#poll());
  }

  async #poll(): Promise<void> {
    this.#dispatch("poll");
    try {
      await this.#checkAddress();
    } catch (error) {
      // The failure is expected while the host has lost its old address and not yet received a new
      // one, so log it only at debug level.
      this.#deps.log.debug(
        { reason: asOperatorErrorOrRethrow(error).message },
        "waiting for a new IP address to be assigned to this host",
      );
    }
    this.#dispatch("finish");
    if (this.#phase === "waiting") this.#schedulePoll();
  }

  async #checkAddress(): Promise<void> {
    const { plan, routes, seeds } = this.#deps;
    const [peer] = this.#peers();
    // The route to the own address changes when that is removed, and a peer's when a link goes down.
    const own = plan.boundInterface === undefined ? this.advertised : this.#bound;
    const targets = peer === undefined ? [own] : [own, peer.address];
    const ips = await Promise.all(targets.map((to) => routes.getSourceAddress(to)));
    const sources = ips.map((ip) => ip && formatIp(ip)).join();
    const situation = peer === undefined && seeds.length === 0 ? "alone" : "connected";
    this.#pollsSinceFullCheck += 1;
    const isDue = this.#pollsSinceFullCheck >= pollsBetweenFullChecks[situation];
    if (isDue) this.#pollsSinceFullCheck = 0;
    else if (sources === this.#checkedSources && !this.#selector.isAddressLost) return;
    this.#checkedSources = undefined;
    if (plan.boundInterface !== undefined) await this.#followInterface(plan.boundInterface);
    else if (plan.autoSelectsAddress) await this.#followHost(isDue, ips);
    else await this.#reportLostAddress();
    this.#checkedSources = sources;
  }

  async #followInterface(name: string): Promise<void> {
    const { listen, log, plan } = this.#deps;
    if (this.#hostHasIp(this.#bound.ip)) return;
    const bound = { ip: getInterfaceBindIp(name), port: this.#bound.port };
    await listen(bound);
    this.#bound = bound;
    log.info({}, `Using interface '${name}' address '${formatIp(bound.ip)}'`);
    if (plan.autoSelectsAddress) this.#advertise(bound.ip);
  }

  async #followHost(mayReselect: boolean, sources: readonly (Bytes | undefined)[]): Promise<void> {
    const chosen = await this.#selector.select({
      advertised: this.advertised.ip,
      peers: this.#peers(),
      routeSources: sources.filter((ip) => ip !== undefined),
      mayReselect,
    });
    // Automatically chosen addresses use the 16-byte form. See `resolveAdvertisedAddress`.
    if (chosen !== undefined) this.#advertise(toIpv4MappedIp(chosen));
  }

  async #reportLostAddress(): Promise<void> {
    const { history, log, serf } = this.#deps;
    const { ip, port } = this.advertised;
    if (this.#hostHasIp(ip)) return this.#dispatch("find");
    if (this.#addressState !== "local") return;
    const replacement = await this.#selector.findCandidate(this.#peers());
    // An address on a link that is down is not listed, but the route to the peers may still use it.
    if (replacement === undefined || isSameIp(replacement, ip)) return;
    this.#dispatch("lose");
    this.#successor = { ip: replacement, port };
    const [advertisedText, successorText] = [
      formatAddress(this.advertised),
      formatAddress(this.#successor),
    ];
    log.warn(
      { advertised: advertisedText, address: successorText },
      "host address no longer matches -bind or -advertise, so other members cannot reach this agent; restart the agent with the new address, or remove the option so that address changes are detected automatically",
    );
    history.record({
      kind: "strayed",
      node: serf.local.name,
      held: advertisedText,
      seen: successorText,
    });
  }

  #advertise(ip: Bytes): void {
    // Do nothing if the monitor was stopped while the poll was in progress.
    if (this.#phase === "stopped") return;
    const { log, move } = this.#deps;
    const address = { ip, port: this.advertised.port };
    const [from, to] = [this.advertised, address].map(formatAddress);
    log.info({}, `Host address changed from ${from} to ${to}; advertising the new address`);
    move(address);
  }

  #hostHasIp(ip: Bytes): boolean {
    return this.#deps.routes.hostAddresses().some((hostIp) => isSameIp(hostIp, ip));
  }

  #peers(): readonly Member[] {
    const { serf } = this.#deps;
    return serf
      .members()
      .filter((member) => member.name !== serf.local.name && member.status !== "left");
  }
}
