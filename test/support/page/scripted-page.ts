import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { onTestFinished } from "vitest";
import { openPage } from "./open-page.ts";
import type { ScriptedAgent } from "./scripted-agent.ts";

/** Starts a mock agent and opens its page. Both are closed when the test finishes. */
export async function openScriptedPage(
  browser: Browser,
  agent: ScriptedAgent,
  options?: BrowserContextOptions,
): Promise<Page> {
  await agent.start();
  onTestFinished(() => agent.stop());
  const page = await openPage(browser, agent.url, options);
  onTestFinished(() => page.context().close());
  return page;
}
