import * as json from "../base/json/json-schema.ts";
import { handlerRerunSchema } from "../observe/handler-run.ts";
import { payloadFields } from "../observe/server-sent-events.ts";
import type { RpcQueryParams } from "../rpc/api.ts";
import { queryInProcess } from "../rpc/query-members.ts";
import { lbCommandSchema } from "./component-schemas.ts";
import { toPayloadJson } from "./event-replay-buffer.ts";
import { HttpError } from "./http-error.ts";
import { readBodyFields, readJsonBodyText } from "./inputs.ts";
import { callIntrospectionMethod, loadScriptRedactor, requireLbStatus } from "./read-routes.ts";
import {
  definePostRoute,
  type HttpRoute,
  notFoundResponse,
  type RouteContext,
  sendJson,
} from "./route.ts";

/** Maximum query timeout or wait over HTTP. Longer queries require an RPC client. */
const maxWaitMillis = 60_000;

/** Maximum total size of the responses collected for one query. Further responses are dropped. */
const maxResponseBytes = 4 * 1_048_576;

const messageFields = {
  name: json.nonEmptyString.describe("Name of the user event or query."),
  payload: json.string.optional.describe(
    "Payload as a UTF-8 string. Cannot be combined with `payloadBase64`.",
  ),
  payloadBase64: json.string.optional.describe(
    "Binary payload, encoded as base64 with padding. Cannot be combined with `payload`.",
  ),
};

const eventRequestFields = {
  ...messageFields,
  coalesce: json.boolean
    .withDefault(true)
    .describe(
      "Whether the event can be coalesced. If several events with the same name arrive within a short period, handlers may receive only the latest.",
    ),
};

const queryRequestFields = {
  ...messageFields,
  nodes: json.strings.optional.describe("Send the query only to these members."),
  tags: json.stringRecord.optional.describe(
    "Send the query only to members whose tags match these regular expressions.",
  ),
  acks: json.boolean
    .withDefault(false)
    .describe(
      "Whether to request an acknowledgement from each recipient, including those that do not send a response.",
    ),
  relayFactor: json
    .integerInRange(0, 255)
    .withDefault(0)
    .describe(
      "Number of additional members through which each response is relayed, for redundancy.",
    ),
  timeoutMillis: json
    .integerInRange(1, maxWaitMillis)
    .optional.describe(
      "Time to wait for responses, in milliseconds. The default depends on the cluster size.",
    ),
};

const queryResponse = json.object({ from: json.string, ...payloadFields });

const queryResultSchema = json.component("QueryAnswers", "The results of a query.", {
  acks: json.strings.describe("Members that acknowledged the query."),
  responses: json.array(queryResponse),
  truncated: json.boolean.describe("True if responses were dropped because of the size limit."),
});

const rerunRequestFields = {
  id: json.integerInRange(1).optional.describe("ID of the run to repeat."),
  script: json.string.optional.describe(
    "Handler to rerun. The agent repeats the handler's last failed run, or its last run if none has failed.",
  ),
  waitMillis: json
    .integerInRange(0, maxWaitMillis)
    .withDefault(0)
    .describe("Maximum time to wait for the run to finish, in milliseconds."),
};

/**
 * Routes that modify the cluster or the agent. They require the token, except over a Unix socket.
 */
export const writeRoutes: readonly HttpRoute[] = [
  definePostRoute("/v1/event", "sendEvent", {
    summary: "Broadcast a user event",
    requestSchema: json.named("UserEventRequest", json.object(eventRequestFields)),
    successResponse: {
      description: "The event was queued for broadcast.",
      schema: json.object({ sent: json.onlyTrue.annotate({ const: true }) }),
    },
    async handler(c) {
      const body = await readBodyFields(c, eventRequestFields);
      c.env.server.host.api.userEvent(body.name, decodePayload(body), body.coalesce);
      return sendJson(c, { sent: true });
    },
  }),
  definePostRoute("/v1/query", "query", {
    summary: "Send a query and collect responses until it times out",
    requestSchema: json.named("QueryRequest", json.object(queryRequestFields)),
    successResponse: { description: "The acks and responses received.", schema: queryResultSchema },
    async handler(c) {
      const { server } = c.env;
      const isBusy = server.queries >= server.limits.queries;
      if (isBusy) throw new HttpError(503, "too many queries in progress");
      server.queries += 1;
      try {
        return sendJson(c, await runQuery(c));
      } finally {
        server.queries -= 1;
      }
    },
  }),
  definePostRoute("/v1/lb", "orderLb", {
    summary: "Send a command to the agent's load balancers",
    requestSchema: lbCommandSchema,
    successResponse: {
      description: "A one-line summary of the result.",
      schema: json.object({ done: json.string }),
    },
    otherResponses: notFoundResponse,
    async handler(c) {
      const command = await readJsonBodyText(c);
      requireLbStatus(c);
      return sendJson(c, { done: await c.env.server.host.runLbCommand(command) });
    },
  }),
  definePostRoute("/v1/handlers/rerun", "rerunHandler", {
    summary: "Repeat an event handler run with the current member data",
    requestSchema: json.named("RerunRequest", json.object(rerunRequestFields)),
    successResponse: {
      description:
        "The event that was queued for the handler. The `run` field contains the result of the new run, or null if the run did not finish within `waitMillis`.",
      schema: handlerRerunSchema,
    },
    async handler(c) {
      const { waitMillis: wait, ...selector } = await readBodyFields(c, rerunRequestFields);
      extendIdleTimeout(c, wait);
      const { run, ...rerun } = await callIntrospectionMethod(c, "handlers-rerun", {
        ...selector,
        wait,
      });
      const redact = await loadScriptRedactor(c);
      return sendJson(c, { ...redact(rerun), run: run && redact(run) });
    },
  }),
];

function decodePayload(body: json.InferFields<typeof messageFields>): Uint8Array {
  const { payload: plain, payloadBase64: base64 } = body;
  if (base64 === undefined) return Buffer.from(plain ?? "");
  if (plain !== undefined) {
    throw new HttpError(400, "payload and payloadBase64 are mutually exclusive");
  }
  const bytes = Buffer.from(base64, "base64");
  if (bytes.toString("base64") === base64) return bytes;
  throw new HttpError(400, "payloadBase64 must be valid padded base64");
}

/** Runs a query and collects replies until it ends or the client disconnects. */
async function runQuery(c: RouteContext): Promise<json.Infer<typeof queryResultSchema>> {
  const body = await readBodyFields(c, queryRequestFields);
  const params: RpcQueryParams = {
    timeout: body.timeoutMillis,
    name: body.name,
    payload: decodePayload(body),
    filterNodes: body.nodes ?? [],
    filterTags: new Map(Object.entries(body.tags ?? {})),
    requestAck: body.acks,
    relayFactor: body.relayFactor,
  };
  extendIdleTimeout(c, params.timeout ?? maxWaitMillis);
  const acks: string[] = [];
  const responses: json.Infer<typeof queryResponse>[] = [];
  let remainingBytes = maxResponseBytes;
  const { done, stop } = queryInProcess(c.env.server.host.api, params, (reply) => {
    remainingBytes -= reply.from.length + (reply.kind === "response" ? reply.payload.length : 0);
    if (remainingBytes < 0) return;
    if (reply.kind === "ack") acks.push(reply.from);
    else responses.push({ from: reply.from, ...toPayloadJson(reply.payload) });
  });
  c.env.outgoing.once("close", stop);
  await done;
  return { acks, responses, truncated: remainingBytes < 0 };
}

/**
 * Extends the socket's idle timeout by `wait`, so that it does not fire while the client waits for
 * the response.
 */
function extendIdleTimeout(c: RouteContext, wait: number): void {
  const { socket } = c.env.incoming;
  const { timeout = 0 } = socket;
  if (timeout > 0 && timeout < 2 * maxWaitMillis) socket.setTimeout(timeout + wait);
}
