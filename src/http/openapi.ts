import { memberEvents, memberStatuses } from "../base/member.js";
import { adminStates } from "../lb/model.js";
import { balancerConditions, createBalancerCounters } from "../lb/report/status.js";
import { agentEventKinds } from "../observe/why/event-descriptors.js";
import { httpErrorCodes } from "./http-error.js";
import { healthCheckPaths, type Route } from "./route.js";
import {
  arraySchema,
  booleanSchema,
  dateTimeSchema,
  enumSchema,
  type FieldTable,
  integerSchema,
  nullable,
  numberSchema,
  objectSchema,
  responseSpec,
  type Schema,
  schemaRef,
  stringMapSchema,
  stringSchema,
  withDescription,
} from "./schema.js";
import { eventFields, queryFields, rerunFields } from "./write-routes.js";

const info = {
  title: "gossipd",
  version: "1",
  summary: "What an agent knows of its cluster, and what it can be told to do.",
  description:
    "Served at the addresses of `-http-addr`. What is read needs no token; what changes anything needs the agent's `http_token` as a bearer, or a Unix socket. Times are ISO 8601 in UTC; durations are in milliseconds. Fields may be added. Every GET can be a HEAD.",
  license: { name: "MIT", identifier: "MIT" },
};

const token = {
  type: "http",
  scheme: "bearer",
  description: "The agent's `http_token`. Over a Unix socket none is needed.",
};

/** Builds the OpenAPI document for `routes`. */
export function buildOpenApiDocument(routes: readonly Route[]) {
  const paths: Record<string, Schema> = {};
  for (const route of routes) {
    paths[route.path] = {
      ...paths[route.path],
      [route.method.toLowerCase()]: buildOperation(route),
    };
  }
  return { openapi: "3.1.0", info, paths, components: { securitySchemes: { token }, schemas } };
}

function buildOperation(route: Route): Schema {
  const { operationId, summary, requestSchema } = route;
  const parameters = buildParameters(route);
  const requestBody = {
    required: true,
    content: { "application/json": { schema: requestSchema } },
  };
  return {
    summary,
    operationId,
    ...(parameters.length > 0 && { parameters }),
    ...(requestSchema && { security: [{ token: [] }], requestBody }),
    responses: {
      200: route.successResponse,
      ...buildErrorResponses(route),
      ...route.otherResponses,
    },
  };
}

function buildParameters({ headers = {}, parameters = {} }: Route): Schema[] {
  const result: Schema[] = [];
  for (const [name, parameter] of Object.entries(parameters)) {
    const { description, ...schema } = parameter.schema;
    const repeated = schema.type === "array" && { style: "form", explode: true };
    result.push({ name, in: "query", description, schema, ...repeated });
  }
  for (const [name, description] of Object.entries(headers)) {
    result.push({ name, in: "header", description, schema: stringSchema });
  }
  return result;
}

function buildErrorResponses({ parameters, path, requestSchema }: Route): Schema {
  const responses: Record<number, Schema> = {};
  const add = (status: number, description: string): void => {
    responses[status] = responseSpec(description, schemaRef("Error"));
  };
  add(403, "Not over TCP without a token, from another site, or by this name.");
  if (parameters || requestSchema) add(400, "A parameter or the body is not as it has to be.");
  if (requestSchema) {
    add(401, "The token is missing or wrong.");
    add(413, "The body is too large.");
    add(415, "The body is no JSON.");
  }
  if (!healthCheckPaths.includes(path)) add(503, "Too much is under way; try again.");
  return responses;
}

function buildBodySchema(table: FieldTable<Record<string, unknown>>): Schema {
  const fields: Record<string, Schema> = {};
  for (const [name, { isRequired, schema }] of Object.entries(table)) {
    fields[isRequired ? name : `${name}?`] = schema;
  }
  return objectSchema(fields);
}

const describedRecord = (description: string, fields: Record<string, Schema>) =>
  withDescription(description, objectSchema(fields));
const recordOrNull = (fields: Record<string, Schema>) => nullable(objectSchema(fields));
const integers = (...names: string[]) =>
  objectSchema(Object.fromEntries(names.map((name) => [name, integerSchema])));

const program = withDescription("The program that is run, without its arguments.", stringSchema);
const runOrNull = nullable(schemaRef("HandlerRun"));
const payload = {
  payload: withDescription("Null if it is no UTF-8.", nullable(stringSchema)),
  payloadBase64: stringSchema,
};

const schemas = {
  Error: describedRecord("Every answer that is not what was asked for.", {
    error: objectSchema({
      code: withDescription("For programs.", enumSchema(...Object.values(httpErrorCodes))),
      message: withDescription("What is wrong, one sentence for people.", stringSchema),
      "hint?": withDescription("What to do about it.", stringSchema),
    }),
  }),
  VersionRange: integers("min", "max", "current"),
  MemberInfo: describedRecord("A member as this agent sees it.", {
    name: stringSchema,
    address: withDescription("ip:port", stringSchema),
    ip: stringSchema,
    port: integerSchema,
    status: enumSchema(...memberStatuses),
    tags: stringMapSchema,
    protocol: schemaRef("VersionRange"),
    delegate: schemaRef("VersionRange"),
    rttMillis: withDescription(
      "Round-trip time to this member as network coordinates estimate it; null if one of them is not known.",
      nullable(numberSchema),
    ),
    lastRttMillis: withDescription(
      "Of the last ping that was acked in time.",
      nullable(numberSchema),
    ),
    lastAckedAt: nullable(dateTimeSchema),
    lostProbes: withDescription(
      "Probes that nobody answered, as far as the chronicle reaches back.",
      integerSchema,
    ),
    suspectedBy: withDescription(
      "Names of those who suspect it, the first one first; empty: nobody does.",
      arraySchema(stringSchema),
    ),
    suspectedSince: nullable(dateTimeSchema),
  }),
  LoopDelays: describedRecord("How late timers came in the last minute, in milliseconds.", {
    p50: numberSchema,
    p99: numberSchema,
    max: numberSchema,
  }),
  ResolvedPlace: objectSchema({
    ip: stringSchema,
    port: withDescription("null: it has no SRV record.", nullable(integerSchema)),
    weight: integerSchema,
    target: withDescription("The name that has the address.", stringSchema),
  }),
  Resolution: describedRecord("What a program gets that looks a name up.", {
    name: withDescription("The whole name.", stringSchema),
    result: enumSchema("found", "empty", "unknown", "foreign"),
    places: arraySchema(schemaRef("ResolvedPlace")),
    some: withDescription(
      "Of so many of them a client is told, by chance; null: of all.",
      nullable(integerSchema),
    ),
    members: withDescription(
      "Every member of which was to be decided whether it belongs to the answer.",
      arraySchema(
        objectSchema({
          name: stringSchema,
          place: nullable(schemaRef("ResolvedPlace")),
          reason: withDescription(
            "Why it is in no answer, or what else there is to be said.",
            stringSchema,
          ),
        }),
      ),
    ),
    servers: withDescription(
      "Where the agent answers DNS; empty: nowhere.",
      arraySchema(stringSchema),
    ),
  }),
  SelfInfo: describedRecord("The agent as it sees itself.", {
    name: stringSchema,
    address: withDescription("ip:port that others are told.", stringSchema),
    version: stringSchema,
    startedAt: dateTimeSchema,
    joined: withDescription(
      "False while there is a seed to join, and no member has told of the others yet.",
      booleanSchema,
    ),
    settled: withDescription(
      "Joined, nobody is suspected, and for two seconds nothing has changed of what is known of the members.",
      booleanSchema,
    ),
    encrypted: booleanSchema,
    health: withDescription("Lifeguard's score: 0 is healthy.", integerSchema),
    isolated: withDescription("There should be others, and nobody at all is heard.", booleanSchema),
    loopDelayMillis: schemaRef("LoopDelays"),
    rssBytes: integerSchema,
    members: integers("alive", "leaving", "left", "failed", "suspected"),
    balancers: arraySchema(stringSchema),
    handlers: withDescription("Event handlers that are configured.", integerSchema),
    profile: stringSchema,
    rpc: withDescription(
      "Where it takes commands from its own machine, host:port; empty if it does not.",
      stringSchema,
    ),
    "dns?": withDescription("Where it answers DNS.", arraySchema(stringSchema)),
    rpcAuth: withDescription("Commands need its `rpc_auth`.", booleanSchema),
  }),
  Deed: withDescription(
    "One thing that the agent saw or did. All further fields depend on its kind.",
    {
      ...objectSchema({
        kind: enumSchema(...agentEventKinds),
        "node?": withDescription("The member that it is about.", stringSchema),
      }),
      additionalProperties: true,
    },
  ),
  Entry: objectSchema({
    seq: withDescription("Counts from 1 and grows by one.", integerSchema),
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
    "Event `member`: members joined, left, failed, changed or were forgotten. They are told as they are now.",
    {
      at: dateTimeSchema,
      event: enumSchema(...memberEvents),
      members: arraySchema(schemaRef("MemberInfo")),
    },
  ),
  UserEvent: describedRecord("Event `user`.", {
    at: dateTimeSchema,
    name: stringSchema,
    ltime: integerSchema,
    coalesce: booleanSchema,
    ...payload,
  }),
  QueryEvent: describedRecord("Event `query`: a member asked the cluster.", {
    at: dateTimeSchema,
    name: stringSchema,
    ltime: integerSchema,
  }),
  Reset: describedRecord(
    "Event `reset`: the stream does not go on where it was told to; what was missed is to be asked for.",
    { why: enumSchema("restarted", "forgotten") },
  ),
  HandlerRun: objectSchema({
    id: integerSchema,
    script: program,
    filters: arraySchema(stringSchema),
    event: stringSchema,
    nodes: withDescription("The first of those that it was told of.", arraySchema(stringSchema)),
    count: withDescription("How many it was told of.", integerSchema),
    startedAt: dateTimeSchema,
    tookMillis: withDescription(
      "Null while it runs, and if it was interrupted.",
      nullable(numberSchema),
    ),
    attempt: integerSchema,
    cause: enumSchema("event", "retry", "rerun", "recovery"),
    result: enumSchema("running", "ok", "failed", "timed out", "stopped", "interrupted"),
    failure: nullable(stringSchema),
    exitStatus: nullable(integerSchema),
    output: withDescription("The end of what it wrote.", stringSchema),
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
    lastSuccessAt: nullable(dateTimeSchema),
    seen: recordOrNull({
      present: integerSchema,
      gone: arraySchema(stringSchema),
      unknown: arraySchema(stringSchema),
    }),
  }),
  Handlers: objectSchema({
    handlers: arraySchema(schemaRef("HandlerState")),
    journal: withDescription(
      "The journal's file; null if runs are remembered only until the agent ends.",
      nullable(stringSchema),
    ),
  }),
  Rerun: objectSchema({
    script: program,
    event: stringSchema,
    nodes: arraySchema(stringSchema),
    count: integerSchema,
    leftOut: withDescription(
      "Members of the old run of which it holds no more.",
      arraySchema(stringSchema),
    ),
    run: withDescription("Null if it had not ended in the time that was given.", runOrNull),
  }),
  Server: describedRecord("What is wanted and what is served, side by side.", {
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
    reason: nullable(stringSchema),
    version: nullable(stringSchema),
    applied: nullable(stringSchema),
    appliedAt: nullable(dateTimeSchema),
    written: nullable(stringSchema),
    last: recordOrNull({
      at: dateTimeSchema,
      cause: stringSchema,
      result: enumSchema("confirmed", "waiting", "failed", "nothing to do"),
      way: enumSchema("none", "runtime", "reload"),
      tookMillis: numberSchema,
      error: nullable(stringSchema),
      failedAt: nullable(dateTimeSchema),
      lastError: nullable(stringSchema),
    }),
    next: recordOrNull({
      what: stringSchema,
      waitsFor: stringSchema,
      at: nullable(dateTimeSchema),
    }),
    waits: arraySchema(stringSchema),
    pools: arraySchema(
      objectSchema({
        name: stringSchema,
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
        until: nullable(dateTimeSchema),
      }),
    ),
    refused: arraySchema(
      objectSchema({ pool: stringSchema, node: stringSchema, reason: stringSchema }),
    ),
    damped: arraySchema(
      objectSchema({ node: stringSchema, penalty: numberSchema, until: nullable(dateTimeSchema) }),
    ),
    process: nullable(stringSchema),
    lingering: integerSchema,
    counters: integers(...Object.keys(createBalancerCounters())),
  }),
  LbStatus: objectSchema({
    at: dateTimeSchema,
    keeper: recordOrNull({ pid: integerSchema, renewedBy: dateTimeSchema }),
    self: stringSchema,
    joined: booleanSchema,
    virtualIp: withDescription(
      "The address that moves between balancers; null if there is none.",
      recordOrNull({
        address: stringSchema,
        interface: nullable(stringSchema),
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
        holder: nullable(stringSchema),
        rivals: arraySchema(stringSchema),
        term: nullable(integerSchema),
        since: dateTimeSchema,
        reason: stringSchema,
        trouble: nullable(stringSchema),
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
  LbOrder: describedRecord("As `gossipd lb` gives them.", {
    kind: enumSchema("accept", "apply", "forgive", "override", "pause", "prefer", "resume"),
    "balancer?": withDescription("Only this one; all without it.", stringSchema),
    "pool?": withDescription("For accept.", stringSchema),
    "node?": withDescription("For forgive, override and prefer.", stringSchema),
    "admission?": withDescription("For override.", enumSchema(...adminStates, "none")),
    "for?": withDescription("How long an override holds, as in 10m.", stringSchema),
  }),
  UserEventRequest: buildBodySchema(eventFields),
  QueryRequest: buildBodySchema(queryFields),
  QueryAnswers: objectSchema({
    acks: withDescription("Members that have got it.", arraySchema(stringSchema)),
    responses: arraySchema(objectSchema({ from: stringSchema, ...payload })),
    truncated: withDescription("There were more than fit.", booleanSchema),
  }),
  RerunRequest: buildBodySchema(rerunFields),
};
