import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { Agent, runCli } from "../support/agent/agents.ts";
import { freshIp } from "../support/harness/loopback.ts";
import { startBrowser } from "../support/page/browser.ts";
import { getPageViolations, openPage } from "../support/page/open-page.ts";
import { tempDir } from "../support/temp-dir.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

async function start(...flags: readonly string[]) {
  const ip = freshIp();
  const args = [`-http-addr=${ip}:8081`, ...flags];
  const agent = await Agent.start({ kind: "gossipd", name: "lb", ip, args });
  onTestFinished(() => agent.end());
  const page = await openPage(browser, `http://${ip}:8081/`);
  onTestFinished(() => page.context().close());
  const readCells = (script: string) =>
    page.locator(`[data-handler="${script}"] td`).allTextContents();
  return { agent, page, readCells };
}

test("the page shows each handler's last result, its backlog and the output of a failure", async () => {
  const { agent, page, readCells } = await start(
    "-event-handler=member-join=echo fine",
    "-event-handler=retry:user=printf '<b>first</b>\\n\\033[31msecond\\033[0m\\n'; exit 3",
  );
  for (const name of ["a", "b", "c"]) await agent.cli(["event", "-coalesce=false", name]);

  await expect
    .poll(() => readCells("printf"))
    .toEqual([expect.stringMatching(/^exit status 3 user:a/), "2", "<b>first</b>\nsecond"]);
  await expect
    .poll(() => readCells("echo"))
    .toEqual([expect.stringMatching(/^ok member-join/), "0"]);
  expect(await page.textContent(".handlers")).not.toContain("rerun");
  expect(getPageViolations(page)).toEqual({ errors: [], externalRequests: [] });
});

test("the page names the rerun that clears the failure of a repaired handler", async () => {
  const marker = join(tempDir(), "repaired");
  const { page } = await start(`-event-handler=member-join=test -e ${marker}`);
  const command = await page.locator(".handlers code", { hasText: "handlers rerun" }).innerText();
  writeFileSync(marker, "");
  expect(await runCli("gossipd", command.split(" ").slice(1))).toMatchObject({ code: 0 });
  await page.locator(".handlers .pill").waitFor({ state: "detached" });
  expect(await page.textContent(".handlers")).not.toContain("rerun");
});

test("the headline and the title clear when a reload corrects a mistyped handler", async () => {
  const file = join(tempDir(), "agent.json");
  const configure = (script: string) =>
    writeFileSync(file, JSON.stringify({ event_handlers: [`member-join=${script}`] }));
  configure("ture");
  const { agent, page } = await start(`-config-file=${file}`);
  await expect.poll(() => page.title()).toBe("Handler ture failed: exit status 127 · lb · gossipd");

  configure("true");
  expect(await agent.cli(["reload"])).toMatchObject({ code: 0 });
  await expect.poll(() => page.title()).toBe("lb · gossipd");
  expect(await page.locator(".headline").allTextContents()).toEqual([
    "This agent is the only live member",
  ]);
});

test("a script that hangs shows its running time, and then that it has timed out", async () => {
  const { agent, page, readCells } = await start(
    "-handler-timeout=12s",
    '-event-handler=member-join,user=test -z "$SERF_USER_EVENT" || sleep 600',
  );
  const readStatus = async () => (await readCells("test"))[0];
  await expect.poll(readStatus).toMatch(/^ok member-join/);
  await agent.cli(["event", "-coalesce=false", "hang"]);
  await expect.poll(readStatus).toMatch(/^running for \d+ s user:hang, previous run: ok$/);
  await expect.poll(readStatus).toMatch(/^timed out user:hang/);
  expect(await page.textContent("h2.headline")).toMatch(/^Handler test failed .*: timed out$/);
  expect(await page.textContent(".timeline li.bad")).toMatch(/: timed out$/);
});
