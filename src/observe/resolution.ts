/** The result of resolving a DNS name, with the reason why each member is included or excluded. */
export interface Resolution {
  /** The fully qualified name, without the trailing dot. */
  readonly name: string;
  /**
   * Outcome of the lookup: `found` (the name has at least one target), `empty` (the name exists but
   * has no targets), `unknown` (the name does not exist) or `foreign` (the name is outside the
   * agent's DNS zones).
   */
  readonly result: "found" | "empty" | "unknown" | "foreign";
  /**
   * The targets that the name resolves to. Suspected members are listed last. DNS responses keep
   * them last too, but shuffle each of the two groups.
   */
  readonly places: readonly ResolvedPlace[];
  /**
   * Maximum number of targets per DNS response, or null if all targets are returned. If there are
   * more targets than the maximum, a random subset is returned.
   */
  readonly some: number | null;
  /** All members that were considered for the response. */
  readonly members: readonly ResolvedMember[];
  /** The agent's DNS listen addresses, as `host:port`. Empty if DNS is disabled. */
  readonly servers: readonly string[];
}

/** A target that a DNS name resolves to. */
export interface ResolvedPlace {
  /** IP address in the A or AAAA record. */
  readonly ip: string;
  /** Port of the SRV record, or null if the target has none. */
  readonly port: number | null;
  /** Weight of the SRV record. */
  readonly weight: number;
  /** The DNS name that resolves to `ip`. */
  readonly target: string;
}

/** A member that was considered for a DNS response. */
export interface ResolvedMember {
  /** Name of the member. */
  readonly name: string;
  /** The member's target, or null if it is excluded from responses. */
  readonly place: ResolvedPlace | null;
  /** The reason why the member is excluded, or an optional note if it is included. */
  readonly reason: string;
}
