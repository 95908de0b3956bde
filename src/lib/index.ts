/**
 * The gossipd library. {@link Agent} embeds a cluster member in an application, and {@link
 * RpcClient} controls an agent in another process. Importing this module has no side effects and
 * loads little code.
 *
 * @packageDocumentation
 */
export {
  OperatorError,
  type OperatorErrorCode,
  type OperatorErrorOptions,
} from "../base/errors.ts";
export type {
  Resolution,
  ResolvedMember,
  ResolvedPlace,
} from "../observe/resolution.ts";
export { Agent } from "./agent.ts";
export type { AgentOptions } from "./agent-options.ts";
export type { Payload } from "./arguments.ts";
export type {
  ClusterEvent,
  EventName,
  EventOf,
  Listener,
  MemberEvent,
  MemberEventType,
  QueryEvent,
  UserEvent,
} from "./events.ts";
export type {
  Coordinate,
  Member,
  MemberFilter,
  MemberStatus,
  Stats,
  StringRecord,
} from "./members.ts";
export type { QueryOptions, QueryReply } from "./queries.ts";
export { KeyError, type KeyReport } from "./queries.ts";
export { type RpcAddress, RpcClient } from "./rpc-client.ts";
