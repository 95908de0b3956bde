import { resolve } from "node:path";
import { type Address, formatAddress } from "../../base/address.js";
import { type Instant, seconds } from "../../base/units.js";
import type { LoopDelays, SelfInfo } from "../../observe/member-info.js";
import { type Setup, setupVariables } from "../../observe/setup.js";
import type { Serf } from "../../serf/serf.js";
import type { Arrival } from "../arrival.js";
import type { Balancing } from "../balancing.js";
import type { Config } from "../config/config.js";
import type { Settings } from "../config/settings.js";
import type { EventHub } from "../handlers/event-hub.js";
import { LoopWatch } from "../metrics/loop-watch.js";
import { schedule } from "../timers.js";
import type { Insight } from "./insight.js";
import { isoTime, MemberInfos } from "./member-infos.js";
import { packageVersion } from "./package-version.js";
import { isRpcOpen } from "./rpc-listener.js";

export interface StandingParts {
  readonly now: () => Instant;
  readonly serf: Serf;
  readonly arrival: Arrival;
  readonly insight: Insight;
  readonly hub: Pick<EventHub, "handlerCount">;
  readonly balancing: Pick<Balancing, "names">;
  readonly encrypted: boolean;
  readonly coordinates: boolean;
  readonly profile: string;
  readonly agent: Pick<SetUp, "dnsAddresses" | "rpcAddress" | "settings">;
}

/** What an agent is asked for by {@link setupOf}. */
export interface SetUp {
  readonly bound: Address;
  readonly advertised: Address;
  /** As in `OwnAddress`. */
  readonly successor: Address | undefined;
  readonly encrypted: boolean;
  readonly rpcAddress: string;
  readonly dnsAddresses: readonly string[];
  /** As they are now. */
  readonly settings: Settings;
}

/** How our own member and its process do, and what we know of the others; answers the topics of both. */
export class Standing {
  readonly infos: MemberInfos;
  readonly #parts: StandingParts;
  readonly #steadiness: Steadiness;
  readonly #startedAt = Date.now();
  #watch: LoopWatch | undefined;

  constructor(parts: StandingParts) {
    const { arrival, coordinates, insight, now, serf } = parts;
    const { chronicle, topics } = insight;
    const infos = new MemberInfos({ serf, chronicle, now, wallClock: Date.now, coordinates });
    this.infos = infos;
    this.#parts = parts;
    this.#steadiness = new Steadiness({
      now,
      isJoined: () => arrival.isComplete,
      hasSuspects: () => serf.instances().suspect > 0,
    });
    topics.on("members", (ask) => ({ members: infos.matching(ask) }));
    topics.on("self", () => this.info());
  }

  /** We are a member from now on. */
  begin(): void {
    const { insight, now, serf } = this.#parts;
    const { name: node } = serf.local;
    this.#watch = new LoopWatch({
      now,
      wallClock: Date.now,
      processorTime: () => {
        const { system, user } = process.cpuUsage();
        return (system + user) / 1_000;
      },
      schedule,
      onStall: (stall) => insight.chronicle.note({ kind: "stalled", node, ...stall }),
    });
  }

  /** What can be read of the members has changed. */
  noteChange(): void {
    this.#steadiness.noteChange();
  }

  get isSettled(): boolean {
    return this.#steadiness.isSettled;
  }

  delays(): LoopDelays {
    return this.#watch?.delays() ?? { p50: 0, p99: 0, max: 0 };
  }

  info(): SelfInfo {
    const { agent, arrival, balancing, encrypted, hub, now, profile, serf } = this.#parts;
    const { awareness: health, isolated } = serf.health(now());
    return {
      name: serf.local.name,
      address: formatAddress(serf.local.address),
      version: packageVersion,
      startedAt: isoTime(this.#startedAt),
      joined: arrival.isComplete,
      settled: this.isSettled,
      encrypted,
      health,
      isolated,
      loopDelayMillis: this.delays(),
      rssBytes: process.memoryUsage.rss(),
      members: this.infos.counts(),
      balancers: balancing.names,
      handlers: hub.handlerCount,
      profile,
      rpc: agent.rpcAddress,
      dns: agent.dnsAddresses,
      rpcAuth: agent.settings.rpcAuth !== "",
    };
  }

  stop(): void {
    this.#watch?.stop();
  }
}

/** So long nothing may have changed: ten rounds of gossip, so that what was under way is here. */
const calm = seconds(2);

export interface SteadinessParts {
  readonly now: () => Instant;
  /** False while the members that we see are not all there is. */
  readonly isJoined: () => boolean;
  /** True while a member is suspected, even if only by this agent because it hears no other. */
  readonly hasSuspects: () => boolean;
}

/**
 * Whether what we see of the members is worth acting on: we have joined whom we were to join, nobody is
 * suspected, and for two seconds nothing has changed of who is there, with which tags and status.
 */
export class Steadiness {
  readonly #parts: SteadinessParts;
  #changedAt: Instant;

  constructor(parts: SteadinessParts) {
    this.#parts = parts;
    this.#changedAt = parts.now();
  }

  noteChange(): void {
    this.#changedAt = this.#parts.now();
  }

  get isSettled(): boolean {
    const { hasSuspects, isJoined, now } = this.#parts;
    return now() - this.#changedAt >= calm && isJoined() && !hasSuspects();
  }
}

/** How an agent that was started with `config` is set up now. */
export function setupOf(agent: SetUp, { origins }: Pick<Config, "origins">): Setup {
  const { settings } = agent;
  const { loadBalancer: source } = origins;
  const section =
    settings.loadBalancer !== undefined && source.kind === "file" ? source.name : undefined;
  const lbFile = settings.lbFile === "" ? section : settings.lbFile;
  const environment = setupVariables.flatMap((name) => {
    const value = process.env[name];
    return value === undefined ? [] : [[name, value] as const];
  });
  return {
    name: settings.nodeName,
    pid: process.pid,
    bound: formatAddress(agent.bound),
    advertised: formatAddress(agent.advertised),
    ...(agent.successor !== undefined && { successor: formatAddress(agent.successor) }),
    rpc: agent.rpcAddress,
    isRpcOpen: isRpcOpen(settings),
    encrypted: agent.encrypted,
    handlers: settings.eventHandlers,
    handlerTimeoutMillis: settings.handlerTimeout,
    seeds: [...settings.startJoin, ...settings.retryJoin],
    lbFile: lbFile === undefined ? null : resolve(lbFile),
    folder: process.cwd(),
    environment: Object.fromEntries(environment),
  };
}
