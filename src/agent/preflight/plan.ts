import { type Address, formatIp, mapped } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Warn } from "../../base/trailing-data.js";
import type { HttpAddress } from "../../http/server.js";
import type { LbConfig } from "../../lb/config/config.js";
import { type SerfConfig, serfDefaults } from "../../serf/config.js";
import { profiles, type Timing } from "../../swim/config.js";
import { nodeNameFault } from "../../swim/member.js";
import { openFilesLimit } from "../../system/processes.js";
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

/** What has to be known before anything is opened. */
export interface AgentPlan {
  readonly config: Config;
  /** The address that the gossip sockets bind to. Port 0 lets the system choose. */
  readonly bind: Address;
  readonly advertise: AdvertiseChoice;
  /** The interface whose address is bound, whatever that is; undefined: the operator gave one, or all. */
  readonly boundTo: string | undefined;
  /** True if the operator gave no address to advertise, neither by itself nor as the one that is bound. */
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
  /** For the operator, in order. */
  readonly notices: readonly string[];
}

/** Looks addresses up and checks what Serf checks before it starts. Throws {@link OperatorError}. */
export async function planAgent(config: Config, warn?: Warn): Promise<AgentPlan> {
  const { settings } = config;
  const { address: bind, chosenOf: boundTo, notice } = await resolveBind(settings);
  const advertise = await resolveAdvertise(settings.advertise);
  const seeds = [...settings.startJoin, ...settings.retryJoin];
  // Where nothing else says which of this host's addresses the others are told: that on the way to them.
  const isOpen = advertise.ip === undefined && isUnspecified(bind.ip);
  const source = isOpen ? await addressTowards(seeds) : undefined;
  const route = source && `Advertising '${formatIp(source)}', the address on the way to the seeds`;
  // An `-encrypt` that is no key is refused before anything else happens.
  keyringOfKey(settings.encryptKey);
  const timing = timingOf(settings);
  const faults: string[] = [];
  // As Serf, which never sends anything there, but does not say so.
  const servers = metricServers(settings, ({ message }) => faults.push(`Warning: ${message}`));
  const http = settings.httpAddr.map(parseHttpAddress);
  const dns = await dnsPlanOf(settings);
  const lb = await lbConfigOf(config, warn);
  const notices = [notice, route, ...ownSeeds(seeds, bind), ...faults];
  const descriptors = openFilesLimit("self")?.soft ?? Number.POSITIVE_INFINITY;
  return {
    config,
    bind,
    // In its long form, as every address that is chosen; see advertisedAddress.
    advertise: source === undefined ? advertise : { ...advertise, ip: mapped(source) },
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

/** The timing of the profile. Throws {@link OperatorError} if there is none of that name. */
export function timingOf({ profile }: Pick<Settings, "profile">): Timing {
  if (Object.hasOwn(profiles, profile)) return profiles[profile as keyof typeof profiles];
  throw new OperatorError(`Unknown profile: ${profile}`);
}

/** Serf's protocol versions that the agent speaks. */
const protocols = { min: 2, max: 5 };

/** What the member is built from. Throws {@link OperatorError} if that cannot be a member. */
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

/** Refuses a version that the agent does not speak. Throws {@link OperatorError}. */
export function checkProtocol({ protocol }: Pick<Settings, "protocol">): void {
  const { min, max } = protocols;
  if (protocol >= min && protocol <= max) return;
  const fault = `Protocol version '${protocol}' too ${protocol < min ? "low" : "high"}`;
  throw new OperatorError(`${fault}. Must be in range: [${min}, ${max}]`, {
    code: "GOSSIPD_ERR_INVALID_CONFIG",
  });
}

/** Refuses a name that is to be checked and is not valid. Throws {@link OperatorError}. */
export function checkNodeName(settings: Pick<Settings, "nodeName" | "validateNodeNames">): void {
  const fault = settings.validateNodeNames ? nodeNameFault(settings.nodeName) : undefined;
  if (fault !== undefined) throw new OperatorError(fault);
}
