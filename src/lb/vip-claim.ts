import { compareStrings } from "../base/compare-strings.js";

/** The tag in which a balancer publishes its virtual IP claim. */
export const vipClaimTag = "vip";

/**
 * The states that a balancer can publish. It has the address in `holds`, and in `yields` it wants
 * to hand the address over. It can take over in `ready`, and in `held` only as a last resort, after
 * a recent loss. It cannot take over in `unfit`.
 */
const claimStates = ["holds", "yields", "ready", "held", "unfit"] as const;

export type ClaimState = (typeof claimStates)[number];

/** A claim state, or a local transitional state that is never published. */
export type VirtualIpState = ClaimState | "taking" | "dropping" | "waiting";

/** A balancer's published claim on a virtual IP. */
export interface VirtualIpClaim {
  /**
   * The address without its prefix length. Separate groups of balancers can each have their own.
   */
  readonly address: string;
  readonly state: ClaimState;
  /**
   * The term in which this member last held the address. A new holder uses the highest known term
   * plus one.
   */
  readonly term: number;
}

/**
 * Upper bound on terms. Tags are untrusted, and a huge term would leave no higher one for other
 * members.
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
 * Returns the term that follows the highest of `terms`. At `maxTerm` it saturates, and names break
 * ties.
 */
export function nextTerm(terms: readonly number[]): number {
  return Math.min(maxTerm, Math.max(0, ...terms) + 1);
}

export function holdsVirtualIp(state: VirtualIpState): boolean {
  return state === "holds" || state === "yields";
}

/** Orders competing holders with the winner first: by highest term, then by name. */
export function compareClaims(
  a: { readonly name: string; readonly term: number },
  b: { readonly name: string; readonly term: number },
): number {
  return b.term - a.term || compareStrings(a.name, b.name);
}
