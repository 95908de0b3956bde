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
} from "../base/errors.js";
export type {
  Resolution,
  ResolvedMember,
  ResolvedPlace,
} from "../observe/resolution.js";
export { Agent } from "./agent.js";
export type { AgentOptions } from "./agent-options.js";
export type { Payload } from "./arguments.js";
export type {
  ClusterEvent,
  EventName,
  EventOf,
  Listener,
  MemberEvent,
  MemberEventType,
  QueryEvent,
  UserEvent,
} from "./events.js";
export type {
  Coordinate,
  Member,
  MemberFilter,
  MemberStatus,
  Stats,
  StringRecord,
} from "./members.js";
export type { QueryOptions, QueryReply } from "./queries.js";
export { KeyError, type KeyReport } from "./queries.js";
export { type RpcAddress, RpcClient } from "./rpc-client.js";
