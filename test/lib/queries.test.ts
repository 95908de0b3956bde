import { expect, test } from "vitest";
import { freshIp } from "../../src/kit/loopback.js";
import { eventually } from "../../src/kit/waiting.js";
import {
  type Agent,
  KeyError,
  OperatorError,
  type QueryReply,
  RpcClient,
} from "../../src/lib/index.js";
import { embed, gossipOf } from "./embedding.js";

async function all(replies: AsyncIterable<QueryReply>): Promise<string[]> {
  const told: string[] = [];
  for await (const reply of replies) {
    const text = reply.type === "ack" ? "" : ` ${new TextDecoder().decode(reply.payload)}`;
    told.push(`${reply.type} ${reply.from}${text}`);
  }
  return told.sort();
}

/**
 * Starts a two-member cluster in which the second member responds to `load`, and connects a client
 * to the first.
 */
async function pair(options: object = {}): Promise<{ one: Agent; two: Agent; client: RpcClient }> {
  const one = await embed({ name: "one", rpcAddr: `${freshIp()}:0`, ...options });
  const two = await embed({ name: "two", join: [gossipOf(one)], ...options });
  two.on("query:load", (query) => query.respond(`${new TextDecoder().decode(query.payload)}!`));
  await eventually("one knows two", () => one.members().length === 2);
  const client = await RpcClient.connect({ address: one.rpcAddress });
  return { one, two, client };
}

test("query() yields the same acks and responses through Agent and RpcClient", async () => {
  const { one, client } = await pair();
  const options = { requestAck: true, timeout: 2_000 };
  const [ours, clients] = await Promise.all([
    all(one.query("load", "how much", options)),
    all(client.query("load", "how much", options)),
  ]);
  expect(ours).toEqual(["ack one", "ack two", "response two how much!"]);
  expect(clients).toEqual(ours);
  const others = await all(one.query("load", "", { filterNodes: ["one"], timeout: 200 }));
  expect(others).toEqual([]);
  client.close();
});

test("breaking out of the loop cancels the query and keeps the client usable", async () => {
  const { one, client } = await pair();
  for (const replies of [one.query("load"), client.query("load")]) {
    for await (const reply of replies) {
      expect(reply.from).toBe("two");
      break;
    }
  }
  expect(await client.stats()).toMatchObject({ agent: { name: "one" } });
  client.close();
});

test("rejects a running query when the agent stops", async () => {
  const agent = await embed();
  const waiting = all(agent.query("load", "", { timeout: 60_000 }));
  waiting.catch(() => {});
  await eventually("it is asked", () => agent.stats().serf?.query_time !== "1");
  await agent.stop();
  const ended = new OperatorError("the agent has ended: stopped", {
    code: "GOSSIPD_ERR_AGENT_STOPPED",
  });
  await expect(waiting).rejects.toThrow(ended);
  await expect(all(agent.query("load"))).rejects.toThrow(ended);
});

test("rejects a query with a reserved name, oversized payload or invalid options", async () => {
  const agent = await embed();
  await expect(all(agent.query("_serf_conflict"))).rejects.toThrow(OperatorError);
  await expect(all(agent.query("x", "y".repeat(2_000)))).rejects.toThrow(OperatorError);
  await expect(all(agent.query("x", "", { relayFactor: 256 }))).rejects.toThrow(
    new OperatorError('"relayFactor" must be 0 to 255, not 256', {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    }),
  );
  await expect(all(agent.query("x", "", { timeout: -1 }))).rejects.toThrow(
    new OperatorError('"timeout" must be milliseconds, not negative, not -1', {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    }),
  );
});

test("sends only the first response and rejects later respond() calls", async () => {
  const agent = await embed();
  const refusals: unknown[] = [];
  agent.on("query:once", async (query) => {
    await query.respond("first");
    void query.respond("unseen");
    await query.respond("second").catch((error: unknown) => refusals.push(error));
  });
  const told = await all(agent.query("once", "", { timeout: 2_000 }));
  expect(told).toEqual([`response ${agent.self.name} first`]);
  expect(refusals).toEqual([expect.any(OperatorError)]);
});

const keys = [Buffer.alloc(16, 1), Buffer.alloc(16, 2)].map((key) => key.toString("base64"));
const [first, second] = keys as [string, string];

test("installs, uses, removes and lists keys on all members", async () => {
  const { one, client } = await pair({ encryptKey: first });
  await one.installKey(second);
  expect((await client.listKeys()).keys).toEqual({ [first]: 2, [second]: 2 });
  await client.useKey(second);
  const report = await one.removeKey(first);
  expect(report).toMatchObject({ numNodes: 2, numResponses: 2, numErrors: 0, messages: {} });
  expect((await one.listKeys()).keys).toEqual({ [second]: 2 });
  const refused = await one.removeKey(second).catch((error: unknown) => error);
  expect(refused).toBeInstanceOf(KeyError);
  expect(refused).toMatchObject({ report: { numNodes: 2, numErrors: 2 } });
  await expect(client.removeKey(second)).rejects.toThrow(KeyError);
  client.close();
});

test("listKeys() rejects when encryption is disabled", async () => {
  const agent = await embed();
  await expect(agent.listKeys()).rejects.toThrow(OperatorError);
});

test("estimates the RTT between members from their coordinates", async () => {
  const { one, client } = await pair();
  expect(one.coordinate("nobody")).toBeUndefined();
  expect(one.rtt("nobody")).toBeUndefined();
  await eventually("one has measured two", () => one.rtt("two") !== undefined);
  expect(one.coordinate("two")).toMatchObject({
    vec: expect.any(Array),
    height: expect.any(Number),
  });
  expect(one.rtt("two")).toBeGreaterThan(0);
  expect(one.rtt("two", "one")).toBe(one.rtt("one", "two"));
  expect(await client.rtt("two")).toBeGreaterThan(0);
  expect(await client.rtt("nobody")).toBeUndefined();
  client.close();
});
