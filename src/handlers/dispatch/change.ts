import type { Member, MemberEventKind } from "../../base/cluster/member.ts";
import type { PoolServer } from "../../base/cluster/pool-handlers.ts";

/** A departure is a leave, a failure or a reap. */
export type ChangeType = "departure" | "join" | "update";

/**
 * Says that the proxy has a server from before a restart of the agent or a reload of its handlers.
 * That is `known` if the agent has a record of the server, and otherwise only `possible`.
 */
export type Inheritance = "known" | "possible";

/** What happened to one member. */
export interface Change {
  readonly type: ChangeType;
  /** The event that the script receives. */
  readonly kind: MemberEventKind;
  /** Changes with the same key are merged. It is the member's name, or the server's key in a pool. */
  readonly key: string;
  /** What a script may remove the member by, apart from its name: the IP, and in a pool the port. */
  readonly address: string;
  readonly member: Member;
  /** For an update, the member as the handler last saw it. */
  readonly before?: Member | undefined;
  /** The member's server, if the change comes from a pool. */
  readonly server?: PoolServer | undefined;
  readonly inheritance?: Inheritance | undefined;
}
