import { type Address, formatIp, toMappedIp } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Warn } from "../../base/trailing-data.js";
import type { HttpAddress } from "../../http/server.js";
import type { LbConfig } from "../../lb/config/config.js";
import { type SerfConfig, serfDefaults } from "../../serf/config.js";
import { profiles, type Timing } from "../../swim/config.js";
import { validateNodeName } from "../../swim/member.js";
import { readOpenFilesLimit } from "../../system/processes.js";
import type { Config } from "../config/config.js";
import { type DnsPlan, dnsPlanOf } from "../config/dns-plan.js";
import { lbConfigOf } from "../config/lb-config.js";
import type { Settings } from "../config/settings.js";
import { keyringOfKey } from "../disk/keyring-file.js";
import { type MetricServers, metricServers } from "../metrics/metric-servers.js";
import {
  type AdvertiseChoice,
  parseHttpAddress,
  resolveAdvertise,
  resolveBind,
} from "../net/addresses.js";
import { type ConnectionLimits, connectionLimits } from "../net/connection-limits.js";
import { isUnspecified } from "../net/ip-ranges.js";
import { ownSeeds } from "../net/join-targets.js";
import { addressTowards } from "../net/route.js";

/** The resolved configuration that the agent needs before it opens any socket or file. */
export interface AgentPlan {
  readonly config: Config;
  /** The address that the gossip sockets bind to. Port 0 lets the system choose. */
  readonly bind: Address;
  readonly advertise: AdvertiseChoice;
  /**
   * The interface whose current address is bound. Undefined if the operator set an explicit or
   * wildcard bind address.
   */
  readonly boundTo: string | undefined;
  /**
   * Whether the agent picks its advertise address because the operator set neither an advertise nor
   * a bind address.
   */
  readonly choosesAddress: boolean;
  /** The protocol timing of the configured profile. */
  readonly timing: Timing;
  readonly metricServers: MetricServers;
  /** The HTTP listen addresses. Empty if HTTP is disabled. */
  readonly http: readonly HttpAddress[];
  /** Undefined if DNS is disabled. */
  readonly dns: DnsPlan | undefined;
  /** The connection limits, scaled down to fit the limit on open files. */
  readonly connections: ConnectionLimits;
  /** Undefined if no load balancer is configured. */
  readonly lb: LbConfig | undefined;
  /** Messages to print for the operator, in order. */
  readonly notices: readonly string[];
}

/** Resolves addresses and runs Serf's startup validations. Throws {@link OperatorError}. */
export async function planAgent(config: Config, warn?: Warn): Promise<AgentPlan> {
  const { settings } = config;
  const { address: bind, chosenOf: boundTo, notice } = await resolveBind(settings);
  const advertise = await resolveAdvertise(settings.advertise);
  const seeds = [...settings.startJoin, ...settings.retryJoin];
  // If neither the bind nor the advertise address is set, advertise the source address of the route
  // to the seeds.
  const isOpen = advertise.ip === undefined && isUnspecified(bind.ip);
  const source = isOpen ? await addressTowards(seeds) : undefined;
  const route = source && `Advertising '${formatIp(source)}', the address on the way to the seeds`;
  // Validate `-encrypt` early. The keyring itself is loaded later.
  keyringOfKey(settings.encryptKey);
  const timing = timingOf(settings);
  const faults: string[] = [];
  // Serf silently ignores an invalid metrics address. We also start, but print a warning.
  const servers = metricServers(settings, ({ message }) => faults.push(`Warning: ${message}`));
  const http = settings.httpAddr.map(parseHttpAddress);
  const dns = await dnsPlanOf(settings);
  const lb = await lbConfigOf(config, warn);
  const notices = [notice, route, ...ownSeeds(seeds, bind), ...faults];
  const descriptors = readOpenFilesLimit("self")?.soft ?? Number.POSITIVE_INFINITY;
  return {
    config,
    bind,
    // Automatically chosen addresses use the 16-byte form. See `resolveAdvertisedAddress`.
    advertise: source === undefined ? advertise : { ...advertise, ip: toMappedIp(source) },
    boundTo,
    choosesAddress: isOpen || (advertise.ip === undefined && boundTo !== undefined),
    timing,
    metricServers: servers,
    http,
    dns,
    connections: connectionLimits(descriptors, http.length),
    lb,
    notices: notices.filter((one) => one !== undefined),
  };
}

/**
 * Returns the timing of the configured profile. Throws {@link OperatorError} if the profile is
 * unknown.
 */
export function timingOf({ profile }: Pick<Settings, "profile">): Timing {
  if (Object.hasOwn(profiles, profile)) return profiles[profile as keyof typeof profiles];
  throw new OperatorError(`Unknown profile: ${profile}`);
}

/** The range of supported Serf protocol versions. */
const protocols = { min: 2, max: 5 };

/**
 * Builds the configuration of the Serf state machine. Throws {@link OperatorError} if the protocol
 * version or node name is invalid.
 */
export function serfConfig(
  plan: AgentPlan,
  own: Pick<SerfConfig, "advertise" | "bindPort" | "keyring" | "snapshot" | "tags">,
): SerfConfig {
  const { settings } = plan.config;
  checkProtocol(settings);
  checkNodeName(settings);
  return {
    ...serfDefaults,
    ...own,
    name: settings.nodeName,
    timing: plan.timing,
    compression: settings.compression,
    refusals: settings.refusalDetection,
    isolation: settings.isolationCheck,
    delegateVersion: settings.protocol,
    broadcastTimeout: settings.broadcastTimeout,
    reconnectInterval: settings.reconnectInterval,
    reconnectTimeout: settings.reconnectTimeout,
    tombstoneTimeout: settings.tombstoneTimeout,
    userEventSizeLimit: settings.userEventSizeLimit,
    querySizeLimit: settings.querySizeLimit,
    queryResponseSizeLimit: settings.queryResponseSizeLimit,
    coordinates: !settings.disableCoordinates,
    nameResolution: !settings.disableNameResolution,
    validateNames: settings.validateNodeNames,
  };
}

/** Throws {@link OperatorError} if the protocol version is not supported. */
export function checkProtocol({ protocol }: Pick<Settings, "protocol">): void {
  const { min, max } = protocols;
  if (protocol >= min && protocol <= max) return;
  const fault = `Protocol version '${protocol}' too ${protocol < min ? "low" : "high"}`;
  throw new OperatorError(`${fault}. Must be in range: [${min}, ${max}]`, {
    code: "GOSSIPD_ERR_INVALID_CONFIG",
  });
}

/** Throws {@link OperatorError} if name validation is enabled and the node name is invalid. */
export function checkNodeName(settings: Pick<Settings, "nodeName" | "validateNodeNames">): void {
  const fault = settings.validateNodeNames ? validateNodeName(settings.nodeName) : undefined;
  if (fault !== undefined) throw new OperatorError(fault);
}
