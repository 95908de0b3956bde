import { type Address, formatIp, mapped } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Bytes } from "../../base/units.js";
import type { HttpAddress } from "../../http/server.js";
import type { LbConfig } from "../../lb/config/config.js";
import { profiles, type Timing } from "../../swim/config.js";
import { checkEncryptKey } from "../disk/keyring-file.js";
import { type MetricServers, metricServers } from "../metrics/metric-servers.js";
import {
  type AdvertiseChoice,
  parseHttpAddress,
  resolveAdvertise,
  resolveBind,
} from "../net/addresses.js";
import {
  type ConnectionLimits,
  connectionLimits,
  descriptorLimit,
} from "../net/connection-limits.js";
import { isUnspecified } from "../net/ip-ranges.js";
import { ownSeeds } from "../net/join-targets.js";
import { addressTowards } from "../net/route.js";
import type { Config } from "./config.js";
import { type DnsPlan, dnsPlanOf } from "./dns-plan.js";
import { lbConfigOf } from "./lb-config.js";
import type { Settings } from "./settings.js";

/** What has to be known before anything is opened. */
export interface AgentPlan {
  readonly config: Config;
  readonly bind: Address;
  readonly advertise: AdvertiseChoice;
  /** The interface whose address is bound, whatever that is; undefined: the operator gave one, or all. */
  readonly boundTo: string | undefined;
  /** True if nobody has given an address to advertise, neither by itself nor as the one that is bound. */
  readonly choosesAddress: boolean;
  readonly timing: Timing;
  readonly metricServers: MetricServers;
  /** Where HTTP clients are served; empty for nowhere. */
  readonly http: readonly HttpAddress[];
  /** undefined: DNS is not answered. */
  readonly dns: DnsPlan | undefined;
  readonly connections: ConnectionLimits;
  /** undefined: there is nothing to balance. */
  readonly lb: LbConfig | undefined;
  /** For the operator, in order. */
  readonly notices: readonly string[];
}

/** Looks addresses up and checks what Serf checks before it starts. Throws {@link OperatorError}. */
export async function planAgent(config: Config): Promise<AgentPlan> {
  const { settings } = config;
  const { address: bind, chosenOf: boundTo, notice } = await resolveBind(settings);
  const advertise = await resolveAdvertise(settings.advertise);
  const route = await routeOf(settings, bind, advertise);
  checkEncryptKey(settings);
  const timing = timingOf(settings);
  const faults: string[] = [];
  // As Serf, which never sends anything there, but does not say so.
  const servers = metricServers(settings, ({ message }) => faults.push(`Warning: ${message}`));
  const http = settings.httpAddr.map(parseHttpAddress);
  const dns = await dnsPlanOf(settings);
  const lb = await lbConfigOf(config);
  const own = ownSeeds([...settings.startJoin, ...settings.retryJoin], bind);
  const notices = [notice, route?.notice, ...own, ...faults].filter((one) => one !== undefined);
  return {
    config,
    bind,
    advertise: { ...advertise, ip: advertise.ip ?? route?.ip },
    boundTo,
    choosesAddress: advertise.ip === undefined && (boundTo !== undefined || isUnspecified(bind.ip)),
    timing,
    metricServers: servers,
    http,
    dns,
    connections: connectionLimits(descriptorLimit(), http.length),
    lb,
    notices,
  };
}

/** Where nothing else says which of this host's addresses the others are told: that on the way to them. */
async function routeOf(
  { retryJoin, startJoin }: Settings,
  bind: Address,
  advertise: AdvertiseChoice,
): Promise<{ ip: Bytes; notice: string } | undefined> {
  if (advertise.ip !== undefined || !isUnspecified(bind.ip)) return undefined;
  const ip = await addressTowards([...startJoin, ...retryJoin]);
  if (ip === undefined) return undefined;
  const notice = `Advertising '${formatIp(ip)}', the address on the way to the seeds`;
  // As every address that is chosen, see advertisedAddress.
  return { ip: mapped(ip), notice };
}

/** The timing of the profile. Throws {@link OperatorError} if there is none of that name. */
export function timingOf({ profile }: Pick<Settings, "profile">): Timing {
  if (Object.hasOwn(profiles, profile)) return profiles[profile as keyof typeof profiles];
  throw new OperatorError(`Unknown profile: ${profile}`);
}
