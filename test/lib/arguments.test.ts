import { expect, onTestFinished, test } from "vitest";
import { freshIp } from "../../src/kit/loopback.js";
import { OperatorError, RpcClient } from "../../src/lib/index.js";
import { Lifecycle } from "../../src/lib/life.js";
import { embed } from "./embedding.js";

/** An agent or client as a plain JavaScript caller sees it. */
// biome-ignore lint/suspicious/noExplicitAny: these tests pass arguments of the wrong type on purpose
type Untyped = any;

async function both(): Promise<{ agent: Untyped; client: Untyped }> {
  const rpcAddr = `${freshIp()}:7373`;
  const agent = await embed({ rpcAddr });
  const client = await RpcClient.connect({ address: rpcAddr });
  onTestFinished(() => client.close());
  return { agent, client };
}

test.for<[call: string, call: (to: Untyped) => unknown, fault: string]>([
  ["userEvent(5)", (to) => to.userEvent(5), '"name" must be a string'],
  [
    "userEvent(name, 5)",
    (to) => to.userEvent("x", 5),
    '"payload" must be a string or bytes in a Uint8Array',
  ],
  [
    "userEvent(name, payload, 1)",
    (to) => to.userEvent("x", "", { coalesce: 1 }),
    '"coalesce" must be a boolean',
  ],
  [
    "query without a payload",
    (to) => to.query("x", { requestAck: true }).next(),
    '"payload" must be a string or bytes in a Uint8Array',
  ],
  [
    "query of one name",
    (to) => to.query("x", "", { filterNodes: "one" }).next(),
    '"filterNodes" must be a list of strings',
  ],
  ["setTags of a number", (to) => to.setTags({ a: 1 }), '"set" must be an object of strings'],
  ["setTags of nothing", (to) => to.setTags(), '"set" must be an object of strings'],
  ["setTags(_, tag)", (to) => to.setTags({}, "a"), '"remove" must be a list of strings'],
  ["join of one", (to) => to.join("10.0.0.5"), '"addresses" must be a list of strings'],
  ["members of a number", (to) => to.members({ name: 5 }), '"name" must be a string'],
  ["forceLeave()", (to) => to.forceLeave(), '"node" must be a string'],
  ["installKey()", (to) => to.installKey(), '"key" must be a string'],
  ["coordinate()", (to) => to.coordinate(), '"node" must be a string'],
  ["on(name)", (to) => to.on("user"), '"listener" must be a function'],
])("Agent and RpcClient reject %s before sending anything", async ([, call, fault]) => {
  const { agent, client } = await both();
  for (const to of [agent, client]) {
    await expect((async () => call(to))()).rejects.toThrow(
      new OperatorError(fault, { code: "GOSSIPD_ERR_INVALID_ARGUMENT" }),
    );
  }
  // The connection is still usable.
  expect(await client.members()).toHaveLength(1);
  expect(agent.self.tags).toEqual({});
});

test("accepts a query timeout of Number.MAX_VALUE", async () => {
  const { agent, client } = await both();
  for (const to of [agent, client]) {
    const replies = to.query("x", "", { requestAck: true, timeout: Number.MAX_VALUE });
    expect(await replies.next()).toEqual({
      done: false,
      value: { type: "ack", from: agent.self.name },
    });
    await replies.return();
  }
});

test("Lifecycle resolves closed even if the stop function rejects", async () => {
  const life = new Lifecycle();
  life.onClose(() => Promise.reject(new Error("the disk is gone")));
  await expect(life.close("stopped")).rejects.toThrow("the disk is gone");
  expect(await life.closed).toBe("stopped");
});
