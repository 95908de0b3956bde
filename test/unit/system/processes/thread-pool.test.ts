import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { parseThreadPoolSize } from "../../../../src/system/processes/thread-pool.ts";

const countNewThreads = `
  const count = () => fs.readdirSync("/proc/self/task").length;
  const before = count();
  fs.access("/", () => {});
  count() - before`;

test.runIf(process.platform === "linux").for([undefined, "", "0", "many", "2", " 3x", "1e1"])(
  "agrees with libuv on UV_THREADPOOL_SIZE=%j",
  (value) => {
    const env = { UV_THREADPOOL_SIZE: value };
    const threads = Number(execFileSync(process.execPath, ["-p", countNewThreads], { env }));
    expect(parseThreadPoolSize(value)).toBe(threads);
  },
);

test.for(["-1", "5000"])("limits UV_THREADPOOL_SIZE=%s to libuv's maximum", (value) => {
  expect(parseThreadPoolSize(value)).toBe(1_024);
});
