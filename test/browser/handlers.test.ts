import { expect, onTestFinished, test } from "vitest";
import { Agent, runCli } from "../support/agent/agents.js";
import { freshIp } from "../support/harness/loopback.js";
import { startBrowser } from "../support/page/browser.js";
import { getPageViolations, openPage } from "../support/page/open-page.js";

test("the page shows each handler's last result, its backlog and the output of a failure", async () => {
  const ip = freshIp();
  const args = [
    `-http-addr=${ip}:8081`,
    "-event-handler=member-join=echo fine",
    "-event-handler=retry:user=printf '<b>first</b>\\nsecond\\n'; exit 3",
  ];
  const agent = await Agent.start({ kind: "gossipd", name: "lb", ip, args });
  onTestFinished(() => agent.end());
  const browser = await startBrowser();
  onTestFinished(() => browser.close());
  const page = await openPage(browser, `http://${ip}:8081/`);
  for (const name of ["a", "b", "c"])
    await runCli("gossipd", ["event", `-rpc-addr=${ip}:7373`, "-coalesce=false", name]);

  const readCells = (script: string) =>
    page.locator(`[data-handler="${script}"] td`).allTextContents();
  await expect
    .poll(() => readCells("printf"))
    .toEqual([expect.stringMatching(/^exit status 3 user:a/), "2", "<b>first</b>\nsecond"]);
  await expect
    .poll(() => readCells("echo"))
    .toEqual([expect.stringMatching(/^ok member-join/), "0"]);
  expect(getPageViolations(page)).toEqual({ errors: [], externalRequests: [] });
});
