type Schema = Readonly<Record<string, unknown>>;

const text: Schema = { type: "string" };
const time: Schema = { type: "string", format: "date-time" };
const integer: Schema = { type: "integer" };
const number: Schema = { type: "number" };
const flag: Schema = { type: "boolean" };
const program = said("The program that is run, without its arguments.", text);
const runOrNull: Schema = { oneOf: [ref("HandlerRun"), { type: "null" }] };

function said(description: string, schema: Schema): Schema {
  return { ...schema, description };
}

function oneOf(...values: readonly string[]): Schema {
  return { type: "string", enum: values };
}

function list(items: Schema): Schema {
  return { type: "array", items };
}

function orNull(schema: Schema): Schema {
  return { ...schema, type: [schema.type, "null"] };
}

function ref(name: string): Schema {
  return { $ref: `#/components/schemas/${name}` };
}

/** An object with these fields and no others; a field whose name ends with `?` may be missing. */
function record(fields: Readonly<Record<string, Schema>>): Schema {
  const names = Object.keys(fields);
  return {
    type: "object",
    properties: Object.fromEntries(
      Object.entries(fields).map(([name, schema]) => [name.replace("?", ""), schema]),
    ),
    required: names.filter((name) => !name.endsWith("?")),
    additionalProperties: false,
  };
}

function query(name: string, description: string, schema: Schema): Schema {
  const repeated = schema.type === "array" ? { style: "form", explode: true } : {};
  return { name, in: "query", description, schema, ...repeated };
}

/** What changes something takes a body and needs the token. */
function taking(schema: Schema): Schema {
  const content = { "application/json": { schema } };
  return { security: [{ token: [] }], requestBody: { required: true, content } };
}

function answer(description: string, schema: Schema, type = "application/json"): Schema {
  return { description, content: { [type]: { schema } } };
}

const refused = {
  400: "A parameter or the body is not as it has to be.",
  401: "The token is missing or wrong.",
  403: "Not over TCP without a token, from another site, or by this name.",
  404: "There is no such thing.",
  413: "The body is too large.",
  415: "The body is no JSON.",
  503: "Too much is under way; try again.",
} as const;

function refusals(...statuses: readonly (keyof typeof refused)[]): Schema {
  return Object.fromEntries(
    statuses.map((status) => [status, answer(refused[status], ref("Error"))]),
  );
}

/** What the server does, for programs (OpenAPI 3.1). */
export const openapi = {
  openapi: "3.1.0",
  info: {
    title: "gossipd",
    version: "1",
    summary: "What an agent knows of its cluster, and what it can be told to do.",
    description:
      "Served at the addresses of `-http-addr`. What is read needs no token; what changes anything needs the agent's `http_token` as a bearer, or a Unix socket. Times are ISO 8601 in UTC; durations are in milliseconds. Fields may be added. Every GET can be a HEAD.",
    license: { name: "MIT", identifier: "MIT" },
  },
  paths: {
    "/": {
      get: {
        summary: "A page that shows all this, live",
        operationId: "page",
        responses: {
          200: answer("One file; nothing else is fetched but /v1.", text, "text/html"),
          ...refusals(403, 404, 503),
        },
      },
    },
    "/v1/members": {
      get: {
        summary: "The members, sorted by name",
        operationId: "members",
        parameters: [
          query("name", "Regular expression that the whole name has to match.", text),
          query("status", "Regular expression for the status.", text),
          query("tag", "KEY=EXPRESSION; may be given more than once.", list(text)),
        ],
        responses: {
          200: answer("All that pass the filters.", list(ref("MemberInfo"))),
          ...refusals(400, 403, 503),
        },
      },
    },
    "/v1/self": {
      get: {
        summary: "This agent",
        operationId: "self",
        responses: { 200: answer("How it does.", ref("SelfInfo")), ...refusals(400, 403, 503) },
      },
    },
    "/v1/resolve": {
      get: {
        summary: "What DNS answers of a name, and why",
        operationId: "resolve",
        parameters: [
          query("name", "Such as web, _web._tcp or db1.node; the domain may be missing.", text),
        ],
        responses: {
          200: answer("Whether or not the agent answers DNS.", ref("Resolution")),
          ...refusals(400, 403, 503),
        },
      },
    },
    "/v1/events": {
      get: {
        summary: "What happens, as it happens (server-sent events)",
        operationId: "events",
        parameters: [
          query(
            "since",
            "Begin after the event with this id, or with what happened at this time (ISO 8601) or later; a `reset` comes first if not all of that is kept.",
            text,
          ),
          {
            ...query(
              "Last-Event-ID",
              "The id of the last event that was got; browsers send it by themselves.",
              text,
            ),
            in: "header",
          },
        ],
        responses: {
          200: answer(
            "Events `member`, `user`, `query`, `suspicion`, `handler`, `balancer`, `deed` (all other entries of the chronicle) and `reset`, with an object of JSON as data; comments while nothing happens. A reader that comes back with Last-Event-ID gets what it missed, as far as that is kept.",
            ref("Event"),
            "text/event-stream",
          ),
          ...refusals(400, 403, 503),
        },
      },
    },
    "/v1/chronicle": {
      get: {
        summary: "What this agent saw and did, oldest first",
        operationId: "chronicle",
        parameters: [
          query("node", "Only what is about this member, or may be.", text),
          query("within", "Milliseconds before now.", { ...integer, minimum: 0 }),
          query("after", "Only entries after this one, by `seq`.", { ...integer, minimum: 0 }),
        ],
        responses: {
          200: answer("As far as it is kept.", record({ entries: list(ref("Entry")) })),
          ...refusals(400, 403, 503),
        },
      },
    },
    "/v1/event": {
      post: {
        summary: "Sends a user event to all members",
        operationId: "sendEvent",
        ...taking(ref("UserEventRequest")),
        responses: {
          200: answer("It is on its way.", record({ sent: { ...flag, const: true } })),
          ...refusals(400, 401, 403, 413, 415, 503),
        },
      },
    },
    "/v1/query": {
      post: {
        summary: "Asks the cluster, and waits until the time for answers is over",
        operationId: "query",
        ...taking(ref("QueryRequest")),
        responses: {
          200: answer("What was answered.", ref("QueryAnswers")),
          ...refusals(400, 401, 403, 413, 415, 503),
        },
      },
    },
    "/v1/lb": {
      get: {
        summary: "What the load balancers should serve, and what they serve",
        operationId: "lb",
        responses: {
          200: answer("As in `status.json`.", ref("LbStatus")),
          ...refusals(403, 404, 503),
        },
      },
      post: {
        summary: "Gives the load balancers of this agent an order",
        operationId: "orderLb",
        ...taking(ref("LbOrder")),
        responses: {
          200: answer("What was done, in one line.", record({ done: text })),
          ...refusals(400, 401, 403, 404, 413, 415, 503),
        },
      },
    },
    "/v1/handlers": {
      get: {
        summary: "How the event handlers fare",
        operationId: "handlers",
        responses: {
          200: answer("In the order of the configuration.", ref("Handlers")),
          ...refusals(400, 403, 503),
        },
      },
    },
    "/v1/handlers/log": {
      get: {
        summary: "Runs of event handlers on record, oldest first",
        operationId: "handlersLog",
        parameters: [
          query("script", "Only of this one.", text),
          query("node", "Only those that were told of this member, or may have been.", text),
          query("within", "Milliseconds before now.", { ...integer, minimum: 0 }),
          query("limit", "The last so many of those.", { ...integer, minimum: 0 }),
        ],
        responses: {
          200: answer("Those that are meant.", record({ runs: list(ref("HandlerRun")) })),
          ...refusals(400, 403, 503),
        },
      },
    },
    "/v1/handlers/rerun": {
      post: {
        summary:
          "Runs an event handler again for what it was run for, with the members as they are now",
        operationId: "rerunHandler",
        ...taking(ref("RerunRequest")),
        responses: {
          200: answer("What it was told.", ref("Rerun")),
          ...refusals(400, 401, 403, 413, 415, 503),
        },
      },
    },
    "/healthz": {
      get: {
        summary: "Whether the agent runs",
        operationId: "healthz",
        responses: {
          200: answer("It does.", record({ ok: { ...flag, const: true } })),
          ...refusals(403),
        },
      },
    },
    "/readyz": {
      get: {
        summary:
          "Whether the agent is a member that has joined, sees a settled cluster, and is not leaving",
        operationId: "readyz",
        responses: {
          200: answer("It is.", ref("Readiness")),
          ...refusals(403),
          503: answer("It is not, or not yet.", ref("Readiness")),
        },
      },
    },
    "/metrics": {
      get: {
        summary: "Numbers for Prometheus",
        operationId: "metrics",
        responses: { 200: answer("Its text format.", text, "text/plain"), ...refusals(403, 503) },
      },
    },
    "/v1/openapi.json": {
      get: {
        summary: "This document",
        operationId: "openapi",
        responses: { 200: answer("OpenAPI 3.1.", { type: "object" }), ...refusals(403, 503) },
      },
    },
  },
  components: {
    securitySchemes: {
      token: {
        type: "http",
        scheme: "bearer",
        description: "The agent's `http_token`. Over a Unix socket none is needed.",
      },
    },
    schemas: {
      Error: said(
        "Every answer that is not what was asked for.",
        record({
          error: record({
            code: said(
              "For programs.",
              oneOf(
                "bad_request",
                "unauthorized",
                "forbidden",
                "not_found",
                "method_not_allowed",
                "timeout",
                "body_too_large",
                "unsupported_media_type",
                "headers_too_large",
                "internal",
                "unavailable",
              ),
            ),
            message: said("What is wrong, one sentence for people.", text),
            "hint?": said("What to do about it.", text),
          }),
        }),
      ),
      VersionRange: record({ min: integer, max: integer, current: integer }),
      MemberInfo: said(
        "A member as this agent sees it.",
        record({
          name: text,
          address: said("ip:port", text),
          ip: text,
          port: integer,
          status: oneOf("none", "alive", "leaving", "left", "failed"),
          tags: { type: "object", additionalProperties: text },
          protocol: ref("VersionRange"),
          delegate: ref("VersionRange"),
          rttMillis: said(
            "Round-trip time to this member as network coordinates estimate it; null if one of them is not known.",
            orNull(number),
          ),
          lastRttMillis: said("Of the last ping that was acked in time.", orNull(number)),
          lastAckedAt: orNull(time),
          lostProbes: said(
            "Probes that nobody answered, as far as the chronicle reaches back.",
            integer,
          ),
          suspectedBy: said(
            "Names of those who suspect it, the first one first; empty: nobody does.",
            list(text),
          ),
          suspectedSince: orNull(time),
        }),
      ),
      LoopDelays: said(
        "How late timers came in the last minute, in milliseconds.",
        record({ p50: number, p99: number, max: number }),
      ),
      ResolvedPlace: record({
        ip: text,
        port: said("null: it has no SRV record.", orNull(integer)),
        weight: integer,
        target: said("The name that has the address.", text),
      }),
      Resolution: said(
        "What a program gets that looks a name up.",
        record({
          name: said("The whole name.", text),
          result: oneOf("found", "empty", "unknown", "foreign"),
          places: list(ref("ResolvedPlace")),
          some: said(
            "Of so many of them a client is told, by chance; null: of all.",
            orNull(integer),
          ),
          members: said(
            "Every member of which was to be decided whether it belongs to the answer.",
            list(
              record({
                name: text,
                place: { oneOf: [ref("ResolvedPlace"), { type: "null" }] },
                reason: said("Why it is in no answer, or what else there is to be said.", text),
              }),
            ),
          ),
          servers: said("Where the agent answers DNS; empty: nowhere.", list(text)),
        }),
      ),
      SelfInfo: said(
        "The agent as it sees itself.",
        record({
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
          members: record({
            alive: integer,
            leaving: integer,
            left: integer,
            failed: integer,
            suspected: integer,
          }),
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
      ),
      Deed: said("One thing that the agent saw or did. All further fields depend on its kind.", {
        ...record({
          kind: oneOf(
            "probe",
            "suspected",
            "confirmed",
            "cleared",
            "gone",
            "appeared",
            "moved",
            "strayed",
            "contested",
            "accused",
            "health",
            "told",
            "handler",
            "applied",
            "stalled",
            "started",
            "leaving",
          ),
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
        anyOf: [
          ref("MemberEvent"),
          ref("UserEvent"),
          ref("QueryEvent"),
          ref("Entry"),
          ref("Reset"),
        ],
      }),
      MemberEvent: said(
        "Event `member`: members joined, left, failed, changed or were forgotten. They are told as they are now.",
        record({
          at: time,
          event: oneOf(
            "member-join",
            "member-leave",
            "member-failed",
            "member-update",
            "member-reap",
          ),
          members: list(ref("MemberInfo")),
        }),
      ),
      UserEvent: said(
        "Event `user`.",
        record({
          at: time,
          name: text,
          ltime: integer,
          coalesce: flag,
          payload: said("Null if it is no UTF-8.", orNull(text)),
          payloadBase64: text,
        }),
      ),
      QueryEvent: said(
        "Event `query`: a member asked the cluster.",
        record({ at: time, name: text, ltime: integer }),
      ),
      Reset: said(
        "Event `reset`: the stream does not go on where it was told to; what was missed is to be asked for.",
        record({ why: oneOf("restarted", "forgotten") }),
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
        resting: orNull(record({ attempt: integer, until: time })),
        counts: record({
          runs: integer,
          failures: integer,
          timeouts: integer,
          retries: integer,
          givenUp: integer,
        }),
        times: record({ sumMillis: number, buckets: list(integer) }),
        lastRun: runOrNull,
        lastSuccessAt: orNull(time),
        seen: orNull(record({ present: integer, gone: list(text), unknown: list(text) })),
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
      Server: said(
        "What is wanted and what is served, side by side.",
        record({
          node: text,
          ip: text,
          port: integer,
          weight: number,
          desired: orNull(record({ admission: oneOf("ready", "drain", "out"), cause: text })),
          inFile: flag,
          served: orNull(
            record({
              name: text,
              state: oneOf("ready", "drain", "maint"),
              weight: number,
              up: flag,
              inUse: integer,
            }),
          ),
          since: time,
        }),
      ),
      Balancer: record({
        name: text,
        kind: text,
        file: text,
        dryRun: flag,
        condition: oneOf("warming up", "paused", "working", "waiting", "in step", "failed"),
        since: time,
        ok: flag,
        reason: orNull(text),
        version: orNull(text),
        applied: orNull(text),
        appliedAt: orNull(time),
        written: orNull(text),
        last: orNull(
          record({
            at: time,
            cause: text,
            result: oneOf("confirmed", "waiting", "failed", "nothing to do"),
            way: oneOf("none", "runtime", "reload"),
            tookMillis: number,
            error: orNull(text),
            failedAt: orNull(time),
            lastError: orNull(text),
          }),
        ),
        next: orNull(record({ what: text, waitsFor: text, at: orNull(time) })),
        waits: list(text),
        pools: list(record({ name: text, servers: list(ref("Server")), free: integer })),
        holds: list(
          record({ pool: text, kind: text, nodes: list(text), reason: text, until: orNull(time) }),
        ),
        refused: list(record({ pool: text, node: text, reason: text })),
        damped: list(record({ node: text, penalty: number, until: orNull(time) })),
        process: orNull(text),
        lingering: integer,
        counters: record({
          passes: integer,
          changes: integer,
          runtimeSteps: integer,
          urgentSteps: integer,
          reloads: integer,
          failures: integer,
          refusals: integer,
          reloadFailures: integer,
          rollbacks: integer,
          drift: integer,
        }),
      }),
      LbStatus: record({
        at: time,
        keeper: orNull(record({ pid: integer, renewedBy: time })),
        self: text,
        joined: flag,
        virtualIp: said(
          "The address that moves between balancers; null if there is none.",
          orNull(
            record({
              address: text,
              interface: orNull(text),
              state: oneOf(
                "holds",
                "yields",
                "ready",
                "held",
                "unfit",
                "taking",
                "dropping",
                "waiting",
              ),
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
        ),
        balancers: list(ref("Balancer")),
      }),
      Readiness: record({ ready: flag, joined: flag, settled: flag, leaving: flag }),
      LbOrder: said(
        "As `gossipd lb` gives them.",
        record({
          kind: oneOf("accept", "apply", "forgive", "override", "pause", "prefer", "resume"),
          "balancer?": said("Only this one; all without it.", text),
          "pool?": said("For accept.", text),
          "node?": said("For forgive, override and prefer.", text),
          "admission?": said("For override.", oneOf("ready", "drain", "out", "none")),
          "for?": said("How long an override holds, as in 10m.", text),
        }),
      ),
      UserEventRequest: record({
        name: text,
        "payload?": said("A text; instead of payloadBase64.", text),
        "payloadBase64?": text,
        "coalesce?": said(
          "Of several of this name that come soon after each other, handlers may be told the last only.",
          { ...flag, default: true },
        ),
      }),
      QueryRequest: record({
        name: text,
        "payload?": said("A text; instead of payloadBase64.", text),
        "payloadBase64?": text,
        "nodes?": said("Only these are asked.", list(text)),
        "tags?": said("Only members whose tags match these regular expressions.", {
          type: "object",
          additionalProperties: text,
        }),
        "acks?": { ...flag, default: false },
        "relayFactor?": { ...integer, minimum: 0, maximum: 255, default: 0 },
        "timeoutMillis?": said("As long as a cluster of that size needs by default.", {
          ...integer,
          minimum: 1,
          maximum: 60_000,
        }),
      }),
      QueryAnswers: record({
        acks: said("Members that have got it.", list(text)),
        responses: list(
          record({
            from: text,
            payload: said("Null if it is no UTF-8.", orNull(text)),
            payloadBase64: text,
          }),
        ),
        truncated: said("There were more than fit.", flag),
      }),
      RerunRequest: record({
        "id?": said("A run on record.", { ...integer, minimum: 1 }),
        "script?": said("The last run of this one that failed, or its last.", text),
        "waitMillis?": said("How long the answer may wait for the end of the run.", {
          ...integer,
          minimum: 0,
          maximum: 60_000,
          default: 0,
        }),
      }),
    },
  },
};
