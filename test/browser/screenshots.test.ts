import { mkdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startBrowser } from "../support/page/browser.ts";
import { createHandlerStatus } from "../support/page/handler-status.ts";
import { openPage } from "../support/page/open-page.ts";
import {
  createDegradedAgent,
  createHealthyAgent,
  createLargeClusterAgent,
} from "../support/page/page-fixtures.ts";
import type { ScriptedAgent } from "../support/page/scripted-agent.ts";

/**
 * With `GOSSIPD_PICTURES=1`, regenerates the screenshots used in the docs. Otherwise, only
 * checks that they can be taken.
 */
const shouldSave = process.env.GOSSIPD_PICTURES === "1";
const directory = shouldSave
  ? fileURLToPath(new URL("../../docs/images/", import.meta.url))
  : join(tmpdir(), `gossipd-pictures-${process.pid}`);

interface Screenshot {
  readonly name: string;
  readonly createAgent: () => ScriptedAgent;
  readonly options: BrowserContextOptions;
  /** Selector of the element to capture. Defaults to the whole page. */
  readonly selector?: string;
  readonly prepare: (page: Page) => Promise<unknown>;
}

const screenshots: readonly Screenshot[] = [
  {
    name: "five-light",
    createAgent: () => Object.assign(createHealthyAgent(), { handlers: [createHandlerStatus()] }),
    options: { viewport: { width: 1280, height: 850 } },
    prepare: (page) => page.waitForSelector("[data-handler]"),
  },
  {
    name: "failure-dark",
    createAgent: createDegradedAgent,
    options: { viewport: { width: 1280, height: 800 }, colorScheme: "dark" },
    prepare: (page) => page.waitForSelector('[data-verdict="pending"]'),
  },
  {
    name: "thousand-light",
    createAgent: createLargeClusterAgent,
    options: { viewport: { width: 1440, height: 860 } },
    selector: ".members",
    prepare: (page) => page.waitForSelector(".board .dot"),
  },
];

let browser: Browser;
beforeAll(async () => {
  mkdirSync(directory, { recursive: true });
  browser = await startBrowser();
});
afterAll(async () => {
  await browser.close();
  if (!shouldSave) rmSync(directory, { recursive: true });
});

test.for(screenshots)("captures the $name screenshot in under 200 kB", async (screenshot) => {
  const agent = screenshot.createAgent();
  await agent.start();
  const page = await openPage(browser, agent.url, screenshot.options);
  await screenshot.prepare(page);
  const path = join(directory, `${screenshot.name}.png`);
  const target = screenshot.selector === undefined ? page : page.locator(screenshot.selector);
  await target.screenshot({ path });
  await page.context().close();
  await agent.stop();
  expect(statSync(path).size).toBeLessThan(200_000);
});
