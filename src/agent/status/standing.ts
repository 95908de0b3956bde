import { resolve } from "node:path";
import { formatAddress } from "../../base/address.js";
import type { EventHub } from "../../handlers/dispatch/event-hub.js";
import { type EventHistory, formatIsoTime } from "../../observe/chronicle.js";
import type { SelfInfo } from "../../observe/member-info.js";
import { type AgentSetup, reportedEnvVars } from "../../observe/setup.js";
import type { Serf } from "../../serf/serf.js";
import type { LiveSettings } from "../config/live-settings.js";
import { isRpcOpen } from "../config/rpc-exposure.js";
import type { AgentFiles } from "../disk/agent-files.js";
import type { Arrival } from "../member/arrival.js";
import { LoopWatch } from "../metrics/loop-watch.js";
import type { ListenAddresses } from "../net/addresses.js";
import { now } from "../net/driver.js";
import type { OwnAddress } from "../net/own-address.js";
import type { AgentPart } from "../part.js";
import type { AgentPlan } from "../preflight/plan.js";
import type { Balancing } from "../services/balancing.js";
import type { Names } from "../services/names.js";
import { memberInfos } from "./member-infos.js";
import { packageVersion } from "./package-version.js";

export interface SelfStatusDeps {
  readonly serf: Serf;
  readonly chronicle: Pick<EventHistory, "lastRoundTrip" | "record" | "since">;
  /** Whether network coordinates are enabled. */
  readonly coordinates: boolean;
  readonly plan: Pick<AgentPlan, "config">;
  readonly live: Pick<LiveSettings, "settings">;
  readonly files: Pick<AgentFiles, "keyring">;
  readonly address: Pick<OwnAddress, "advertised" | "bound" | "successor">;
  readonly served: Readonly<Pick<ListenAddresses, "rpc">>;
  readonly arrival: Pick<Arrival, "isComplete" | "isSettled">;
  readonly hub: Pick<EventHub, "scripts">;
  readonly names: Pick<Names, "addresses">;
  readonly balancing: Pick<Balancing, "names">;
}

/**
 * Reports the status and configuration of the local member and its process, and details of the
 * other members.
 */
export class Standing implements AgentPart {
  readonly infos: ReturnType<typeof memberInfos>;
  readonly loop: LoopWatch;
  readonly #context: SelfStatusDeps;
  readonly #startedAt = Date.now();

  constructor(context: SelfStatusDeps) {
    this.infos = memberInfos({ ...context, now, wallClock: Date.now });
    this.loop = new LoopWatch((stall) => {
      context.chronicle.record({ kind: "stalled", node: context.serf.local.name, ...stall });
    });
    this.#context = context;
  }

  begin(): void {
    const { chronicle, serf } = this.#context;
    const { address, name: node } = serf.local;
    chronicle.record({ kind: "started", node, address: formatAddress(address) });
    this.loop.begin();
  }

  info(): SelfInfo {
    const { arrival, balancing, files, hub, live, names, serf, served } = this.#context;
    const { awareness: health, isolated } = serf.health(now());
    return {
      name: serf.local.name,
      address: formatAddress(serf.local.address),
      version: packageVersion,
      startedAt: formatIsoTime(this.#startedAt),
      joined: arrival.isComplete,
      settled: arrival.isSettled,
      encrypted: files.keyring !== undefined,
      health,
      isolated,
      loopDelayMillis: this.loop.delays(),
      rssBytes: process.memoryUsage.rss(),
      members: this.infos.counts(),
      balancers: balancing.names,
      handlers: hub.scripts().length,
      profile: live.settings.profile,
      rpc: served.rpc,
      dns: names.addresses,
      rpcAuth: live.settings.rpcAuth !== "",
    };
  }

  setup(): AgentSetup {
    const { address, files, live, plan, served } = this.#context;
    const { settings } = live;
    const { loadBalancer: source } = plan.config.origins;
    const section =
      settings.loadBalancer !== undefined && source.kind === "file" ? source.name : undefined;
    const lbFile = settings.lbFile === "" ? section : settings.lbFile;
    const environment = reportedEnvVars.flatMap((name) => {
      const value = process.env[name];
      return value === undefined ? [] : [[name, value] as const];
    });
    return {
      name: settings.nodeName,
      pid: process.pid,
      bound: formatAddress(address.bound),
      advertised: formatAddress(address.advertised),
      ...(address.successor !== undefined && { successor: formatAddress(address.successor) }),
      rpc: served.rpc,
      isRpcOpen: isRpcOpen(settings),
      encrypted: files.keyring !== undefined,
      handlers: settings.eventHandlers,
      handlerTimeoutMillis: settings.handlerTimeout,
      seeds: [...settings.startJoin, ...settings.retryJoin],
      lbFile: lbFile === undefined ? null : resolve(lbFile),
      folder: process.cwd(),
      environment: Object.fromEntries(environment),
    };
  }

  stop(): void {
    this.loop.stop();
  }
}
