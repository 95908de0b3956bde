import { compareStrings } from "../../base/text/compare-strings.ts";

/** The tag in which a balancer publishes its virtual IP claim. */
export const vipClaimTag = "vip";

/**
 * The states that a balancer can publish in its virtual IP claim.
 *
 * - `holds`: it has the address.
 * - `yields`: it has the address and wants to hand it over.
 * - `ready`: it can take over.
 * - `held`: it recently lost the address and takes over only as a last resort.
 * - `unfit`: it cannot take over.
 */
const claimStates = ["holds", "yields", "ready", "held", "unfit"] as const;

export type VipClaimState = (typeof claimStates)[number];

/** A claim state, or a local transitional state that is never published. */
export type VirtualIpState = VipClaimState | "taking" | "dropping" | "waiting";

/** A balancer's published claim on a virtual IP. */
export interface VirtualIpClaim {
  /**
   * The virtual IP without its prefix length. Only balancers that claim the same address compete
   * with each other.
   */
  readonly address: string;
  readonly state: VipClaimState;
  /**
   * The term in which this member last held the address. A new holder uses the highest known term
   * plus one.
   */
  readonly term: number;
}

/**
 * Upper bound on election terms. Tags are untrusted, and without a bound a peer could publish a
 * term too large to increment.
 */
const maxTerm = 2 ** 40;

export function formatVipClaim({ address, state, term }: VirtualIpClaim): string {
  return `${address} ${state} ${term}`;
}

/** Parses a `vip` tag. Returns undefined if it is missing or malformed. */
export function parseVipClaim(text: string | undefined): VirtualIpClaim | undefined {
  const [address = "", rawState, rawTerm = "", ...extra] = (text ?? "").split(" ");
  const state = claimStates.find((candidate) => candidate === rawState);
  if (state === undefined || extra.length > 0 || !/^\d{1,13}$/.test(rawTerm)) return undefined;
  const term = Number(rawTerm);
  return term > maxTerm ? undefined : { address, state, term };
}

/**
 * Returns the highest of `terms` plus one, capped at `maxTerm`. Claims with equal terms are ordered
 * by member name.
 */
export function getNextElectionTerm(terms: readonly number[]): number {
  return Math.min(maxTerm, Math.max(0, ...terms) + 1);
}

export function holdsVirtualIp(state: VirtualIpState): boolean {
  return state === "holds" || state === "yields";
}

/** Orders competing holders with the winner first: by highest term, then by name. */
export function compareVipClaims(
  a: { readonly name: string; readonly term: number },
  b: { readonly name: string; readonly term: number },
): number {
  return b.term - a.term || compareStrings(a.name, b.name);
}
