import type { RpcQueryParams } from "../rpc/api.js";
import { queryInProcess } from "../rpc/ask-members.js";
import { shownPayload } from "./event-log.js";
import { byDefault, field, readFields, readJsonText } from "./inputs.js";
import { askTopic, requireBalancer, withProgram } from "./reading.js";
import { Refusal } from "./refusal.js";
import { json, missing, post, type Route, type RouteContext } from "./route.js";
import { flag, record, ref, response, text } from "./schema.js";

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
const longestQuery = 60_000;

/** Maximum total size of the responses collected for one query. Further responses are dropped. */
const maxAnswerBytes = 4 * 1_048_576;

const messageFields = {
  name: field.name(),
  payload: field.text("A text; instead of payloadBase64."),
  payloadBase64: field.text(),
};

const coalescing =
  "Of several of this name that come soon after each other, handlers may be told the last only.";

export const eventFields = { ...messageFields, coalesce: byDefault(true, field.flag(coalescing)) };

export const queryFields = {
  ...messageFields,
  nodes: field.texts("Only these are asked."),
  tags: field.pairs("Only members whose tags match these regular expressions."),
  acks: byDefault(false, field.flag()),
  relayFactor: byDefault(0, field.count({ minimum: 0, maximum: 255 })),
  timeoutMillis: field.count(
    { minimum: 1, maximum: longestQuery },
    "As long as a cluster of that size needs by default.",
  ),
};

const waiting = "How long the answer may wait for the end of the run.";

export const rerunFields = {
  id: field.count({ minimum: 1 }, "A run on record."),
  script: field.text("The last run of this one that failed, or its last."),
  waitMillis: byDefault(0, field.count({ minimum: 0, maximum: longestQuery }, waiting)),
};

/** Routes that modify the cluster or the agent. All of them require the token. */
export const changingRoutes: readonly Route[] = [
  post("/v1/event", "sendEvent", {
    summary: "Sends a user event to all members",
    takes: ref("UserEventRequest"),
    gives: response("It is on its way.", record({ sent: { ...flag, const: true } })),
    async answer(c) {
      const read = await readFields(c, eventFields);
      c.env.site.host.api.userEvent(read("name"), payloadOf(read), read("coalesce"));
      return json(c, { sent: true });
    },
  }),
  post("/v1/query", "query", {
    summary: "Asks the cluster, and waits until the time for answers is over",
    takes: ref("QueryRequest"),
    gives: response("What was answered.", ref("QueryAnswers")),
    async answer(c) {
      const { site } = c.env;
      const isBusy = site.queries >= site.limits.queries;
      if (isBusy) throw new Refusal(503, "too many queries are under way");
      site.queries += 1;
      try {
        return json(c, await runQuery(c));
      } finally {
        site.queries -= 1;
      }
    },
  }),
  post("/v1/lb", "orderLb", {
    summary: "Gives the load balancers of this agent an order",
    takes: ref("LbOrder"),
    gives: response("What was done, in one line.", record({ done: text })),
    alsoGives: missing,
    async answer(c) {
      const order = await readJsonText(c);
      requireBalancer(c);
      return json(c, { done: c.env.site.host.lbOrder(order) });
    },
  }),
  post("/v1/handlers/rerun", "rerunHandler", {
    summary:
      "Runs an event handler again for what it was run for, with the members as they are now",
    takes: ref("RerunRequest"),
    gives: response("What it was told.", ref("Rerun")),
    async answer(c) {
      const read = await readFields(c, rerunFields);
      const [id, script, wait] = [read("id"), read("script"), read("waitMillis")];
      const which = { ...(id !== undefined && { id }), ...(script !== undefined && { script }) };
      stayOpen(c, wait);
      const { run, ...rerun } = await askTopic(c, "handlers-rerun", { ...which, wait });
      return json(c, { ...withProgram(rerun), run: run && withProgram(run) });
    },
  }),
];

function payloadOf(read: (key: "payload" | "payloadBase64") => string | undefined): Uint8Array {
  const [plain, base64] = [read("payload"), read("payloadBase64")];
  if (base64 === undefined) return Buffer.from(plain ?? "");
  if (plain !== undefined) {
    throw new Refusal(400, "only one of payload and payloadBase64 may be given");
  }
  const bytes = Buffer.from(base64, "base64");
  if (bytes.toString("base64") === base64) return bytes;
  throw new Refusal(400, "payloadBase64 has to be base64 with its padding");
}

/** Runs a query and collects replies until it ends or the client disconnects. */
async function runQuery(c: RouteContext): Promise<QueryResult> {
  const read = await readFields(c, queryFields);
  const question: RpcQueryParams = {
    timeout: read("timeoutMillis"),
    name: read("name"),
    payload: payloadOf(read),
    filterNodes: read("nodes") ?? [],
    filterTags: new Map(Object.entries(read("tags") ?? {})),
    requestAck: read("acks"),
    relayFactor: read("relayFactor"),
  };
  stayOpen(c, question.timeout ?? longestQuery);
  const acks: string[] = [];
  const responses: QueryResponse[] = [];
  let room = maxAnswerBytes;
  const { done, stop } = queryInProcess(c.env.site.host.api, question, (answer) => {
    room -= answer.from.length + (answer.kind === "response" ? answer.payload.length : 0);
    if (room < 0) return;
    if (answer.kind === "ack") acks.push(answer.from);
    else responses.push({ from: answer.from, ...shownPayload(answer.payload) });
  });
  c.env.outgoing.once("close", stop);
  await done;
  return { acks, responses, truncated: room < 0 };
}

/**
 * Extends the socket's idle timeout by `wait`, so that it does not fire while the client waits for
 * the response.
 */
function stayOpen(c: RouteContext, wait: number): void {
  const { socket } = c.env.incoming;
  const { timeout = 0 } = socket;
  if (timeout > 0 && timeout < 2 * longestQuery) socket.setTimeout(timeout + wait);
}
