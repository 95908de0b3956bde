import { memberStatuses } from "../base/cluster/member.ts";
import * as json from "../base/json/json-schema.ts";

export type MemberInfo = json.Infer<typeof memberInfoSchema>;
export type LocalAgentInfo = json.Infer<typeof localAgentInfoSchema>;
export type EventLoopDelays = LocalAgentInfo["loopDelayMillis"];
export type MemberCounts = LocalAgentInfo["members"];

const versionRange = json.component("VersionRange", "Protocol versions.", {
  min: json.integer,
  max: json.integer,
  current: json.integer,
});

export const memberInfoSchema = json.component(
  "MemberInfo",
  "A cluster member, as seen by this agent.",
  {
    name: json.string,
    address: json.string.describe("The member's gossip address, as ip:port."),
    ip: json.string,
    port: json.integer,
    status: json.oneOf(...memberStatuses),
    tags: json.stringRecord,
    protocol: versionRange,
    delegate: versionRange,
    rttMillis: json.number.nullable.describe(
      "Round-trip time estimated from network coordinates. Null if either coordinate is unknown.",
    ),
    lastRttMillis: json.number.nullable.describe(
      "Round-trip time of the most recent probe that was acknowledged before the timeout.",
    ),
    lastAckedAt: json.dateTime.nullable,
    lostProbes: json.integer.describe("Number of unanswered probes in the event history."),
    /** At most 16 names. */
    suspectedBy: json.strings.describe(
      "Names of the members that suspect this member, in the order in which they reported it. Empty if the member is not suspected.",
    ),
    suspectedSince: json.dateTime.nullable,
  },
);

const loopDelays = json.component(
  "LoopDelays",
  "Event loop delay over the last minute, in milliseconds.",
  { p50: json.number, p99: json.number, max: json.number },
);

export const localAgentInfoSchema = json.component("SelfInfo", "The state of the local agent.", {
  name: json.string,
  address: json.string.describe("The advertised address, as ip:port."),
  version: json.string,
  startedAt: json.dateTime,
  joined: json.boolean.describe(
    "Whether the agent has joined the cluster. False if seeds are configured but the agent has not yet received a member list.",
  ),
  settled: json.boolean.describe(
    "True if the agent has joined, no member is suspected, and membership has not changed for two seconds.",
  ),
  encrypted: json.boolean,
  encryptionTransition: json.boolean.optional.describe(
    "True if the agent has a key but still accepts unencrypted gossip. It does not count as encrypted until it stops.",
  ),
  health: json.integer.describe(
    "Lifeguard local health score. A score of 0 means that the agent is healthy.",
  ),
  isolated: json.boolean.describe(
    "True if the agent expects other members to be alive but is not receiving packets from any of them.",
  ),
  addressConflicts: json.strings.optional.describe(
    "Names of up to eight other alive members whose advertised address leads to this agent.",
  ),
  hasReadinessChecks: json.boolean.optional.describe(
    "Whether the agent checks an application. If it does not, the member's state says nothing about one.",
  ),
  unreadyReason: json.string.optional.describe(
    "Why the application is not ready, if that is known. It omits the command and the output of `check_exec`.",
  ),
  loopDelayMillis: loopDelays,
  rssBytes: json.integer,
  members: json.object({
    alive: json.integer,
    leaving: json.integer,
    left: json.integer,
    failed: json.integer,
    /** Suspected members also count as alive. */
    suspected: json.integer,
  }),
  /** Names of the balancers that this agent runs. */
  balancers: json.strings,
  handlers: json.integer.describe("Number of configured event handlers."),
  /** Timing profile: `lan`, `wan` or `local`. */
  profile: json.string,
  rpc: json.string.describe(
    "RPC address for local clients, as host:port. Empty if RPC is disabled.",
  ),
  dns: json.strings.optional.describe("Addresses of the agent's DNS server."),
  rpcAuth: json.boolean.describe("True if RPC requires the `rpc_auth` token."),
});
