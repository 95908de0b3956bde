import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createMemberInfo } from "../support/members.ts";
import { startBrowser } from "../support/page/browser.ts";
import { ScriptedAgent } from "../support/page/scripted-agent.ts";
import { openScriptedPage } from "../support/page/scripted-page.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

function createAgent(): ScriptedAgent {
  return new ScriptedAgent([
    createMemberInfo("lb", { tags: { role: "lb" } }),
    createMemberInfo("old-web-1", { tags: { role: "web", team: "site" } }),
    createMemberInfo("web-1", { tags: { role: "web", team: "site ops" } }),
    createMemberInfo("web-2", { tags: { role: "web-canary", team: "site ops" } }),
  ]);
}

const listShown = (page: Page) =>
  page.locator("[data-member]").evaluateAll((cells) => cells.map(({ dataset }) => dataset.member));

const waitForDetails = (page: Page, name: string) =>
  page.waitForSelector(`.details[data-details="${name}"]`);

test("a search for a tag, or a click on one, finds the members with exactly that tag", async () => {
  const page = await openScriptedPage(browser, createAgent());
  await page.fill("input[type=search]", "role=web");
  await expect.poll(() => listShown(page)).toEqual(["old-web-1", "web-1"]);
  await page.click('[data-member="web-1"]');
  await page.locator(".details .tag", { hasText: "team" }).click();
  await expect.poll(() => listShown(page)).toEqual(["web-1", "web-2"]);
  expect(await page.inputValue("input[type=search]")).toBe('team="site ops"');
});

test("a name with an equals sign is found, as is a tag of the same form", async () => {
  const agent = createAgent();
  agent.setSilently(createMemberInfo("CN=db,team=site"));
  const page = await openScriptedPage(browser, agent);
  for (const [text, expected] of [
    ["cn=", ["CN=db,team=site"]],
    ["CN=db,team=site", ["CN=db,team=site"]],
    ["team=site", ["CN=db,team=site", "old-web-1"]],
  ] as const) {
    await page.fill("input[type=search]", text);
    await expect.poll(async () => (await listShown(page)).sort()).toEqual(expected);
  }
});

test("Tab reaches each tag in a member's details, and Enter searches for it", async () => {
  const page = await openScriptedPage(browser, createAgent());
  await page.click('[data-member="web-1"]');
  await page.locator(".details").getByRole("button", { name: "Close" }).focus();
  for (const tag of ["roleweb", "teamsite ops"]) {
    await page.keyboard.press("Tab");
    expect(await page.textContent(":focus")).toBe(tag);
  }
  await page.keyboard.press("Enter");
  await expect.poll(() => listShown(page)).toEqual(["web-1", "web-2"]);
  expect(await page.locator(".details").count()).toBe(1);
});

test("a status filter stays visible when its last member recovers", async () => {
  const agent = createAgent();
  const web = agent.member("web-1");
  agent.setSilently({ ...web, status: "failed" });
  const page = await openScriptedPage(browser, agent);
  await page.getByRole("button", { name: "1 failed" }).click();
  agent.set("member-join", web);
  const filter = page.getByRole("button", { name: "0 failed", pressed: true });
  await filter.click();
  await expect.poll(() => listShown(page)).toHaveLength(4);
  expect(await page.locator("[data-count]").count()).toBe(0);
});

test.for(["Groups", "List"])(
  "in the view %s, Enter and the arrow keys lead from the search to its results",
  async (view) => {
    const page = await openScriptedPage(browser, createAgent());
    await page.getByRole("button", { name: view }).click();
    const search = async (text: string, key: string) => {
      await page.keyboard.press("/");
      await page.keyboard.type(text);
      await page.keyboard.press(key);
    };
    await search("web-1", "Enter");
    await waitForDetails(page, "web-1");
    await search("web", "ArrowUp");
    await waitForDetails(page, "web-2");
    await search("web", "ArrowDown");
    await waitForDetails(page, "old-web-1");
    await page.keyboard.press("End");
    await waitForDetails(page, "web-2");
  },
);

test.for(["Groups", "List"])(
  "in the %s view, Esc in a member's details returns the focus to that member",
  async (view) => {
    const page = await openScriptedPage(browser, createAgent());
    await page.getByRole("button", { name: view }).click();
    await page.click('[data-member="web-1"]');
    await page.locator(".details .tag").first().focus();
    await page.keyboard.press("Escape");
    await page.locator(".details").waitFor({ state: "detached" });
    expect(await page.evaluate("document.activeElement.dataset.member")).toBe("web-1");
    await page.keyboard.press("Enter");
    await waitForDetails(page, "web-1");
  },
);
