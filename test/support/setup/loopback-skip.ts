import { AsyncLocalStorage } from "node:async_hooks";
import { aroundEach, type TestContext } from "vitest";
import { hasFullLoopbackRange, setLoopbackRangeHook } from "../harness/loopback.ts";

// Where only 127.0.0.1 exists, a test is skipped at the moment that it asks for another address.
if (!(await hasFullLoopbackRange())) {
  // Tests can run concurrently, so a variable could not tell which one is asking.
  const runningTest = new AsyncLocalStorage<TestContext>();
  aroundEach((runTest, { task }) => runningTest.run(task.context, runTest));
  setLoopbackRangeHook(() => runningTest.getStore()?.skip());
}
