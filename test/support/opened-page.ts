import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { defaultWaitTimeout } from "../../src/kit/waiting.js";

/** Unexpected browser activity recorded for a page. */
interface Conduct {
  /** URLs of requests to other origins. */
  readonly foreign: string[];
  /** Uncaught exceptions and console errors, including Content Security Policy violations. */
  readonly errors: string[];
}

const conducts = new WeakMap<Page, Conduct>();

/**
 * Opens an agent's web page in a new browser context and waits until its event stream is connected.
 */
export async function openPage(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<Page> {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options });
  context.setDefaultTimeout(defaultWaitTimeout);
  const page = await context.newPage();
  const conduct: Conduct = { foreign: [], errors: [] };
  conducts.set(page, conduct);
  page.on("request", (request) => {
    if (!request.url().startsWith(url)) conduct.foreign.push(request.url());
  });
  page.on("pageerror", (error) => conduct.errors.push(String(error)));
  page.on("console", (message) => {
    if (message.type() === "error") conduct.errors.push(message.text());
  });
  await page.goto(url);
  await page.waitForSelector('[data-connection="live"]');
  return page;
}

export function followed(page: Page): Conduct {
  const conduct = conducts.get(page);
  if (conduct === undefined) throw new Error("this page was opened by another helper");
  return conduct;
}
