import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest as test } from "../../support/agent/agent-fixture.ts";
import { eventually } from "../../support/harness/waiting.ts";

test("a state handler learns of a failure by timeout only after member-failed is emitted", async ({
  directory,
  start,
}) => {
  const list = join(directory, "list");
  const readList = () => (existsSync(list) ? readFileSync(list, "utf8") : "");
  const agent = await start([
    "-profile=local",
    "-log-level=debug",
    `-event-handler=state=cut -f 1 | tee '${list}' | grep -qx b || echo without-b`,
  ]);
  const peer = await start(["-profile=local", `-join=${agent.ip}`], { name: "b" });
  await eventually("the handler lists both members", () => readList() === "a\nb\n");
  peer.signal("SIGSTOP");
  try {
    const sinceFailure = () => agent.output.split("EventMemberFailed: b")[1] ?? "";
    await eventually("the handler has run without b", () =>
      /output: without-b/.test(sinceFailure()),
    );
    expect(sinceFailure()).toMatch(/Received event: member-failed.*output: without-b/s);
  } finally {
    peer.signal("SIGKILL");
  }
});
