import { pino } from "pino";
import { expect, test } from "vitest";
import type { AgentOptions } from "../../../src/lib/index.ts";
import { startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";

test("writes to the caller's pino logger, with its bindings and at its level", async () => {
  const records: object[] = [];
  const root = pino({ level: "warn" }, { write: (line) => records.push(JSON.parse(line)) });
  const logger = root.child({ app: "shop" });
  const agent = await startEmbeddedAgent({ logger });
  expect(records).toEqual([]);
  logger.level = "info";
  await agent.stop();
  expect(records).toContainEqual(
    expect.objectContaining({
      level: 30,
      app: "shop",
      component: "agent",
      msg: "shutdown complete",
    }),
  );
});

test.for([
  [{ logger: {} }, 'option "logger" must be a logger with the methods trace, debug, info, warn'],
  [{ logger: null }, 'option "logger" must be a logger'],
  [{ node: "a" }, 'unknown option "node", did you mean name?'],
  [{ nodeName: "a" }, 'unknown option "nodeName", did you mean name?'],
] as const)("rejects the options %j", async ([options, message]) => {
  await expect(startEmbeddedAgent(options as unknown as AgentOptions)).rejects.toThrow(message);
});
