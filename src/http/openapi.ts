import { memberEvents, memberStatuses } from "../base/member.js";
import { adminStates } from "../lb/model.js";
import { balancerConditions, createBalancerCounters } from "../lb/report/status.js";
import { agentEventKinds } from "../observe/why/deed-rows.js";
import { eventFields, queryFields, rerunFields } from "./changing.js";
import { refusalCodes } from "./refusal.js";
import { alwaysAnswered, type Route } from "./route.js";
import {
  type FieldTable,
  flag,
  integer,
  list,
  number,
  oneOf,
  orNull,
  pairs,
  record,
  ref,
  response,
  type Schema,
  said,
  text,
  time,
} from "./schema.js";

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
export function openapiOf(routes: readonly Route[]) {
  const paths: Record<string, Schema> = {};
  for (const route of routes) {
    paths[route.path] = { ...paths[route.path], [route.method.toLowerCase()]: operationOf(route) };
  }
  return { openapi: "3.1.0", info, paths, components: { securitySchemes: { token }, schemas } };
}

function operationOf(route: Route): Schema {
  const { operationId, summary, takes } = route;
  const parameters = parametersOf(route);
  const requestBody = { required: true, content: { "application/json": { schema: takes } } };
  return {
    summary,
    operationId,
    ...(parameters.length > 0 && { parameters }),
    ...(takes && { security: [{ token: [] }], requestBody }),
    responses: { 200: route.gives, ...refusalsOf(route), ...route.alsoGives },
  };
}

function parametersOf({ headers = {}, parameters = {} }: Route): Schema[] {
  const all: Schema[] = [];
  for (const [name, parameter] of Object.entries(parameters)) {
    const { description, ...schema } = parameter.schema;
    const repeated = schema.type === "array" && { style: "form", explode: true };
    all.push({ name, in: "query", description, schema, ...repeated });
  }
  for (const [name, description] of Object.entries(headers)) {
    all.push({ name, in: "header", description, schema: text });
  }
  return all;
}

function refusalsOf({ parameters, path, takes }: Route): Schema {
  const refusals: Record<number, Schema> = {};
  const add = (status: number, why: string): void => {
    refusals[status] = response(why, ref("Error"));
  };
  add(403, "Not over TCP without a token, from another site, or by this name.");
  if (parameters || takes) add(400, "A parameter or the body is not as it has to be.");
  if (takes) {
    add(401, "The token is missing or wrong.");
    add(413, "The body is too large.");
    add(415, "The body is no JSON.");
  }
  if (!alwaysAnswered.includes(path)) add(503, "Too much is under way; try again.");
  return refusals;
}

function bodyOf(table: FieldTable<Record<string, unknown>>): Schema {
  const fields: Record<string, Schema> = {};
  for (const [name, { isRequired, schema }] of Object.entries(table)) {
    fields[isRequired ? name : `${name}?`] = schema;
  }
  return record(fields);
}

const described = (about: string, fields: Record<string, Schema>) => said(about, record(fields));
const recordOrNull = (fields: Record<string, Schema>) => orNull(record(fields));
const integers = (...names: string[]) =>
  record(Object.fromEntries(names.map((name) => [name, integer])));

const program = said("The program that is run, without its arguments.", text);
const runOrNull = orNull(ref("HandlerRun"));
const payload = { payload: said("Null if it is no UTF-8.", orNull(text)), payloadBase64: text };

const schemas = {
  Error: described("Every answer that is not what was asked for.", {
    error: record({
      code: said("For programs.", oneOf(...Object.values(refusalCodes))),
      message: said("What is wrong, one sentence for people.", text),
      "hint?": said("What to do about it.", text),
    }),
  }),
  VersionRange: integers("min", "max", "current"),
  MemberInfo: described("A member as this agent sees it.", {
    name: text,
    address: said("ip:port", text),
    ip: text,
    port: integer,
    status: oneOf(...memberStatuses),
    tags: pairs,
    protocol: ref("VersionRange"),
    delegate: ref("VersionRange"),
    rttMillis: said(
      "Round-trip time to this member as network coordinates estimate it; null if one of them is not known.",
      orNull(number),
    ),
    lastRttMillis: said("Of the last ping that was acked in time.", orNull(number)),
    lastAckedAt: orNull(time),
    lostProbes: said("Probes that nobody answered, as far as the chronicle reaches back.", integer),
    suspectedBy: said(
      "Names of those who suspect it, the first one first; empty: nobody does.",
      list(text),
    ),
    suspectedSince: orNull(time),
  }),
  LoopDelays: described("How late timers came in the last minute, in milliseconds.", {
    p50: number,
    p99: number,
    max: number,
  }),
  ResolvedPlace: record({
    ip: text,
    port: said("null: it has no SRV record.", orNull(integer)),
    weight: integer,
    target: said("The name that has the address.", text),
  }),
  Resolution: described("What a program gets that looks a name up.", {
    name: said("The whole name.", text),
    result: oneOf("found", "empty", "unknown", "foreign"),
    places: list(ref("ResolvedPlace")),
    some: said("Of so many of them a client is told, by chance; null: of all.", orNull(integer)),
    members: said(
      "Every member of which was to be decided whether it belongs to the answer.",
      list(
        record({
          name: text,
          place: orNull(ref("ResolvedPlace")),
          reason: said("Why it is in no answer, or what else there is to be said.", text),
        }),
      ),
    ),
    servers: said("Where the agent answers DNS; empty: nowhere.", list(text)),
  }),
  SelfInfo: described("The agent as it sees itself.", {
    name: text,
    address: said("ip:port that others are told.", text),
    version: text,
    startedAt: time,
    joined: said(
      "False while there is a seed to join, and no member has told of the others yet.",
      flag,
    ),
    settled: said(
      "Joined, nobody is suspected, and for two seconds nothing has changed of what is known of the members.",
      flag,
    ),
    encrypted: flag,
    health: said("Lifeguard's score: 0 is healthy.", integer),
    isolated: said("There should be others, and nobody at all is heard.", flag),
    loopDelayMillis: ref("LoopDelays"),
    rssBytes: integer,
    members: integers("alive", "leaving", "left", "failed", "suspected"),
    balancers: list(text),
    handlers: said("Event handlers that are configured.", integer),
    profile: text,
    rpc: said(
      "Where it takes commands from its own machine, host:port; empty if it does not.",
      text,
    ),
    "dns?": said("Where it answers DNS.", list(text)),
    rpcAuth: said("Commands need its `rpc_auth`.", flag),
  }),
  Deed: said("One thing that the agent saw or did. All further fields depend on its kind.", {
    ...record({
      kind: oneOf(...agentEventKinds),
      "node?": said("The member that it is about.", text),
    }),
    additionalProperties: true,
  }),
  Entry: record({
    seq: said("Counts from 1 and grows by one.", integer),
    at: time,
    deed: ref("Deed"),
  }),
  Event: said("The data of a server-sent event.", {
    anyOf: [ref("MemberEvent"), ref("UserEvent"), ref("QueryEvent"), ref("Entry"), ref("Reset")],
  }),
  MemberEvent: described(
    "Event `member`: members joined, left, failed, changed or were forgotten. They are told as they are now.",
    {
      at: time,
      event: oneOf(...memberEvents),
      members: list(ref("MemberInfo")),
    },
  ),
  UserEvent: described("Event `user`.", {
    at: time,
    name: text,
    ltime: integer,
    coalesce: flag,
    ...payload,
  }),
  QueryEvent: described("Event `query`: a member asked the cluster.", {
    at: time,
    name: text,
    ltime: integer,
  }),
  Reset: described(
    "Event `reset`: the stream does not go on where it was told to; what was missed is to be asked for.",
    { why: oneOf("restarted", "forgotten") },
  ),
  HandlerRun: record({
    id: integer,
    script: program,
    filters: list(text),
    event: text,
    nodes: said("The first of those that it was told of.", list(text)),
    count: said("How many it was told of.", integer),
    startedAt: time,
    tookMillis: said("Null while it runs, and if it was interrupted.", orNull(number)),
    attempt: integer,
    cause: oneOf("event", "retry", "rerun", "recovery"),
    result: oneOf("running", "ok", "failed", "timed out", "stopped", "interrupted"),
    failure: orNull(text),
    exitStatus: orNull(integer),
    output: said("The end of what it wrote.", text),
  }),
  HandlerState: record({
    script: program,
    filters: list(text),
    kind: oneOf("event", "state"),
    retries: flag,
    running: runOrNull,
    waiting: integer,
    resting: recordOrNull({ attempt: integer, until: time }),
    counts: integers("runs", "failures", "timeouts", "retries", "givenUp"),
    times: record({ sumMillis: number, buckets: list(integer) }),
    lastRun: runOrNull,
    lastSuccessAt: orNull(time),
    seen: recordOrNull({ present: integer, gone: list(text), unknown: list(text) }),
  }),
  Handlers: record({
    handlers: list(ref("HandlerState")),
    journal: said(
      "The journal's file; null if runs are remembered only until the agent ends.",
      orNull(text),
    ),
  }),
  Rerun: record({
    script: program,
    event: text,
    nodes: list(text),
    count: integer,
    leftOut: said("Members of the old run of which it holds no more.", list(text)),
    run: said("Null if it had not ended in the time that was given.", runOrNull),
  }),
  Server: described("What is wanted and what is served, side by side.", {
    node: text,
    ip: text,
    port: integer,
    weight: number,
    desired: recordOrNull({ admission: oneOf(...adminStates), cause: text }),
    inFile: flag,
    served: recordOrNull({
      name: text,
      state: oneOf("ready", "drain", "maint"),
      weight: number,
      up: flag,
      inUse: integer,
    }),
    since: time,
  }),
  Balancer: record({
    name: text,
    kind: text,
    file: text,
    dryRun: flag,
    condition: oneOf(...balancerConditions),
    since: time,
    ok: flag,
    reason: orNull(text),
    version: orNull(text),
    applied: orNull(text),
    appliedAt: orNull(time),
    written: orNull(text),
    last: recordOrNull({
      at: time,
      cause: text,
      result: oneOf("confirmed", "waiting", "failed", "nothing to do"),
      way: oneOf("none", "runtime", "reload"),
      tookMillis: number,
      error: orNull(text),
      failedAt: orNull(time),
      lastError: orNull(text),
    }),
    next: recordOrNull({ what: text, waitsFor: text, at: orNull(time) }),
    waits: list(text),
    pools: list(record({ name: text, servers: list(ref("Server")), free: integer })),
    holds: list(
      record({ pool: text, kind: text, nodes: list(text), reason: text, until: orNull(time) }),
    ),
    refused: list(record({ pool: text, node: text, reason: text })),
    damped: list(record({ node: text, penalty: number, until: orNull(time) })),
    process: orNull(text),
    lingering: integer,
    counters: integers(...Object.keys(createBalancerCounters())),
  }),
  LbStatus: record({
    at: time,
    keeper: recordOrNull({ pid: integer, renewedBy: time }),
    self: text,
    joined: flag,
    virtualIp: said(
      "The address that moves between balancers; null if there is none.",
      recordOrNull({
        address: text,
        interface: orNull(text),
        state: oneOf("holds", "yields", "ready", "held", "unfit", "taking", "dropping", "waiting"),
        holder: orNull(text),
        rivals: list(text),
        term: orNull(integer),
        since: time,
        reason: text,
        trouble: orNull(text),
        cutOff: flag,
        moves: integer,
      }),
    ),
    balancers: list(ref("Balancer")),
  }),
  Readiness: record({ ready: flag, joined: flag, settled: flag, leaving: flag }),
  LbOrder: described("As `gossipd lb` gives them.", {
    kind: oneOf("accept", "apply", "forgive", "override", "pause", "prefer", "resume"),
    "balancer?": said("Only this one; all without it.", text),
    "pool?": said("For accept.", text),
    "node?": said("For forgive, override and prefer.", text),
    "admission?": said("For override.", oneOf(...adminStates, "none")),
    "for?": said("How long an override holds, as in 10m.", text),
  }),
  UserEventRequest: bodyOf(eventFields),
  QueryRequest: bodyOf(queryFields),
  QueryAnswers: record({
    acks: said("Members that have got it.", list(text)),
    responses: list(record({ from: text, ...payload })),
    truncated: said("There were more than fit.", flag),
  }),
  RerunRequest: bodyOf(rerunFields),
};
