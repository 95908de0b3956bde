import { eventually } from "../../support/harness/waiting.ts";
import { RawRpcClient } from "../../support/rpc/raw-client.ts";
import { type Fact, listFacts } from "../snapshot.ts";
import { type RunningAgent, rpcToken } from "./agent.ts";
import { isRecord, listFieldPaths } from "./field-paths.ts";

const nanosPerMilli = 1_000_000;

/** RPC commands and their bodies, ordered so that each has a non-empty response. */
const requests: readonly (readonly [string, object?])[] = [
  ["members-filtered", { Tags: { role: "web" }, Status: "alive", Name: "a" }],
  ["members"],
  ["stats"],
  ["join", { Existing: [], Replay: false }],
  ["event", { Name: "deploy", Payload: Buffer.from("v2"), Coalesce: false }],
  ["get-coordinate", { Node: "a" }],
  ["list-keys"],
  ["install-key", { Key: "5K9OtfP7efFrNKe5WCQvXvnaXJ5cWP0SvXiwe0kkjM4=" }],
  ["remove-key", { Key: "5K9OtfP7efFrNKe5WCQvXvnaXJ5cWP0SvXiwe0kkjM4=" }],
  ["use-key", { Key: "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=" }],
];

/** Built-in queries and their payloads. */
const queries: readonly (readonly [string, string])[] = [
  ["gossipd-view", '{"ask":"digest"}'],
  ["gossipd-view", '{"ask":"buckets"}'],
  ["gossipd-view", '{"ask":"list","buckets":[0]}'],
  ["gossipd-why", '{"node":"a","within":60000,"page":0}'],
  ["gossipd-reach", '{"node":"a"}'],
  ["lb-drained", "a"],
  ["lb-status", ""],
  ["lb-order", '{"kind":"resume"}'],
];

/** Lists the fields of the responses to each RPC command. */
export async function observeRpc({ get, ip }: RunningAgent): Promise<Fact[]> {
  // The load balancer sets its tag some time after the start, and the responses list the tags.
  await eventually("the balancer tag is set", async () =>
    (await get("/v1/members")).includes('"balancer":'),
  );
  const client = await RawRpcClient.connect(7373, { host: ip });
  const requestNames: string[] = [];
  const send = (command: string, body?: object, name = command): void => {
    client.request(command, requestNames.push(name) - 1, body);
  };
  send("handshake", { Version: 1 });
  send("auth", { AuthKey: rpcToken });
  send("stream", { Type: "*" });
  send("monitor", { LogLevel: "DEBUG" });
  for (const [command, body] of requests) send(command, body);
  for (const [Name, text] of queries) {
    const defaults = { FilterNodes: [], FilterTags: {}, RelayFactor: 0, RequestAck: true };
    const Payload = Buffer.from(text);
    send("query", { ...defaults, Name, Payload, Timeout: 3_000 * nanosPerMilli }, `query ${Name}`);
  }
  send("tags", { Tags: { zone: "a" }, DeleteTags: [] });
  send("event", { Name: "deploy", Payload: Buffer.from("v2"), Coalesce: false });
  send("query", { Name: "load", Timeout: 3_000 * nanosPerMilli }, "query load");
  const facts: Fact[] = [];
  let [current, missing] = ["", queries.length + 2];
  while (missing > 0) {
    const [value] = await client.read(1);
    if (isRecord(value) && "Seq" in value) {
      current = requestNames[Number(value.Seq)] ?? "";
      if (value.Error === "") facts.push(["RPC commands", current]);
      continue;
    }
    facts.push(...listFacts(`RPC response to ${current}`, listFieldPaths(withParsedJson(value))));
    if (isRecord(value) && (value.Type === "done" || value.Event === "member-update")) missing -= 1;
  }
  client.destroy();
  return facts;
}

/** Adds the JSON lines in a record's `Payload` to the record, as the field `JSON`. */
function withParsedJson(value: unknown): unknown {
  if (!isRecord(value)) return value;
  const { Payload } = value;
  const text = Payload === null ? "" : Buffer.from(String(Payload).slice(4), "hex");
  const lines = String(text)
    .split("\n")
    .filter((line) => line.startsWith("{"));
  return lines.length === 0 ? value : { ...value, JSON: lines.map((line) => JSON.parse(line)) };
}
