import { formatIp, parseIp } from "../../base/cluster/address.ts";
import { isLoopbackHost, isUnspecifiedIp } from "../../base/cluster/ip-ranges.ts";
import { runIgnoringOperatorError } from "../../base/errors.ts";
import type { WarningCallback } from "../../base/json/ignored-json.ts";
import { isAmbiguousUid, isInRootlessPodman } from "../../system/processes/user-namespace.ts";
import type { Settings } from "../config/settings.ts";
import {
  findSourceAddressForSeeds,
  type RouteFinder,
  systemRouteFinder,
} from "../net/advertise/source-address.ts";
import { parseSeedIp } from "../net/seeds/join-targets.ts";
import {
  parseHttpAddress,
  resolveAdvertisedAddress,
  resolveAdvertiseFlag,
  resolveBindAddress,
  splitHostAndRequiredPort,
} from "../net/sockets/addresses.ts";
import { getHostSubnets } from "../net/sockets/interfaces.ts";
import {
  checkConfiguredAddresses,
  createGossipTrustMatcher,
  findAddressRefusal,
} from "../net/trust/trusted-networks.ts";

/** A check must not connect to the seeds, so it assumes that the first one is reachable. */
const passiveRouteFinder: RouteFinder = { ...systemRouteFinder, canConnect: async () => true };

/**
 * Checks that the agent has an address to advertise and may gossip on it. Throws `OperatorError` if the
 * agent would not start, and warns if it would start but might not join.
 */
export async function checkGossipAddress(settings: Settings, warn: WarningCallback): Promise<void> {
  const { address: bind } = await resolveBindAddress(settings);
  const advertise = await resolveAdvertiseFlag(settings.advertise);
  checkConfiguredAddresses(settings, bind.ip, advertise.ip);
  const isTrusted = createGossipTrustMatcher(settings);
  const seeds = [...settings.startJoin, ...settings.retryJoin];
  // The route to the seeds decides the guess. Their names are looked up only if that can matter.
  const isGuessed = advertise.ip === undefined && isUnspecifiedIp(bind.ip);
  const mayGuessUntrusted = isGuessed && getHostSubnets().some(({ ip }) => !isTrusted(ip));
  const source = mayGuessUntrusted
    ? await findSourceAddressForSeeds(seeds, passiveRouteFinder)
    : undefined;
  const ip = source ?? resolveAdvertisedAddress(advertise, bind).ip;
  const refusal = findAddressRefusal(settings, ip);
  const untrustedSeed = seeds.map(parseSeedIp).find((seed) => seed && !isTrusted(seed));
  if (refusal !== undefined) {
    warn(`Warning: ${refusal}`);
  } else if (untrustedSeed !== undefined) {
    warn(
      `Warning: the seed ${formatIp(untrustedSeed)} is a public address, and may refuse this agent; give every member the same encryption key, or list the addresses of all members in trusted_networks`,
    );
  }
}

/** Returns the limits on other hosts and users that follow from the settings. They are not mistakes. */
export function listAccessNotes(
  settings: Settings,
  isRootlessPodman = isInRootlessPodman(),
): readonly string[] {
  const notes: string[] = [];
  for (const address of settings.httpAddr) {
    const listener = runIgnoringOperatorError(() => parseHttpAddress(address));
    if (listener?.kind !== "tcp" || isLoopbackHost(listener.host)) continue;
    const exception = describeOwnHostException(listener, isRootlessPodman);
    notes.push(
      settings.httpToken === ""
        ? `Note: other hosts can read only /metrics, /healthz and /readyz at http_addr ${address}; set http_token if they need the status page or the API${exception}`
        : `Note: other hosts must send http_token to read the status page or the API at http_addr ${address}${exception}`,
    );
  }
  // Only a keyring file keeps a new key, so only its users rotate keys.
  if (settings.keyringFile !== "" && settings.rpcAuth === "")
    notes.push(`Note: without rpc_auth, ${describeKeyAccess(settings.rpcAddr, isRootlessPodman)}`);
  return notes;
}

function describeOwnHostException(
  { host, port }: { readonly host: string; readonly port: number },
  isRootlessPodman: boolean,
): string {
  if (isWildcardHost(host))
    return `; this host counts as another unless it connects to 127.0.0.1:${port}`;
  return isRootlessPodman
    ? `; in rootless Podman, this container counts as another host too, unless you add the http_addr 127.0.0.1:${port} and connect to that`
    : "";
}

function describeKeyAccess(rpcAddr: string, isRootlessPodman: boolean): string {
  const uid = process.geteuid?.();
  if (uid !== undefined && isAmbiguousUid(uid))
    return `user ${uid} cannot run gossipd keys, because in this user namespace every unmapped user has that ID`;
  const rule = "only root and the agent's user can run gossipd keys";
  const listener = runIgnoringOperatorError(() => splitHostAndRequiredPort(rpcAddr));
  if (listener === undefined || isLoopbackHost(listener.host)) return rule;
  if (isWildcardHost(listener.host))
    return `${rule}, and only with -rpc-addr 127.0.0.1:${listener.port}`;
  return isRootlessPodman
    ? `nobody can run gossipd keys, because in rootless Podman rpc_addr ${rpcAddr} cannot tell this container from other hosts; set rpc_auth, or set rpc_addr to 0.0.0.0:${listener.port} and use -rpc-addr 127.0.0.1:${listener.port}`
    : rule;
}

function isWildcardHost(host: string): boolean {
  const ip = parseIp(host);
  return ip === undefined ? host === "" : isUnspecifiedIp(ip);
}
