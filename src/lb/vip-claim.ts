import { compareStrings } from "../base/compare-texts.js";

/** The tag in which a balancer publishes its virtual IP claim. */
export const claimTag = "vip";

/**
 * The states that a balancer can publish. It has the address in `holds`, and in `yields` it wants
 * to hand the address over. It can take over in `ready`, and in `held` only as a last resort, after
 * a recent loss. It cannot take over in `unfit`.
 */
const stands = ["holds", "yields", "ready", "held", "unfit"] as const;

export type Stand = (typeof stands)[number];

/** A claim state, or a local transitional state that is never published. */
export type AddressState = Stand | "taking" | "dropping" | "waiting";

/** A balancer's published claim on a virtual IP. */
export interface AddressClaim {
  /**
   * The address without its prefix length. Separate groups of balancers can each have their own.
   */
  readonly address: string;
  readonly stand: Stand;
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
const highestTerm = 2 ** 40;

export function formatClaim({ address, stand, term }: AddressClaim): string {
  return `${address} ${stand} ${term}`;
}

/** Parses a `vip` tag. Returns undefined if it is missing or malformed. */
export function parseClaim(text: string | undefined): AddressClaim | undefined {
  const [address = "", word, number = "", ...more] = (text ?? "").split(" ");
  const stand = stands.find((one) => one === word);
  if (stand === undefined || more.length > 0 || !/^\d{1,13}$/.test(number)) return undefined;
  const term = Number(number);
  return term > highestTerm ? undefined : { address, stand, term };
}

/**
 * Returns the term that follows the highest of `terms`. At `maxTerm` it saturates, and names break
 * ties.
 */
export function termAfter(terms: readonly number[]): number {
  return Math.min(highestTerm, Math.max(0, ...terms) + 1);
}

export function isHolding(state: AddressState): boolean {
  return state === "holds" || state === "yields";
}

/** Orders competing holders with the winner first: by highest term, then by name. */
export function compareClaims(
  one: { readonly name: string; readonly term: number },
  other: { readonly name: string; readonly term: number },
): number {
  return other.term - one.term || compareStrings(one.name, other.name);
}
