import type { RpcQueryParams } from "../rpc/api.js";
import { queryInProcess } from "../rpc/query-members.js";
import { toPayloadJson } from "./event-replay-buffer.js";
import { HttpError } from "./http-error.js";
import { bodyFieldParsers, readBodyFields, readJsonBodyText, withFieldDefault } from "./inputs.js";
import { callIntrospectionMethod, loadScriptRedactor, requireLbStatus } from "./read-routes.js";
import {
  definePostRoute,
  type HttpRoute,
  notFoundResponse,
  type RouteContext,
  sendJson,
} from "./route.js";
import {
  booleanSchema,
  createOpenApiResponse,
  objectSchema,
  schemaRef,
  stringSchema,
} from "./schema.js";

interface QueryResponse {
  readonly from: string;
  readonly payload: string | null;
  readonly payloadBase64: string;
}

/** The response body of `POST /v1/query`. */
interface QueryResult {
  readonly acks: readonly string[];
  readonly responses: readonly QueryResponse[];
  readonly truncated: boolean;
}

/** Maximum query timeout or wait over HTTP. Longer queries require an RPC client. */
const maxWaitMillis = 60_000;

/** Maximum total size of the responses collected for one query. Further responses are dropped. */
const maxResponseBytes = 4 * 1_048_576;

const messageFields = {
  name: bodyFieldParsers.name("Name of the user event or query."),
  payload: bodyFieldParsers.text(
    "Payload as a UTF-8 string. Cannot be combined with `payloadBase64`.",
  ),
  payloadBase64: bodyFieldParsers.text(
    "Binary payload, encoded as base64 with padding. Cannot be combined with `payload`.",
  ),
};

const coalesceDescription =
  "Whether the event can be coalesced. If several events with the same name arrive within a " +
  "short period, handlers may receive only the latest.";

export const eventRequestFields = {
  ...messageFields,
  coalesce: withFieldDefault(true, bodyFieldParsers.boolean(coalesceDescription)),
};

export const queryRequestFields = {
  ...messageFields,
  nodes: bodyFieldParsers.stringList("Send the query only to these members."),
  tags: bodyFieldParsers.pairs(
    "Send the query only to members whose tags match these regular expressions.",
  ),
  acks: withFieldDefault(
    false,
    bodyFieldParsers.boolean(
      "Whether to request an acknowledgement from each recipient, including those that do not send a response.",
    ),
  ),
  relayFactor: withFieldDefault(
    0,
    bodyFieldParsers.count(
      { minimum: 0, maximum: 255 },
      "Number of additional members through which each response is relayed, for redundancy.",
    ),
  ),
  timeoutMillis: bodyFieldParsers.count(
    { minimum: 1, maximum: maxWaitMillis },
    "Time to wait for responses, in milliseconds. The default depends on the cluster size.",
  ),
};

const waitDescription = "Maximum time to wait for the run to finish, in milliseconds.";

export const rerunRequestFields = {
  id: bodyFieldParsers.count({ minimum: 1 }, "ID of the run to repeat."),
  script: bodyFieldParsers.text(
    "Handler to rerun. The agent repeats the handler's last failed run, or its last run if none has failed.",
  ),
  waitMillis: withFieldDefault(
    0,
    bodyFieldParsers.count({ minimum: 0, maximum: maxWaitMillis }, waitDescription),
  ),
};

/**
 * Routes that modify the cluster or the agent. They require the token, except over a Unix socket.
 */
export const writeRoutes: readonly HttpRoute[] = [
  definePostRoute("/v1/event", "sendEvent", {
    summary: "Broadcast a user event",
    requestSchema: schemaRef("UserEventRequest"),
    successResponse: createOpenApiResponse(
      "The event was queued for broadcast.",
      objectSchema({ sent: { ...booleanSchema, const: true } }),
    ),
    async handler(c) {
      const read = await readBodyFields(c, eventRequestFields);
      c.env.server.host.api.userEvent(read("name"), decodePayload(read), read("coalesce"));
      return sendJson(c, { sent: true });
    },
  }),
  definePostRoute("/v1/query", "query", {
    summary: "Send a query and collect responses until it times out",
    requestSchema: schemaRef("QueryRequest"),
    successResponse: createOpenApiResponse(
      "The acks and responses received.",
      schemaRef("QueryAnswers"),
    ),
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
    requestSchema: schemaRef("LbOrder"),
    successResponse: createOpenApiResponse(
      "A one-line summary of the result.",
      objectSchema({ done: stringSchema }),
    ),
    otherResponses: notFoundResponse,
    async handler(c) {
      const command = await readJsonBodyText(c);
      requireLbStatus(c);
      return sendJson(c, { done: c.env.server.host.runLbCommand(command) });
    },
  }),
  definePostRoute("/v1/handlers/rerun", "rerunHandler", {
    summary: "Repeat an event handler run with the current member data",
    requestSchema: schemaRef("RerunRequest"),
    successResponse: createOpenApiResponse(
      "The event that was queued for the handler. The `run` field contains the result of the new run, or null if the run did not finish within `waitMillis`.",
      schemaRef("Rerun"),
    ),
    async handler(c) {
      const read = await readBodyFields(c, rerunRequestFields);
      const [id, script, wait] = [read("id"), read("script"), read("waitMillis")];
      const selector = { ...(id !== undefined && { id }), ...(script !== undefined && { script }) };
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

function decodePayload(read: (key: "payload" | "payloadBase64") => string | undefined): Uint8Array {
  const [plain, base64] = [read("payload"), read("payloadBase64")];
  if (base64 === undefined) return Buffer.from(plain ?? "");
  if (plain !== undefined) {
    throw new HttpError(400, "payload and payloadBase64 are mutually exclusive");
  }
  const bytes = Buffer.from(base64, "base64");
  if (bytes.toString("base64") === base64) return bytes;
  throw new HttpError(400, "payloadBase64 must be valid padded base64");
}

/** Runs a query and collects replies until it ends or the client disconnects. */
async function runQuery(c: RouteContext): Promise<QueryResult> {
  const read = await readBodyFields(c, queryRequestFields);
  const params: RpcQueryParams = {
    timeout: read("timeoutMillis"),
    name: read("name"),
    payload: decodePayload(read),
    filterNodes: read("nodes") ?? [],
    filterTags: new Map(Object.entries(read("tags") ?? {})),
    requestAck: read("acks"),
    relayFactor: read("relayFactor"),
  };
  extendIdleTimeout(c, params.timeout ?? maxWaitMillis);
  const acks: string[] = [];
  const responses: QueryResponse[] = [];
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
