import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { defaultWaitTimeout } from "../harness/waiting.ts";

/** Unexpected browser activity recorded for a page. */
interface PageViolations {
  /** URLs of requests to other origins. */
  readonly externalRequests: string[];
  /** Uncaught exceptions and console errors, including Content Security Policy violations. */
  readonly errors: string[];
}

const violationsByPage = new WeakMap<Page, PageViolations>();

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
  const violations: PageViolations = { externalRequests: [], errors: [] };
  violationsByPage.set(page, violations);
  page.on("request", (request) => {
    if (!request.url().startsWith(url)) violations.externalRequests.push(request.url());
  });
  page.on("pageerror", (error) => violations.errors.push(String(error)));
  page.on("console", (message) => {
    if (message.type() === "error") violations.errors.push(message.text());
  });
  await page.goto(url);
  await page.waitForSelector('[data-connection="live"]');
  return page;
}

export function getPageViolations(page: Page): PageViolations {
  const violations = violationsByPage.get(page);
  if (violations === undefined) throw new Error("the page was not opened with openPage");
  return violations;
}
