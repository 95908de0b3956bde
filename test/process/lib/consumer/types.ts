// Constraints on the library's types. package.long.test.ts compiles this file and does not run it.
import type {
  Agent,
  ClusterEvent,
  KeyError,
  MemberEvent,
  OperatorError,
  QueryEvent,
  QueryReply,
  RpcClient,
  UserEvent,
} from "gossipd";

/** Unlike mutual assignability, this comparison tells `any` from other types. */
type IsEqual<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

// on() infers the event type from the event name.
declare const agent: Agent;
agent.on("member-join", (event) => true satisfies IsEqual<typeof event, MemberEvent>);
agent.on("user", (event) => true satisfies IsEqual<typeof event, UserEvent>);
agent.on("user:deploy", (event) => true satisfies IsEqual<typeof event, UserEvent>);
agent.on("query:load", (event) => true satisfies IsEqual<typeof event, QueryEvent>);
agent.on("*", (event) => true satisfies IsEqual<typeof event, ClusterEvent>);
// @ts-expect-error: The event name is misspelled.
agent.on("member-jion", () => {});

// Agent and RpcClient have the same API, except that an Agent's reads are synchronous.
type Shared = "join" | "leave" | "forceLeave" | "setTags" | "userEvent" | "query" | "installKey";
true satisfies IsEqual<Pick<Agent, Shared>, Pick<RpcClient, Shared>>;
declare const client: RpcClient;
await client.on("user:deploy", (event) => true satisfies IsEqual<typeof event, UserEvent>);
true satisfies IsEqual<ReturnType<RpcClient["members"]>, Promise<ReturnType<Agent["members"]>>>;
true satisfies IsEqual<ReturnType<RpcClient["stats"]>, Promise<ReturnType<Agent["stats"]>>>;
true satisfies IsEqual<ReturnType<RpcClient["rtt"]>, Promise<ReturnType<Agent["rtt"]>>>;

true satisfies KeyError extends OperatorError ? true : false;
true satisfies OperatorError extends Error ? true : false;

// An ack has no payload.
false satisfies "payload" extends keyof Extract<QueryReply, { type: "ack" }> ? true : false;
