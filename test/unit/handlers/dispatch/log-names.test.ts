import { expect, test } from "vitest";
import { logHandlerProblems } from "../../../../src/agent/preflight/handler-checks.ts";
import { parseAnyHandlerSpec } from "../../../../src/handlers/dispatch/handler-spec.ts";
import { change, createRecordingLog, userEvent } from "../../../support/handlers/handler-events.ts";
import { createTestHub } from "../../../support/handlers/handler-scripts.ts";
import { createPool, poolServer, VirtualHub } from "../../../support/handlers/virtual-hub.ts";

/** Checks that each message has been logged, and that no line has an argument. */
function expectMessages(lines: readonly string[], ...messages: string[]): void {
  for (const message of messages) expect(lines).toContainEqual(expect.stringContaining(message));
  expect(lines.filter((line) => line.includes("secret"))).toEqual([]);
}

test("a failure tells two handlers of one program apart, without their arguments", async () => {
  const { hub, lines, waitForRuns } = createTestHub(["user=false secret1", "user=false secret2"]);
  hub.dispatch(userEvent("deploy"));
  await waitForRuns(2);
  expect(lines("ERR")).toEqual([
    "Error invoking script 'false (user)': exit status 1",
    "Error invoking script 'false (user) #2': exit status 1",
  ]);
});

test("a slow run and its timeout are logged without arguments", async () => {
  const { advance, hub, log, waitForRuns } = createTestHub(["user=sleep 600 # secret"]);
  hub.dispatch(userEvent("deploy"));
  await advance(0);
  await advance(60_000);
  await waitForRuns(1);
  expectMessages(log.lines, "Script 'sleep' slow", 'terminating it {"script":"sleep"');
});

test("retries, a slow handler and a full queue are logged without arguments", async () => {
  const site = new VirtualHub(["retry:*=notify secret1", "member-join=add secret2"]);
  site.script = () => ({ takes: 3_000, result: "failed", background: 600_000 });
  await site.send(change("join", "x"), userEvent("first"), userEvent("second"));
  await site.advance(900_000);
  await site.send(change("leave", "x"));
  await site.advance(3_500);
  await site.send(...Array.from({ length: 4_200 }, () => userEvent("flood")));
  site.setHandlers([]);
  expectMessages(
    site.log.lines,
    '"slow":"notify","next":"add"',
    'handler failed; retrying {"script":"notify"',
    'dropping event {"script":"notify"',
    'dropped events {"scripts":["notify"]',
    'no longer retrying its failed run {"script":"notify"',
    'the output of that process {"script":"notify"}',
  );
});

test("a pool's outage is logged without arguments", async () => {
  const [a, b] = [poolServer("a"), poolServer("b")];
  const site = await createPool(["update secret"], [a, b]);
  site.fail(/./);
  await site.deliver([a], 300_000);
  await site.deliver([a, b], 60_000);
  expectMessages(
    site.log.lines,
    'drain that server {"script":"update"',
    'has failed to apply {"script":"update"',
  );
});

test("a handler that may not work is logged without arguments", async () => {
  const log = createRecordingLog();
  await logHandlerProblems(parseAnyHandlerSpec("user=/missing/notify secret"), {}, log);
  expectMessages(log.lines, 'event handler may not work {"script":"/missing/notify"');
});
