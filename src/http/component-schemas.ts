import { memberEventKinds, memberStatuses } from "../base/member.js";
import { adminStates } from "../lb/model.js";
import { balancerConditions, createBalancerCounters } from "../lb/report/status.js";
import { agentEventKinds } from "../observe/why/event-descriptors.js";
import { httpErrorCodes } from "./http-error.js";
import {
  arraySchema,
  type BodyFieldSpecs,
  booleanSchema,
  dateTimeSchema,
  enumSchema,
  integerSchema,
  type JsonSchema,
  nullableSchema,
  numberSchema,
  objectSchema,
  schemaRef,
  stringMapSchema,
  stringSchema,
  withDescription,
} from "./schema.js";
import { eventRequestFields, queryRequestFields, rerunRequestFields } from "./write-routes.js";

function buildBodySchema(table: BodyFieldSpecs<Record<string, unknown>>): JsonSchema {
  const fields: Record<string, JsonSchema> = {};
  for (const [name, { isRequired, schema }] of Object.entries(table)) {
    fields[isRequired ? name : `${name}?`] = schema;
  }
  return objectSchema(fields);
}

const describedRecord = (description: string, fields: Record<string, JsonSchema>) =>
  withDescription(description, objectSchema(fields));
const recordOrNull = (fields: Record<string, JsonSchema>) => nullableSchema(objectSchema(fields));
const integers = (...names: string[]) =>
  objectSchema(Object.fromEntries(names.map((name) => [name, integerSchema])));

const program = withDescription(
  "The executable, without its arguments. If several handlers use the same executable, their filters follow in parentheses.",
  stringSchema,
);
const runOrNull = nullableSchema(schemaRef("HandlerRun"));
const payload = {
  payload: withDescription(
    "The payload as a string, or null if it is not valid UTF-8.",
    nullableSchema(stringSchema),
  ),
  payloadBase64: stringSchema,
};

/** The `components.schemas` section of the OpenAPI document, to which `schemaRef` refers. */
export const componentSchemas = {
  Error: describedRecord("The body of every error response.", {
    error: objectSchema({
      code: withDescription(
        "Machine-readable error code.",
        enumSchema(...Object.values(httpErrorCodes)),
      ),
      message: withDescription("Human-readable error message.", stringSchema),
      "hint?": withDescription("Suggested fix.", stringSchema),
    }),
  }),
  VersionRange: integers("min", "max", "current"),
  MemberInfo: describedRecord("A cluster member, as seen by this agent.", {
    name: stringSchema,
    address: withDescription("The member's gossip address, as ip:port.", stringSchema),
    ip: stringSchema,
    port: integerSchema,
    status: enumSchema(...memberStatuses),
    tags: stringMapSchema,
    protocol: schemaRef("VersionRange"),
    delegate: schemaRef("VersionRange"),
    rttMillis: withDescription(
      "Round-trip time estimated from network coordinates. Null if either coordinate is unknown.",
      nullableSchema(numberSchema),
    ),
    lastRttMillis: withDescription(
      "Round-trip time of the most recent probe that was acknowledged before the timeout.",
      nullableSchema(numberSchema),
    ),
    lastAckedAt: nullableSchema(dateTimeSchema),
    lostProbes: withDescription("Number of unanswered probes in the event history.", integerSchema),
    suspectedBy: withDescription(
      "Names of the members that suspect this member, in the order in which they reported it. Empty if the member is not suspected.",
      arraySchema(stringSchema),
    ),
    suspectedSince: nullableSchema(dateTimeSchema),
  }),
  LoopDelays: describedRecord("Event loop delay over the last minute, in milliseconds.", {
    p50: numberSchema,
    p99: numberSchema,
    max: numberSchema,
  }),
  ResolvedPlace: objectSchema({
    ip: stringSchema,
    port: withDescription(
      "The service port, or null if there is no SRV record.",
      nullableSchema(integerSchema),
    ),
    weight: integerSchema,
    target: withDescription("The host name that resolves to this address.", stringSchema),
  }),
  Resolution: describedRecord("The result of a DNS lookup.", {
    name: withDescription("The fully qualified name.", stringSchema),
    result: enumSchema("found", "empty", "unknown", "foreign"),
    places: arraySchema(schemaRef("ResolvedPlace")),
    some: withDescription(
      "Maximum number of records per response. If more records match, a random subset is returned. Null if there is no limit.",
      nullableSchema(integerSchema),
    ),
    members: withDescription(
      "All members that were considered for the response.",
      arraySchema(
        objectSchema({
          name: stringSchema,
          place: nullableSchema(schemaRef("ResolvedPlace")),
          reason: withDescription(
            "The reason that the member was excluded, or additional information about the member.",
            stringSchema,
          ),
        }),
      ),
    ),
    servers: withDescription(
      "Addresses of the agent's DNS server. Empty if DNS is disabled.",
      arraySchema(stringSchema),
    ),
  }),
  SelfInfo: describedRecord("The state of the local agent.", {
    name: stringSchema,
    address: withDescription("The advertised address, as ip:port.", stringSchema),
    version: stringSchema,
    startedAt: dateTimeSchema,
    joined: withDescription(
      "Whether the agent has joined the cluster. False if seeds are configured but the agent has not yet received a member list.",
      booleanSchema,
    ),
    settled: withDescription(
      "True if the agent has joined, no member is suspected, and membership has not changed for two seconds.",
      booleanSchema,
    ),
    encrypted: booleanSchema,
    health: withDescription(
      "Lifeguard local health score. A score of 0 means that the agent is healthy.",
      integerSchema,
    ),
    isolated: withDescription(
      "True if the agent expects other members to be alive but is not receiving packets from any of them.",
      booleanSchema,
    ),
    "addressConflicts?": withDescription(
      "Names of up to eight other alive members whose advertised address leads to this agent.",
      arraySchema(stringSchema),
    ),
    loopDelayMillis: schemaRef("LoopDelays"),
    rssBytes: integerSchema,
    members: integers("alive", "leaving", "left", "failed", "suspected"),
    balancers: arraySchema(stringSchema),
    handlers: withDescription("Number of configured event handlers.", integerSchema),
    profile: stringSchema,
    rpc: withDescription(
      "RPC address for local clients, as host:port. Empty if RPC is disabled.",
      stringSchema,
    ),
    "dns?": withDescription("Addresses of the agent's DNS server.", arraySchema(stringSchema)),
    rpcAuth: withDescription("True if RPC requires the `rpc_auth` token.", booleanSchema),
  }),
  Deed: withDescription(
    "An event that the agent observed or an action that it took. The other fields depend on `kind`.",
    {
      ...objectSchema({
        kind: enumSchema(...agentEventKinds),
        "node?": withDescription("The member that the event refers to.", stringSchema),
      }),
      additionalProperties: true,
    },
  ),
  Entry: objectSchema({
    seq: withDescription("Sequence number, starting at 1.", integerSchema),
    at: dateTimeSchema,
    deed: schemaRef("Deed"),
  }),
  Event: withDescription("The data of a server-sent event.", {
    anyOf: [
      schemaRef("MemberEvent"),
      schemaRef("UserEvent"),
      schemaRef("QueryEvent"),
      schemaRef("Entry"),
      schemaRef("Reset"),
    ],
  }),
  MemberEvent: describedRecord(
    "The `member` event is sent when members join, leave, fail, are updated or are reaped. It contains " +
      "the current state of those members.",
    {
      at: dateTimeSchema,
      event: enumSchema(...memberEventKinds),
      members: arraySchema(schemaRef("MemberInfo")),
    },
  ),
  UserEvent: describedRecord("The `user` event is sent when the agent receives a user event.", {
    at: dateTimeSchema,
    name: stringSchema,
    ltime: integerSchema,
    coalesce: booleanSchema,
    ...payload,
  }),
  QueryEvent: describedRecord("The `query` event is sent when the agent receives a query.", {
    at: dateTimeSchema,
    name: stringSchema,
    ltime: integerSchema,
  }),
  Reset: describedRecord(
    "The `reset` event is sent when the stream cannot resume from the requested position. The client should fetch the current state again.",
    { why: enumSchema("restarted", "forgotten") },
  ),
  HandlerRun: objectSchema({
    id: integerSchema,
    script: program,
    filters: arraySchema(stringSchema),
    event: stringSchema,
    nodes: withDescription(
      "The members passed to the handler. Long lists are truncated.",
      arraySchema(stringSchema),
    ),
    count: withDescription("Total number of members passed to the handler.", integerSchema),
    startedAt: dateTimeSchema,
    tookMillis: withDescription(
      "Duration of the run, or null if the run is in progress or was interrupted.",
      nullableSchema(numberSchema),
    ),
    attempt: integerSchema,
    cause: enumSchema("event", "retry", "rerun", "recovery"),
    result: enumSchema("running", "ok", "failed", "timed out", "stopped", "interrupted"),
    failure: nullableSchema(stringSchema),
    exitStatus: nullableSchema(integerSchema),
    output: withDescription("The last part of the handler's output.", stringSchema),
  }),
  HandlerState: objectSchema({
    script: program,
    filters: arraySchema(stringSchema),
    kind: enumSchema("event", "state"),
    retries: booleanSchema,
    running: runOrNull,
    waiting: integerSchema,
    resting: recordOrNull({ attempt: integerSchema, until: dateTimeSchema }),
    counts: integers("runs", "failures", "timeouts", "retries", "givenUp"),
    times: objectSchema({ sumMillis: numberSchema, buckets: arraySchema(integerSchema) }),
    lastRun: runOrNull,
    lastSuccessAt: nullableSchema(dateTimeSchema),
    seen: recordOrNull({
      present: integerSchema,
      gone: arraySchema(stringSchema),
      unknown: arraySchema(stringSchema),
    }),
  }),
  Handlers: objectSchema({
    handlers: arraySchema(schemaRef("HandlerState")),
    journal: withDescription(
      "Path of the handler journal. Null if runs are kept only in memory.",
      nullableSchema(stringSchema),
    ),
  }),
  Rerun: objectSchema({
    script: program,
    event: stringSchema,
    nodes: arraySchema(stringSchema),
    count: integerSchema,
    leftOut: withDescription(
      "Members that were included in the original run but were omitted because the event no longer applies to them.",
      arraySchema(stringSchema),
    ),
    run: withDescription(
      "The completed run, or null if it did not finish within `waitMillis`.",
      runOrNull,
    ),
  }),
  Server: describedRecord("The desired and live state of one server in a pool.", {
    node: stringSchema,
    ip: stringSchema,
    port: integerSchema,
    weight: numberSchema,
    desired: recordOrNull({ admission: enumSchema(...adminStates), cause: stringSchema }),
    inFile: booleanSchema,
    served: recordOrNull({
      name: stringSchema,
      state: enumSchema("ready", "drain", "maint"),
      weight: numberSchema,
      up: booleanSchema,
      inUse: integerSchema,
    }),
    since: dateTimeSchema,
  }),
  Balancer: objectSchema({
    name: stringSchema,
    kind: stringSchema,
    file: stringSchema,
    dryRun: booleanSchema,
    condition: enumSchema(...balancerConditions),
    since: dateTimeSchema,
    ok: booleanSchema,
    reason: nullableSchema(stringSchema),
    version: nullableSchema(stringSchema),
    applied: nullableSchema(stringSchema),
    appliedAt: nullableSchema(dateTimeSchema),
    written: nullableSchema(stringSchema),
    last: recordOrNull({
      at: dateTimeSchema,
      cause: stringSchema,
      result: enumSchema("confirmed", "waiting", "failed", "nothing to do"),
      way: enumSchema("none", "runtime", "reload"),
      tookMillis: numberSchema,
      error: nullableSchema(stringSchema),
      failedAt: nullableSchema(dateTimeSchema),
      lastError: nullableSchema(stringSchema),
    }),
    next: recordOrNull({
      what: stringSchema,
      waitsFor: stringSchema,
      at: nullableSchema(dateTimeSchema),
    }),
    waits: arraySchema(stringSchema),
    "reloadFallbacks?": arraySchema(objectSchema({ pool: stringSchema, reason: stringSchema })),
    pools: arraySchema(
      objectSchema({
        name: stringSchema,
        "hosts?": arraySchema(stringSchema),
        servers: arraySchema(schemaRef("Server")),
        free: integerSchema,
      }),
    ),
    holds: arraySchema(
      objectSchema({
        pool: stringSchema,
        kind: stringSchema,
        nodes: arraySchema(stringSchema),
        reason: stringSchema,
        until: nullableSchema(dateTimeSchema),
      }),
    ),
    refused: arraySchema(
      objectSchema({ pool: stringSchema, node: stringSchema, reason: stringSchema }),
    ),
    damped: arraySchema(
      objectSchema({
        node: stringSchema,
        penalty: numberSchema,
        until: nullableSchema(dateTimeSchema),
      }),
    ),
    process: nullableSchema(stringSchema),
    lingering: integerSchema,
    counters: integers(...Object.keys(createBalancerCounters())),
  }),
  LbStatus: objectSchema({
    at: dateTimeSchema,
    keeper: recordOrNull({
      pid: integerSchema,
      renewedBy: dateTimeSchema,
      "stopped?": booleanSchema,
    }),
    self: stringSchema,
    joined: booleanSchema,
    virtualIp: withDescription(
      "The virtual IP, or null if none is configured.",
      recordOrNull({
        address: stringSchema,
        interface: nullableSchema(stringSchema),
        state: enumSchema(
          "holds",
          "yields",
          "ready",
          "held",
          "unfit",
          "taking",
          "dropping",
          "waiting",
        ),
        holder: nullableSchema(stringSchema),
        rivals: arraySchema(stringSchema),
        term: nullableSchema(integerSchema),
        since: dateTimeSchema,
        reason: stringSchema,
        trouble: nullableSchema(stringSchema),
        cutOff: booleanSchema,
        moves: integerSchema,
      }),
    ),
    balancers: arraySchema(schemaRef("Balancer")),
  }),
  Readiness: objectSchema({
    ready: booleanSchema,
    joined: booleanSchema,
    settled: booleanSchema,
    leaving: booleanSchema,
  }),
  LbOrder: describedRecord("A load balancer command, as sent by `gossipd lb`.", {
    kind: withDescription(
      "Command to run. Each value corresponds to the `gossipd lb` subcommand of the same name, except for `drain`, which sets the deadline for draining a member.",
      enumSchema("accept", "apply", "drain", "forgive", "override", "pause", "prefer", "resume"),
    ),
    "balancer?": withDescription(
      "Name of the balancer to send the command to. Defaults to all balancers.",
      stringSchema,
    ),
    "pool?": withDescription(
      "For the `accept` command, the pool in which to confirm a mass failure and remove the held servers. Defaults to all pools.",
      stringSchema,
    ),
    "node?": withDescription(
      "For the `drain`, `forgive`, `override` and `prefer` commands, the name of the target member.",
      stringSchema,
    ),
    "admission?": withDescription(
      "For the `override` command, the state to assign to the member. Use `none` to remove the override.",
      enumSchema(...adminStates, "none"),
    ),
    "for?": withDescription(
      "A duration, such as 10m. For the `override` command, how long the override lasts. For the `drain` command, how long to wait before closing the member's remaining connections.",
      stringSchema,
    ),
  }),
  UserEventRequest: buildBodySchema(eventRequestFields),
  QueryRequest: buildBodySchema(queryRequestFields),
  QueryAnswers: objectSchema({
    acks: withDescription("Members that acknowledged the query.", arraySchema(stringSchema)),
    responses: arraySchema(objectSchema({ from: stringSchema, ...payload })),
    truncated: withDescription(
      "True if responses were dropped because of the size limit.",
      booleanSchema,
    ),
  }),
  RerunRequest: buildBodySchema(rerunRequestFields),
};
