import { expect, test, vi } from "vitest";
import { IntrospectionRouter } from "../../../../src/agent/queries/introspection.ts";
import { OperatorError } from "../../../../src/base/errors.ts";

test.for([
  ["members", { name: 1 }, '"name" must be a string'],
  ["members", { status: null }, '"status" must be a string'],
  ["members", { tags: "role" }, '"tags" must be an object with string values'],
  ["members", { tags: ["role"] }, '"tags" must be an object with string values'],
  ["members", { tags: { role: 2 } }, '"tags" must be an object with string values'],
  ["resolve", {}, '"name" must be a string'],
  ["handlers-log", { limit: -1 }, '"limit" must be a non-negative number'],
  ["handlers-rerun", { wait: -1 }, '"wait" must be a non-negative number of milliseconds'],
] as const)("rejects %s with %j without calling the handler", async ([topic, params, message]) => {
  const router = new IntrospectionRouter();
  const handler = vi.fn();
  router.on(topic, handler);
  await expect(router.dispatch(topic, params)).rejects.toThrow(new OperatorError(message));
  expect(handler).not.toHaveBeenCalled();
});
