import type { Address } from "./address.js";

export const memberStatuses = ["none", "alive", "leaving", "left", "failed"] as const;

export type MemberStatus = (typeof memberStatuses)[number];

/** A member as users see it, in the agent and over RPC. A snapshot: it does not change after it was handed out. */
export interface Member {
  readonly name: string;
  readonly address: Address;
  readonly tags: ReadonlyMap<string, string>;
  readonly status: MemberStatus;
  readonly protocol: VersionRange;
  readonly delegate: VersionRange;
}

export interface VersionRange {
  readonly min: number;
  readonly max: number;
  readonly current: number;
}

export const memberEvents = [
  "member-join",
  "member-leave",
  "member-failed",
  "member-update",
  "member-reap",
] as const;

export type MemberEventKind = (typeof memberEvents)[number];

/** The tag in which a member says whether it wants requests; one without it is ready. */
export const stateTag = "state";

/** The tag in which a member says which balancers run on it, separated by commas. */
export const balancerTag = "balancer";

export type MemberState = "ready" | "draining" | "maintenance" | "starting";

/** What a member says of itself. A state that we do not know is one in which it must not get requests. */
export function stateOf(tags: ReadonlyMap<string, string>): MemberState {
  const state = tags.get(stateTag) ?? "ready";
  return state === "ready" || state === "draining" || state === "starting" ? state : "maintenance";
}

/** Whether an operator, or an end that is near, wants it out; not so while it is only starting. */
export function isTakenOut(tags: ReadonlyMap<string, string>): boolean {
  const state = stateOf(tags);
  return state === "draining" || state === "maintenance";
}
