import { formatIp } from "../../../base/cluster/address.ts";
import {
  type IpMatcher,
  isIpInRanges,
  isPublicIp,
  parseIpRange,
} from "../../../base/cluster/ip-ranges.ts";
import { OperatorError, withErrorPrefix } from "../../../base/errors.ts";
import type { Bytes } from "../../../base/units.ts";

export interface TrustSettings {
  readonly encryptKey: string;
  readonly encryptVerifyIncoming: boolean;
  readonly keyringFile: string;
  readonly trustedNetworks: readonly string[];
}

/**
 * Matches the addresses that may connect without a key or a token. The host's own public subnet is
 * not among them, because it holds the provider's other customers. Throws {@link OperatorError}.
 */
export function createTrustMatcher(networks: readonly string[]): IpMatcher {
  const ranges = withErrorPrefix("trusted_networks", () => networks.map(parseIpRange));
  return (ip) => !isPublicIp(ip) || isIpInRanges(ranges, ip);
}

/** Matches the addresses that the agent may gossip on and with. Throws {@link OperatorError}. */
export function createGossipTrustMatcher(settings: TrustSettings): IpMatcher {
  const isTrusted = createTrustMatcher(settings.trustedNetworks);
  return isKeyEnforced(settings) ? () => true : isTrusted;
}

/** A keyring cannot be added or emptied at runtime, so the settings decide for the agent's lifetime. */
function isKeyEnforced(settings: TrustSettings): boolean {
  return hasKey(settings) && settings.encryptVerifyIncoming;
}

/** Returns why the agent does not gossip on its own address `ip`. Throws {@link OperatorError}. */
export function findAddressRefusal(settings: TrustSettings, ip: Bytes): string | undefined {
  if (createGossipTrustMatcher(settings)(ip)) return undefined;
  const [condition, keyRemedy] = hasKey(settings)
    ? ["while encrypt_verify_incoming is false", "set it to true"]
    : ["without an encryption key", "give every member the same key (gossipd keygen)"];
  return (
    `refusing to gossip on the public address ${formatIp(ip)} ${condition}, because anyone could join; ` +
    `${keyRemedy}, use a private address, or list the addresses of all members in trusted_networks (-trusted-network CIDR)`
  );
}

/**
 * Throws {@link OperatorError} if the operator has named an address on which the agent does not gossip.
 * Unlike a check of each source, this also protects an agent whose NAT hides the peers' addresses.
 * An address that the agent guesses must not stop it, because a tunnel or DHCP may be late.
 */
export function checkConfiguredAddresses(
  settings: TrustSettings,
  bind: Bytes,
  advertise: Bytes | undefined,
): void {
  const refusal =
    (advertise && findAddressRefusal(settings, advertise)) ?? findAddressRefusal(settings, bind);
  if (refusal !== undefined)
    throw new OperatorError(refusal, { code: "GOSSIPD_ERR_INVALID_CONFIG" });
}

function hasKey({ encryptKey, keyringFile }: TrustSettings): boolean {
  return encryptKey !== "" || keyringFile !== "";
}
