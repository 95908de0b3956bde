import { expect, test } from "vitest";
import {
  type Agent,
  KeyError,
  OperatorError,
  type QueryReply,
  RpcClient,
} from "../../../src/lib/index.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

async function collectReplies(replies: AsyncIterable<QueryReply>): Promise<string[]> {
  const lines: string[] = [];
  for await (const reply of replies) {
    const text = reply.type === "ack" ? "" : ` ${new TextDecoder().decode(reply.payload)}`;
    lines.push(`${reply.type} ${reply.from}${text}`);
  }
  return lines.sort();
}

/**
 * Starts a two-member cluster in which the second member responds to `load`, and connects a client
 * to the first.
 */
async function startCluster(
  options: object = {},
): Promise<{ local: Agent; remote: Agent; client: RpcClient }> {
  const local = await startEmbeddedAgent({ name: "one", rpcAddr: `${freshIp()}:0`, ...options });
  const remote = await startEmbeddedAgent({
    name: "two",
    join: [getGossipAddress(local)],
    ...options,
  });
  remote.on("query:load", (query) => query.respond(`${new TextDecoder().decode(query.payload)}!`));
  await eventually("the first agent sees the second", () => local.members().length === 2);
  const client = await RpcClient.connect({ address: local.rpcAddress });
  return { local, remote, client };
}

test("query() yields the same acks and responses through Agent and RpcClient", async () => {
  const { local, client } = await startCluster();
  const options = { requestAck: true, timeout: 2_000 };
  const [viaAgent, viaClient] = await Promise.all([
    collectReplies(local.query("load", "how much", options)),
    collectReplies(client.query("load", "how much", options)),
  ]);
  expect(viaAgent).toEqual(["ack one", "ack two", "response two how much!"]);
  expect(viaClient).toEqual(viaAgent);
  const filtered = await collectReplies(
    local.query("load", "", { filterNodes: ["one"], timeout: 200 }),
  );
  expect(filtered).toEqual([]);
  client.close();
});

test("breaking out of a for await loop over replies cancels the query and keeps the client usable", async () => {
  const { local, client } = await startCluster();
  for (const replies of [local.query("load"), client.query("load")]) {
    for await (const reply of replies) {
      expect(reply.from).toBe("two");
      break;
    }
  }
  expect(await client.stats()).toMatchObject({ agent: { name: "one" } });
  client.close();
});

test("rejects a running query when the agent stops", async () => {
  const agent = await startEmbeddedAgent();
  const waiting = collectReplies(agent.query("load", "", { timeout: 60_000 }));
  waiting.catch(() => {});
  await eventually("the query is sent", () => agent.stats().serf?.query_time !== "1");
  await agent.stop();
  const stoppedError = new OperatorError("agent is no longer running: stopped", {
    code: "GOSSIPD_ERR_AGENT_STOPPED",
  });
  await expect(waiting).rejects.toThrow(stoppedError);
  await expect(collectReplies(agent.query("load"))).rejects.toThrow(stoppedError);
});

test("rejects a query with a reserved name, oversized payload or invalid options", async () => {
  const agent = await startEmbeddedAgent();
  await expect(collectReplies(agent.query("_serf_conflict"))).rejects.toThrow(OperatorError);
  await expect(collectReplies(agent.query("x", "y".repeat(2_000)))).rejects.toThrow(OperatorError);
  await expect(collectReplies(agent.query("x", "", { relayFactor: 256 }))).rejects.toThrow(
    new OperatorError('"relayFactor" must be between 0 and 255, got 256', {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    }),
  );
  await expect(collectReplies(agent.query("x", "", { timeout: -1 }))).rejects.toThrow(
    new OperatorError('"timeout" must be a non-negative number of milliseconds, got -1', {
      code: "GOSSIPD_ERR_INVALID_ARGUMENT",
    }),
  );
});

test("respond() sends only the first response to a query and rejects on later calls", async () => {
  const agent = await startEmbeddedAgent();
  const errors: unknown[] = [];
  agent.on("query:once", async (query) => {
    await query.respond("first");
    void query.respond("unseen");
    await query.respond("second").catch((error: unknown) => errors.push(error));
  });
  const lines = await collectReplies(agent.query("once", "", { timeout: 2_000 }));
  expect(lines).toEqual([`response ${agent.self.name} first`]);
  expect(errors).toEqual([expect.any(OperatorError)]);
});

const keys = [Buffer.alloc(16, 1), Buffer.alloc(16, 2)].map((key) => key.toString("base64"));
const [first, second] = keys as [string, string];

test("installs, uses, removes and lists keys on all members", async () => {
  const { local, client } = await startCluster({ encryptKey: first });
  await local.installKey(second);
  expect((await client.listKeys()).keys).toEqual({ [first]: 2, [second]: 2 });
  await client.useKey(second);
  const report = await local.removeKey(first);
  expect(report).toMatchObject({ numNodes: 2, numResponses: 2, numErrors: 0, messages: {} });
  expect((await local.listKeys()).keys).toEqual({ [second]: 2 });
  const failure = await local.removeKey(second).catch((error: unknown) => error);
  expect(failure).toBeInstanceOf(KeyError);
  expect(failure).toMatchObject({ report: { numNodes: 2, numErrors: 2 } });
  await expect(client.removeKey(second)).rejects.toThrow(KeyError);
  client.close();
});

test("listKeys() rejects when encryption is disabled", async () => {
  const agent = await startEmbeddedAgent();
  await expect(agent.listKeys()).rejects.toThrow(OperatorError);
});

test("estimates the RTT between members from their coordinates", async () => {
  const { local, client } = await startCluster();
  expect(local.coordinate("nobody")).toBeUndefined();
  expect(local.rtt("nobody")).toBeUndefined();
  await eventually("an RTT estimate is available", () => local.rtt("two") !== undefined);
  expect(local.coordinate("two")).toMatchObject({
    vec: expect.any(Array),
    height: expect.any(Number),
  });
  expect(local.rtt("two")).toBeGreaterThan(0);
  expect(local.rtt("two", "one")).toBe(local.rtt("one", "two"));
  expect(await client.rtt("two")).toBeGreaterThan(0);
  expect(await client.rtt("nobody")).toBeUndefined();
  client.close();
});
