import { expect, onTestFinished, test } from "vitest";
import { OperatorError, RpcClient } from "../../../src/lib/index.ts";
import { AgentLifecycle } from "../../../src/lib/lifecycle.ts";
import { startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { freshIp } from "../../support/harness/loopback.ts";

/** An agent or client as a plain JavaScript caller sees it. */
// biome-ignore lint/suspicious/noExplicitAny: these tests pass arguments of the wrong type on purpose
type Untyped = any;

async function startAgentAndClient(): Promise<{ agent: Untyped; client: Untyped }> {
  const rpcAddr = `${freshIp()}:7373`;
  const agent = await startEmbeddedAgent({ rpcAddr });
  const client = await RpcClient.connect({ address: rpcAddr });
  onTestFinished(() => client.close());
  return { agent, client };
}

test.for<[call: string, call: (target: Untyped) => unknown, message: string]>([
  ["userEvent(5)", (target) => target.userEvent(5), '"name" must be a string'],
  [
    "userEvent(name, 5)",
    (target) => target.userEvent("x", 5),
    '"payload" must be a string or a Uint8Array',
  ],
  [
    "userEvent(name, payload, 1)",
    (target) => target.userEvent("x", "", { coalesce: 1 }),
    '"coalesce" must be a boolean',
  ],
  [
    "query without a payload",
    (target) => target.query("x", { requestAck: true }).next(),
    '"payload" must be a string or a Uint8Array',
  ],
  [
    "query with a string as filterNodes",
    (target) => target.query("x", "", { filterNodes: "one" }).next(),
    '"filterNodes" must be an array of strings',
  ],
  [
    "setTags with a numeric value",
    (target) => target.setTags({ a: 1 }),
    '"set" must be an object with string values',
  ],
  [
    "setTags without arguments",
    (target) => target.setTags(),
    '"set" must be an object with string values',
  ],
  ["setTags(_, tag)", (target) => target.setTags({}, "a"), '"remove" must be an array of strings'],
  [
    "join with a string instead of an array",
    (target) => target.join("10.0.0.5"),
    '"addresses" must be an array of strings',
  ],
  [
    "members with a numeric name filter",
    (target) => target.members({ name: 5 }),
    '"name" must be a string',
  ],
  ["forceLeave()", (target) => target.forceLeave(), '"node" must be a string'],
  ["installKey()", (target) => target.installKey(), '"key" must be a string'],
  ["coordinate()", (target) => target.coordinate(), '"node" must be a string'],
  ["on(name)", (target) => target.on("user"), '"listener" must be a function'],
])("Agent and RpcClient reject %s before sending anything", async ([, call, message]) => {
  const { agent, client } = await startAgentAndClient();
  for (const target of [agent, client]) {
    await expect((async () => call(target))()).rejects.toThrow(
      new OperatorError(message, { code: "GOSSIPD_ERR_INVALID_ARGUMENT" }),
    );
  }
  // The connection is still usable.
  expect(await client.members()).toHaveLength(1);
  expect(agent.self.tags).toEqual({});
});

test("accepts a query timeout of Number.MAX_VALUE", async () => {
  const { agent, client } = await startAgentAndClient();
  for (const target of [agent, client]) {
    const replies = target.query("x", "", { requestAck: true, timeout: Number.MAX_VALUE });
    expect(await replies.next()).toEqual({
      done: false,
      value: { type: "ack", from: agent.self.name },
    });
    await replies.return();
  }
});

test("AgentLifecycle resolves its closed promise even if a close callback rejects", async () => {
  const lifecycle = new AgentLifecycle();
  lifecycle.onClose(() => Promise.reject(new Error("the disk is gone")));
  await expect(lifecycle.close("stopped")).rejects.toThrow("the disk is gone");
  expect(await lifecycle.closed).toBe("stopped");
});
