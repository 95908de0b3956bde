import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { getProgramName } from "../base/shell-words.js";
import type { LbStatus } from "../lb/report/status.js";
import type { HandlerState } from "../observe/handler-run.js";
import type { TopicName, Topics } from "../observe/topics.js";
import { type Resumption, timed } from "./event-log.js";
import { streamHeaders } from "./event-streams.js";
import { parameter, readParameters } from "./inputs.js";
import { Refusal } from "./refusal.js";
import { get, json, missing, type Route, type RouteContext, textual } from "./route.js";
import { flag, list, record, ref, response, text } from "./schema.js";

const within = parameter.count("Milliseconds before now.");

/** Read-only routes, which require no token. */
export const readingRoutes: readonly Route[] = [
  get("/v1/members", "members", {
    summary: "The members, sorted by name",
    parameters: {
      name: parameter.text("Regular expression that the whole name has to match."),
      status: parameter.text("Regular expression for the status."),
      tag: parameter.pairs("KEY=EXPRESSION; may be given more than once."),
    },
    gives: response("All that pass the filters.", list(ref("MemberInfo"))),
    async answer(c, { tag: tags = {}, ...filter }) {
      const { members } = await askTopic(c, "members", { ...filter, tags });
      return json(c, members);
    },
  }),
  get("/v1/self", "self", {
    summary: "This agent",
    parameters: {},
    gives: response("How it does.", ref("SelfInfo")),
    answer: async (c) => json(c, await askTopic(c, "self", {})),
  }),
  get("/v1/resolve", "resolve", {
    summary: "What DNS answers of a name, and why",
    parameters: {
      name: parameter.text("Such as web, _web._tcp or db1.node; the domain may be missing."),
    },
    gives: response("Whether or not the agent answers DNS.", ref("Resolution")),
    answer: async (c, { name = "" }) => json(c, await askTopic(c, "resolve", { name })),
  }),
  get("/v1/events", "events", {
    summary: "What happens, as it happens (server-sent events)",
    parameters: {
      since: parameter.text(
        "Begin after the event with this id, or with what happened at this time (ISO 8601) or later; a `reset` comes first if not all of that is kept.",
      ),
    },
    headers: {
      "Last-Event-ID": "The id of the last event that was got; browsers send it by themselves.",
    },
    gives: response(
      "Events `member`, `user`, `query`, `suspicion`, `handler`, `balancer`, `deed` (all other entries of the chronicle) and `reset`, with an object of JSON as data; comments while nothing happens. A reader that comes back with Last-Event-ID gets what it missed, as far as that is kept.",
      ref("Event"),
      "text/event-stream",
    ),
    answer(c, { since }) {
      const begin = resumptionOf(c, since);
      if (c.req.method === "HEAD") return c.body(null, 200, streamHeaders);
      c.env.site.streams.open(c.env.outgoing, begin);
      return RESPONSE_ALREADY_SENT;
    },
  }),
  get("/v1/chronicle", "chronicle", {
    summary: "What this agent saw and did, oldest first",
    parameters: {
      node: parameter.text("Only what is about this member, or may be."),
      within,
      after: parameter.count("Only entries after this one, by `seq`."),
    },
    gives: response("As far as it is kept.", record({ entries: list(ref("Entry")) })),
    async answer(c, { after = 0, ...filter }) {
      const { entries } = await askTopic(c, "chronicle", filter);
      return json(c, { entries: entries.filter(({ seq }) => seq > after).map(timed) });
    },
  }),
  get("/v1/lb", "lb", {
    summary: "What the load balancers should serve, and what they serve",
    gives: response("As in `status.json`.", ref("LbStatus")),
    alsoGives: missing,
    answer(c) {
      // Rejects any query parameter, although the OpenAPI document lists no 400 for this route.
      readParameters(c, {});
      return json(c, requireBalancer(c));
    },
  }),
  get("/v1/handlers", "handlers", {
    summary: "How the event handlers fare",
    parameters: {},
    gives: response("In the order of the configuration.", ref("Handlers")),
    async answer(c) {
      const { handlers, journal } = await askTopic(c, "handlers", {});
      return json(c, { handlers: handlers.map(withPrograms), journal });
    },
  }),
  get("/v1/handlers/log", "handlersLog", {
    summary: "Runs of event handlers on record, oldest first",
    parameters: {
      script: parameter.text("Only of this one."),
      node: parameter.text("Only those that were told of this member, or may have been."),
      within,
      limit: parameter.count("The last so many of those."),
    },
    gives: response("Those that are meant.", record({ runs: list(ref("HandlerRun")) })),
    async answer(c, filter) {
      const { runs } = await askTopic(c, "handlers-log", filter);
      return json(c, { runs: runs.map(withProgram) });
    },
  }),
  get("/healthz", "healthz", {
    summary: "Whether the agent runs",
    gives: response("It does.", record({ ok: { ...flag, const: true } })),
    answer: (c) => json(c, { ok: true }),
  }),
  get("/readyz", "readyz", {
    summary:
      "Whether the agent is a member that has joined, sees a settled cluster, and is not leaving",
    gives: response("It is.", ref("Readiness")),
    alsoGives: { 503: response("It is not, or not yet.", ref("Readiness")) },
    answer(c) {
      const { joined, leaving, settled } = c.env.site.host.readiness();
      const ready = joined && settled && !leaving;
      return json(c, { ready, joined, settled, leaving }, ready ? 200 : 503);
    },
  }),
  get("/metrics", "metrics", {
    summary: "Numbers for Prometheus",
    gives: response("Its text format.", text, "text/plain"),
    async answer(c) {
      const metrics = await c.env.site.host.metrics();
      return textual(c, metrics.text, metrics.contentType, 200);
    },
  }),
];

/** A typed wrapper around the agent's untyped `ask` API. */
export function askTopic<Name extends TopicName>(
  c: RouteContext,
  topic: Name,
  what: Topics[Name]["ask"],
) {
  return c.env.site.host.api.ask(topic, what) as Promise<Topics[Name]["answer"]>;
}

/** Returns the balancer status. Throws {@link HttpError} if no balancer is configured. */
export function requireBalancer(c: RouteContext): LbStatus {
  const status = c.env.site.host.lbStatus();
  if (status !== undefined) return status;
  const hint = "Configure one with -lb or load_balancer.";
  throw new Refusal(404, "this agent keeps no load balancer", hint);
}

/**
 * Strips the arguments from `script`, because they may contain secrets and read routes are
 * unauthenticated.
 */
export function withProgram<Run extends { readonly script: string }>(run: Run): Run {
  return { ...run, script: getProgramName(run.script) };
}

function withPrograms(handler: HandlerState): HandlerState {
  const { lastRun, running } = handler;
  return {
    ...withProgram(handler),
    running: running && withProgram(running),
    lastRun: lastRun && withProgram(lastRun),
  };
}

/**
 * Determines where an event stream starts. Reconnecting browsers send Last-Event-ID; other clients
 * can pass an ID or a time in `since`.
 */
function resumptionOf(c: RouteContext, since: string | undefined): Resumption {
  const { events } = c.env.site;
  const last = c.env.incoming.headers["last-event-id"];
  if (typeof last === "string" && last !== "") {
    // An ID that we cannot parse came from a different server.
    return events.after(last) ?? { seq: events.next, reset: { why: "restarted" } };
  }
  if (since === undefined) return { seq: events.next, reset: undefined };
  return events.after(since) ?? events.since(timeOf(since));
}

function timeOf(text: string): string {
  const time = /^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(text) : Number.NaN;
  if (!Number.isNaN(time)) return new Date(time).toISOString();
  const hint = "As in since=2026-01-31T12:00:00Z.";
  throw new Refusal(400, "since has to be the id of an event, or a time", hint);
}
