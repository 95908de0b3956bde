import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { getProgramName } from "../base/shell-words.js";
import type { LbStatus } from "../lb/report/status.js";
import type { HandlerState } from "../observe/handler-run.js";
import type { TopicName, Topics } from "../observe/topics.js";
import { type ResumePoint, toHistoryEntryJson } from "./event-log.js";
import { streamHeaders } from "./event-streams.js";
import { HttpError } from "./http-error.js";
import { queryParam, readParameters } from "./inputs.js";
import { get, json, notFoundResponse, type Route, type RouteContext, sendText } from "./route.js";
import {
  arraySchema,
  booleanSchema,
  objectSchema,
  responseSpec,
  schemaRef,
  stringSchema,
} from "./schema.js";

const within = queryParam.count("Milliseconds before now.");

/** Read-only routes, which require no token. */
export const readRoutes: readonly Route[] = [
  get("/v1/members", "members", {
    summary: "The members, sorted by name",
    parameters: {
      name: queryParam.text("Regular expression that the whole name has to match."),
      status: queryParam.text("Regular expression for the status."),
      tag: queryParam.pairs("KEY=EXPRESSION; may be given more than once."),
    },
    successResponse: responseSpec(
      "All that pass the filters.",
      arraySchema(schemaRef("MemberInfo")),
    ),
    async handler(c, { tag: tags = {}, ...filter }) {
      const { members } = await requestTopic(c, "members", { ...filter, tags });
      return json(c, members);
    },
  }),
  get("/v1/self", "self", {
    summary: "This agent",
    parameters: {},
    successResponse: responseSpec("How it does.", schemaRef("SelfInfo")),
    handler: async (c) => json(c, await requestTopic(c, "self", {})),
  }),
  get("/v1/resolve", "resolve", {
    summary: "What DNS answers of a name, and why",
    parameters: {
      name: queryParam.text("Such as web, _web._tcp or db1.node; the domain may be missing."),
    },
    successResponse: responseSpec("Whether or not the agent answers DNS.", schemaRef("Resolution")),
    handler: async (c, { name = "" }) => json(c, await requestTopic(c, "resolve", { name })),
  }),
  get("/v1/events", "events", {
    summary: "What happens, as it happens (server-sent events)",
    parameters: {
      since: queryParam.text(
        "Begin after the event with this id, or with what happened at this time (ISO 8601) or later; a `reset` comes first if not all of that is kept.",
      ),
    },
    headers: {
      "Last-Event-ID": "The id of the last event that was got; browsers send it by themselves.",
    },
    successResponse: responseSpec(
      "Events `member`, `user`, `query`, `suspicion`, `handler`, `balancer`, `deed` (all other entries of the chronicle) and `reset`, with an object of JSON as data; comments while nothing happens. A reader that comes back with Last-Event-ID gets what it missed, as far as that is kept.",
      schemaRef("Event"),
      "text/event-stream",
    ),
    handler(c, { since }) {
      const resumePoint = getResumePoint(c, since);
      if (c.req.method === "HEAD") return c.body(null, 200, streamHeaders);
      c.env.site.streams.open(c.env.outgoing, resumePoint);
      return RESPONSE_ALREADY_SENT;
    },
  }),
  get("/v1/chronicle", "chronicle", {
    summary: "What this agent saw and did, oldest first",
    parameters: {
      node: queryParam.text("Only what is about this member, or may be."),
      within,
      after: queryParam.count("Only entries after this one, by `seq`."),
    },
    successResponse: responseSpec(
      "As far as it is kept.",
      objectSchema({ entries: arraySchema(schemaRef("Entry")) }),
    ),
    async handler(c, { after = 0, ...filter }) {
      const { entries } = await requestTopic(c, "chronicle", filter);
      return json(c, { entries: entries.filter(({ seq }) => seq > after).map(toHistoryEntryJson) });
    },
  }),
  get("/v1/lb", "lb", {
    summary: "What the load balancers should serve, and what they serve",
    successResponse: responseSpec("As in `status.json`.", schemaRef("LbStatus")),
    otherResponses: notFoundResponse,
    handler(c) {
      // Rejects any query parameter, although the OpenAPI document lists no 400 for this route.
      readParameters(c, {});
      return json(c, requireBalancer(c));
    },
  }),
  get("/v1/handlers", "handlers", {
    summary: "How the event handlers fare",
    parameters: {},
    successResponse: responseSpec("In the order of the configuration.", schemaRef("Handlers")),
    async handler(c) {
      const { handlers, journal } = await requestTopic(c, "handlers", {});
      return json(c, { handlers: handlers.map(redactHandlerState), journal });
    },
  }),
  get("/v1/handlers/log", "handlersLog", {
    summary: "Runs of event handlers on record, oldest first",
    parameters: {
      script: queryParam.text("Only of this one."),
      node: queryParam.text("Only those that were told of this member, or may have been."),
      within,
      limit: queryParam.count("The last so many of those."),
    },
    successResponse: responseSpec(
      "Those that are meant.",
      objectSchema({ runs: arraySchema(schemaRef("HandlerRun")) }),
    ),
    async handler(c, filter) {
      const { runs } = await requestTopic(c, "handlers-log", filter);
      return json(c, { runs: runs.map(redactScript) });
    },
  }),
  get("/healthz", "healthz", {
    summary: "Whether the agent runs",
    successResponse: responseSpec(
      "It does.",
      objectSchema({ ok: { ...booleanSchema, const: true } }),
    ),
    handler: (c) => json(c, { ok: true }),
  }),
  get("/readyz", "readyz", {
    summary:
      "Whether the agent is a member that has joined, sees a settled cluster, and is not leaving",
    successResponse: responseSpec("It is.", schemaRef("Readiness")),
    otherResponses: { 503: responseSpec("It is not, or not yet.", schemaRef("Readiness")) },
    handler(c) {
      const { joined, leaving, settled } = c.env.site.host.readiness();
      const ready = joined && settled && !leaving;
      return json(c, { ready, joined, settled, leaving }, ready ? 200 : 503);
    },
  }),
  get("/metrics", "metrics", {
    summary: "Numbers for Prometheus",
    successResponse: responseSpec("Its text format.", stringSchema, "text/plain"),
    async handler(c) {
      const metrics = await c.env.site.host.metrics();
      return sendText(c, metrics.text, metrics.contentType, 200);
    },
  }),
];

/** A typed wrapper around the agent's untyped `ask` API. */
export function requestTopic<Name extends TopicName>(
  c: RouteContext,
  topic: Name,
  request: Topics[Name]["ask"],
) {
  return c.env.site.host.api.ask(topic, request) as Promise<Topics[Name]["answer"]>;
}

/** Returns the balancer status. Throws {@link HttpError} if no balancer is configured. */
export function requireBalancer(c: RouteContext): LbStatus {
  const status = c.env.site.host.lbStatus();
  if (status !== undefined) return status;
  const hint = "Configure one with -lb or load_balancer.";
  throw new HttpError(404, "this agent keeps no load balancer", hint);
}

/**
 * Strips the arguments from `script`, because they may contain secrets and read routes are
 * unauthenticated.
 */
export function redactScript<Run extends { readonly script: string }>(run: Run): Run {
  return { ...run, script: getProgramName(run.script) };
}

function redactHandlerState(handler: HandlerState): HandlerState {
  const { lastRun, running } = handler;
  return {
    ...redactScript(handler),
    running: running && redactScript(running),
    lastRun: lastRun && redactScript(lastRun),
  };
}

/**
 * Determines where an event stream starts. Reconnecting browsers send Last-Event-ID; other clients
 * can pass an ID or a time in `since`.
 */
function getResumePoint(c: RouteContext, since: string | undefined): ResumePoint {
  const { events } = c.env.site;
  const lastEventId = c.env.incoming.headers["last-event-id"];
  if (typeof lastEventId === "string" && lastEventId !== "") {
    // An ID that we cannot parse came from a different server.
    return events.resumeAfter(lastEventId) ?? { seq: events.nextSeq, reset: { why: "restarted" } };
  }
  if (since === undefined) return { seq: events.nextSeq, reset: undefined };
  return events.resumeAfter(since) ?? events.resumeSince(parseSinceTime(since));
}

function parseSinceTime(text: string): string {
  const time = /^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(text) : Number.NaN;
  if (!Number.isNaN(time)) return new Date(time).toISOString();
  const hint = "As in since=2026-01-31T12:00:00Z.";
  throw new HttpError(400, "since has to be the id of an event, or a time", hint);
}
