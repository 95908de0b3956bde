import { expect, onTestFinished, test } from "vitest";
import { Agent } from "../../../src/lib/index.js";

test("Agent.start rejects on Node.js 24, and names the version that it needs", async () => {
  const { node } = process.versions;
  onTestFinished(() => void Object.defineProperty(process.versions, "node", { value: node }));
  Object.defineProperty(process.versions, "node", { value: "24.1.0" });

  await expect(Agent.start({ bind: "127.0.0.1:0" })).rejects.toMatchObject({
    code: "GOSSIPD_ERR_FAILED",
    message: expect.stringContaining("needs Node.js 26 or later, but this is 24.1.0"),
  });
});
