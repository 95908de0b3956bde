import { expect, onTestFinished, test } from "vitest";
import { Agent, RpcClient } from "../../../src/lib/index.ts";

test.for([
  { name: "Agent.start", call: () => Agent.start({ bind: "127.0.0.1:0" }) },
  { name: "RpcClient.connect", call: () => RpcClient.connect({ address: "127.0.0.1:1" }) },
])("$name rejects on Node.js 26.14, and names the version that it needs", async ({ call }) => {
  const { node } = process.versions;
  onTestFinished(() => void Object.defineProperty(process.versions, "node", { value: node }));
  Object.defineProperty(process.versions, "node", { value: "26.14.9" });

  await expect(call()).rejects.toMatchObject({
    code: "GOSSIPD_ERR_FAILED",
    message: expect.stringContaining("needs Node.js 26.15 or later, but this is 26.14.9"),
  });
});
