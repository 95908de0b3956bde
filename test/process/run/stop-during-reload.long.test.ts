import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { runTest as test } from "../../support/agent/run-fixture.ts";
import { eventually } from "../../support/harness/waiting.ts";

test("a pool's running script delays the proxy's stop signal, but not until it ends", async ({
  directory,
  peer,
  script,
}) => {
  const server = await peer(["-tag=role=web"]);
  const marker = join(directory, "reloading");
  const reload = `touch ${marker}; while [ -e ${marker} ]; do sleep 0.1; done`;
  const proxy = script("trap 'echo stopping; exit' TERM; while :; do sleep 0.05; done", {
    flags: [
      `-join=${server.ip}`,
      "-handler-pool=role=web",
      `-event-handler=member-join=${reload}`,
      "-handler-timeout=1h",
    ],
  });
  await eventually("the script runs", () => existsSync(marker));

  const signalledAt = performance.now();
  proxy.signal("SIGTERM");
  await proxy.waitForOutput("stopping\n");

  expect(performance.now() - signalledAt).toBeGreaterThan(1_900);
});

test("a pool's running script is ended before a stop signal other than SIGTERM", async ({
  directory,
  peer,
  script,
}) => {
  const server = await peer(["-tag=role=web"]);
  const marker = join(directory, "reloading");
  const reload = `trap 'rm ${marker}; exit' TERM; touch ${marker}; while [ -e ${marker} ]; do sleep 0.1; done`;
  const report = `test -e ${marker} && echo script runs || echo script has ended`;
  const proxy = script(`trap '${report}; exit' USR1; while :; do sleep 0.05; done`, {
    flags: [
      `-join=${server.ip}`,
      "-handler-pool=role=web",
      `-event-handler=member-join=${reload}`,
      "-handler-timeout=1h",
      "-stop-signal=USR1",
    ],
  });
  await eventually("the script runs", () => existsSync(marker));

  proxy.signal("SIGTERM");

  await eventually("the proxy has got its signal", () => proxy.stdout !== "");
  expect(proxy.stdout).toBe("script has ended\n");
});
