import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { getProgramName } from "../base/shell-words.js";
import type { LbStatus } from "../lb/report/status.js";
import type { HandlerState } from "../observe/handler-run.js";
import type { IntrospectionTopicName, IntrospectionTopics } from "../observe/topics.js";
import { type ResumePoint, toHistoryEntryJson } from "./event-log.js";
import { streamHeaders } from "./event-streams.js";
import { HttpError } from "./http-error.js";
import { queryParam } from "./inputs.js";
import { get, json, notFoundResponse, type Route, type RouteContext, sendText } from "./route.js";
import {
  arraySchema,
  booleanSchema,
  objectSchema,
  responseSpec,
  schemaRef,
  stringSchema,
} from "./schema.js";

const within = queryParam.count("How far back to search, in milliseconds.");

/** Read-only routes, which require no token. */
export const readRoutes: readonly Route[] = [
  get("/v1/members", "members", {
    summary: "List members, sorted by name",
    parameters: {
      name: queryParam.text("Regular expression that must match the whole name."),
      status: queryParam.text("Regular expression that must match the status."),
      tag: queryParam.pairs("Tag filter of the form KEY=REGEX. Can be repeated."),
    },
    successResponse: responseSpec(
      "The members that match the filters.",
      arraySchema(schemaRef("MemberInfo")),
    ),
    async handler(c, { tag: tags = {}, ...filter }) {
      const { members } = await requestTopic(c, "members", { ...filter, tags });
      return json(c, members);
    },
  }),
  get("/v1/self", "self", {
    summary: "Get the local agent's state",
    parameters: {},
    successResponse: responseSpec("The agent's configuration and health.", schemaRef("SelfInfo")),
    handler: async (c) => json(c, await requestTopic(c, "self", {})),
  }),
  get("/v1/resolve", "resolve", {
    summary: "Explain how a DNS name resolves",
    parameters: {
      name: queryParam.text(
        "Name to resolve, such as web, _web._tcp or db1.node. The domain is optional.",
      ),
    },
    successResponse: responseSpec(
      "The lookup result. Available even if the DNS server is disabled.",
      schemaRef("Resolution"),
    ),
    handler: async (c, { name = "" }) => json(c, await requestTopic(c, "resolve", { name })),
  }),
  get("/v1/events", "events", {
    summary: "Stream events (server-sent events)",
    parameters: {
      since: queryParam.text(
        "Resume after this event ID, or from this ISO 8601 time. A `reset` event is sent first " +
          "if some events are no longer available.",
      ),
    },
    headers: {
      "Last-Event-ID": "ID of the last event received. Browsers send this header automatically.",
    },
    successResponse: responseSpec(
      "A stream of `member`, `user`, `query`, `suspicion`, `handler`, `balancer`, " +
        "`deed` (any other event history entry) and `reset` events, each with a JSON object " +
        "as data. Comments are sent as keep-alives. A client that reconnects with Last-Event-ID " +
        "receives the events that it missed, if they are still buffered.",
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
    summary: "List the agent's event history, oldest first",
    parameters: {
      node: queryParam.text("Return only entries that may concern this member."),
      within,
      after: queryParam.count("Return only entries with a higher `seq`."),
    },
    successResponse: responseSpec(
      "The matching entries that are still retained.",
      objectSchema({ entries: arraySchema(schemaRef("Entry")) }),
    ),
    async handler(c, { after = 0, ...filter }) {
      const { entries } = await requestTopic(c, "chronicle", filter);
      return json(c, { entries: entries.filter(({ seq }) => seq > after).map(toHistoryEntryJson) });
    },
  }),
  get("/v1/lb", "lb", {
    summary: "Get the desired and live state of the load balancers",
    successResponse: responseSpec("The same content as `status.json`.", schemaRef("LbStatus")),
    parameters: {},
    otherResponses: notFoundResponse,
    handler(c) {
      return json(c, requireBalancer(c));
    },
  }),
  get("/v1/handlers", "handlers", {
    summary: "List event handlers and their status",
    parameters: {},
    successResponse: responseSpec("The handlers, in configuration order.", schemaRef("Handlers")),
    async handler(c) {
      const { handlers, journal } = await requestTopic(c, "handlers", {});
      return json(c, { handlers: handlers.map(redactHandlerState), journal });
    },
  }),
  get("/v1/handlers/log", "handlersLog", {
    summary: "List recorded handler runs, oldest first",
    parameters: {
      script: queryParam.text("Return only runs of this handler."),
      node: queryParam.text("Return only runs that may have included this member."),
      within,
      limit: queryParam.count("Maximum number of runs to return, counting from the most recent."),
    },
    successResponse: responseSpec(
      "The matching runs.",
      objectSchema({ runs: arraySchema(schemaRef("HandlerRun")) }),
    ),
    async handler(c, filter) {
      const { runs } = await requestTopic(c, "handlers-log", filter);
      return json(c, { runs: runs.map(redactScript) });
    },
  }),
  get("/healthz", "healthz", {
    summary: "Check that the agent is running",
    successResponse: responseSpec(
      "The agent is running.",
      objectSchema({ ok: { ...booleanSchema, const: true } }),
    ),
    handler: (c) => json(c, { ok: true }),
  }),
  get("/readyz", "readyz", {
    summary: "Check that the agent has joined, membership is stable and the agent is not leaving",
    successResponse: responseSpec("The agent is ready.", schemaRef("Readiness")),
    otherResponses: { 503: responseSpec("The agent is not ready.", schemaRef("Readiness")) },
    handler(c) {
      const { joined, leaving, settled } = c.env.site.host.readiness();
      const ready = joined && settled && !leaving;
      return json(c, { ready, joined, settled, leaving }, ready ? 200 : 503);
    },
  }),
  get("/metrics", "metrics", {
    summary: "Get Prometheus metrics",
    successResponse: responseSpec(
      "Metrics in the Prometheus text format.",
      stringSchema,
      "text/plain",
    ),
    async handler(c) {
      const metrics = await c.env.site.host.metrics();
      return sendText(c, metrics.text, metrics.contentType, 200);
    },
  }),
];

/**
 * Sends an introspection request to the agent and returns the response with the type of that topic.
 */
export function requestTopic<Name extends IntrospectionTopicName>(
  c: RouteContext,
  topic: Name,
  request: IntrospectionTopics[Name]["ask"],
) {
  return c.env.site.host.api.ask(topic, request) as Promise<IntrospectionTopics[Name]["answer"]>;
}

/** Returns the balancer status. Throws {@link HttpError} if no balancer is configured. */
export function requireBalancer(c: RouteContext): LbStatus {
  const status = c.env.site.host.lbStatus();
  if (status !== undefined) return status;
  const hint = "Configure one with -lb or load_balancer.";
  throw new HttpError(404, "this agent has no load balancer", hint);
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
  const hint = "Example: since=2026-01-31T12:00:00Z.";
  throw new HttpError(400, "since must be an event ID or an ISO 8601 time", hint);
}
