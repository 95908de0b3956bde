import { mkdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startBrowser } from "../support/browser.js";
import { openPage } from "../support/opened-page.js";
import { quietAgent, thousandAgent, troubledAgent } from "../support/page-scenes.js";
import type { ScriptedAgent } from "../support/scripted-agent.js";

/**
 * With `GOSSIPD_PICTURES=1`, regenerates the screenshots in docs/operating.md. Otherwise, only
 * checks that they can be taken.
 */
const kept = process.env.GOSSIPD_PICTURES === "1";
const folder = kept
  ? fileURLToPath(new URL("../../src/page/screenshots/", import.meta.url))
  : join(tmpdir(), `gossipd-pictures-${process.pid}`);

interface Picture {
  readonly name: string;
  readonly scene: () => ScriptedAgent;
  readonly options: BrowserContextOptions;
  /** Selector of the element to capture. Defaults to the whole page. */
  readonly part?: string;
  readonly prepare: (page: Page) => Promise<unknown>;
}

const pictures: readonly Picture[] = [
  {
    name: "five-light",
    scene: quietAgent,
    options: { viewport: { width: 1280, height: 800 } },
    prepare: (page) => page.waitForSelector('.board [data-member="web-1"]'),
  },
  {
    name: "failure-dark",
    scene: troubledAgent,
    options: { viewport: { width: 1280, height: 800 }, colorScheme: "dark" },
    prepare: (page) => page.waitForSelector('[data-match="differs"]'),
  },
  {
    name: "thousand-light",
    scene: thousandAgent,
    options: { viewport: { width: 1440, height: 860 } },
    part: ".members",
    prepare: (page) => page.waitForSelector(".board .dot"),
  },
];

let browser: Browser;
beforeAll(async () => {
  mkdirSync(folder, { recursive: true });
  browser = await startBrowser();
});
afterAll(async () => {
  await browser.close();
  if (!kept) rmSync(folder, { recursive: true });
});

test.for(pictures)("captures the $name screenshot in under 200 kB", async (picture) => {
  const agent = picture.scene();
  await agent.start();
  const page = await openPage(browser, agent.url, picture.options);
  await picture.prepare(page);
  const path = join(folder, `${picture.name}.png`);
  const drawn = picture.part === undefined ? page : page.locator(picture.part);
  await drawn.screenshot({ path });
  await page.context().close();
  await agent.stop();
  expect(statSync(path).size).toBeLessThan(200_000);
});
