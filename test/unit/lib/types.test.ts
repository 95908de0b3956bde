import { expectTypeOf, test } from "vitest";
import type { Settings } from "../../../src/agent/config/settings.js";
import {
  type Agent,
  type AgentOptions,
  type ClusterEvent,
  KeyError,
  type MemberEvent,
  OperatorError,
  type QueryEvent,
  type QueryReply,
  type RpcClient,
  type UserEvent,
} from "../../../src/lib/index.js";

/** Settings that apply only to a standalone process, not to an embedded agent. */
type StandaloneOnlySettings =
  | "role"
  | "msgpackTimeFormat"
  | "configPaths"
  | "leaveOnTerminate"
  | "skipLeaveOnInterrupt"
  | "enableSyslog"
  | "syslogFacility"
  | "logFormat"
  | "checkTcp"
  | "checkHttp"
  | "checkExec"
  | "checkInterval"
  | "checkTimeout"
  | "checkRise"
  | "checkFall"
  | "restart"
  | "stopSignal"
  | "stopMainOnly"
  | "stopDelay"
  | "stopTimeout";

/** Settings that have a different name in the library. */
interface OptionAliases {
  readonly nodeName: "name";
  readonly startJoin: "join";
}

type OptionNames = {
  [Field in Exclude<keyof Settings, StandaloneOnlySettings>]: Field extends keyof OptionAliases
    ? OptionAliases[Field]
    : Field;
}[Exclude<keyof Settings, StandaloneOnlySettings>];

test("AgentOptions covers every setting that applies to an embedded agent", () => {
  expectTypeOf<Exclude<keyof AgentOptions, "log" | "logger">>().toEqualTypeOf<OptionNames>();
});

test("on() infers the event type from the event name", () => {
  type On = Agent["on"] & RpcClient["on"];
  const on = (() => () => {}) as unknown as On;
  on("member-join", (event) => expectTypeOf(event).toEqualTypeOf<MemberEvent>());
  on("user", (event) => expectTypeOf(event).toEqualTypeOf<UserEvent>());
  on("user:deploy", (event) => expectTypeOf(event).toEqualTypeOf<UserEvent>());
  on("query:load", (event) => expectTypeOf(event).toEqualTypeOf<QueryEvent>());
  on("*", (event) => expectTypeOf(event).toEqualTypeOf<ClusterEvent>());
  // @ts-expect-error: the event name is misspelled
  on("member-jion", () => {});
});

test("Agent and RpcClient have the same API, except that Agent reads are synchronous", () => {
  type Shared = "join" | "leave" | "forceLeave" | "setTags" | "userEvent" | "query" | "installKey";
  expectTypeOf<Pick<Agent, Shared>>().toEqualTypeOf<Pick<RpcClient, Shared>>();
  expectTypeOf<ReturnType<RpcClient["members"]>>().toEqualTypeOf<
    Promise<ReturnType<Agent["members"]>>
  >();
  expectTypeOf<ReturnType<RpcClient["stats"]>>().toEqualTypeOf<
    Promise<ReturnType<Agent["stats"]>>
  >();
  expectTypeOf<ReturnType<RpcClient["rtt"]>>().toEqualTypeOf<Promise<ReturnType<Agent["rtt"]>>>();
});

test("types KeyError as a subclass of OperatorError and query acks as having no payload", () => {
  expectTypeOf(KeyError.prototype).toExtend<OperatorError>();
  expectTypeOf(OperatorError.prototype).toExtend<Error>();
  expectTypeOf<Extract<QueryReply, { type: "ack" }>>().not.toHaveProperty("payload");
});
