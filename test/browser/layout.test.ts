import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { balancerStatus, serverStatus } from "../support/lb/balancer-status.ts";
import { createMemberInfo } from "../support/members.ts";
import { startBrowser } from "../support/page/browser.ts";
import {
  findClippedText,
  findLowContrastText,
  findOverlappingCells,
} from "../support/page/layout-checks.ts";
import { createDegradedAgent, createLargeClusterAgent } from "../support/page/page-fixtures.ts";
import { ScriptedAgent } from "../support/page/scripted-agent.ts";
import { openScriptedPage } from "../support/page/scripted-page.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());

async function expectLegible(page: Page): Promise<void> {
  expect(await page.evaluate("document.documentElement.scrollWidth - innerWidth")).toBe(0);
  expect(await page.evaluate(findClippedText)).toEqual([]);
  expect(await page.evaluate(findLowContrastText)).toEqual([]);
}

/** Scrolls to an element, and returns whether it is then the topmost one at its centre. */
async function canBeSeen(element: Locator): Promise<boolean> {
  await element.evaluate((target) => target.scrollIntoView({ block: "end" }));
  return await isOnTop(element);
}

function isOnTop(element: Locator): Promise<boolean> {
  return element.evaluate((target) => {
    const { height, left, top, width } = target.getBoundingClientRect();
    return target.contains(document.elementFromPoint(left + width / 2, top + height / 2));
  });
}

describe.for([
  { width: 1_440, height: 900 },
  { width: 800, height: 600 },
  { width: 360, height: 640 },
])("in a window of $width by $height pixels", (viewport) => {
  test("a member's long name, long tags and events can all be read", async () => {
    const name = `web-${"7d9f8b6c5d".repeat(6)}`;
    const tags = { commit: "0123456789".repeat(20), note: "می\u200cخواهم 👩\u200d💻" };
    const agent = new ScriptedAgent([createMemberInfo("lb"), createMemberInfo(name, { tags })]);
    agent.recordEvent({ kind: "appeared", node: name, address: "10.0.0.2:7946", incarnation: 1 });
    const page = await openScriptedPage(browser, agent, { viewport });
    await page.getByRole("button", { name: "Groups" }).click();
    await page.click(`[data-member="${name}"]`);
    const details = page.locator(".details");
    expect(await details.locator(".tag").allTextContents()).toEqual([
      `commit${tags.commit}`,
      `note${tags.note}`,
    ]);
    const clipped = await page.evaluate<string[]>(findClippedText);
    expect(clipped.filter((text) => text === name || text.includes(tags.commit))).toEqual([]);
    const sheet = await page.locator(".past").boundingBox();
    if (viewport.width <= 960) expect(sheet.y + sheet.height).toBeCloseTo(viewport.height - 8);
    expect(await canBeSeen(page.locator(".timeline li", { hasText: "joined" }))).toBe(true);
    expect(await canBeSeen(details.getByRole("button", { name: "Close" }))).toBe(true);
  });

  test("a cluster of 1,000 members shows every member, and names those in trouble", async () => {
    const page = await openScriptedPage(browser, createLargeClusterAgent(), { viewport });
    await page.getByRole("button", { name: "Groups" }).click();
    await page.waitForSelector(".board .cell.dot");
    expect(await page.locator(".board .cell").count()).toBe(1_000);
    const troubled = await page.locator(".cell:is(.failed, .suspected)").allInnerTexts();
    expect(troubled.length).toBeGreaterThan(0);
    expect(troubled).not.toContain("");
    expect(await page.evaluate(findOverlappingCells)).toEqual([]);
    await expectLegible(page);
  });

  test("the cards of -lb open if they have a problem, and page through a large pool", async () => {
    const agent = createDegradedAgent();
    const servers = Array.from({ length: 200 }, (_, index) => serverStatus(`api-${index}`));
    const large = { pools: [{ name: "api", servers, free: 8 }] };
    const broken = {
      ok: false,
      condition: "failed",
      reason: `[emerg] ${"x".repeat(200)}`,
    } as const;
    const balancers = [
      ...agent.lb.balancers,
      balancerStatus({ name: "inner", ...large }),
      balancerStatus({ name: "static", kind: "nginx", ...large, ...broken }),
    ];
    agent.lb = { ...agent.lb, balancers };
    const page = await openScriptedPage(browser, agent, { viewport });
    const listOpen = () =>
      page.locator(".balancer[open]").evaluateAll((all) => all.map((it) => it.dataset.balancer));
    await expect.poll(listOpen).toEqual(["edge", "static"]);
    const card = page.locator('[data-balancer="static"]');
    expect(await card.locator(".pill.bad").textContent()).toBe("failed");
    expect(await card.locator(".notices").textContent()).toContain(broken.reason);
    expect(await card.locator("caption").textContent()).toBe("api 200 servers, 8 free slots");
    expect(await card.locator("[data-server]").count()).toBe(8);
    await card.getByRole("button", { name: "Show 32 more" }).click();
    await expect.poll(() => card.locator("[data-server]").count()).toBe(40);
    await expectLegible(page);
    const overflows = await page
      .locator(".balancer[open] .pool")
      .evaluateAll((pools) => pools.map((pool) => pool.scrollWidth - pool.clientWidth));
    expect(overflows).toEqual([0, 0]);
  });
});

test.for([
  { width: 800, height: 600 },
  { width: 360, height: 640 },
])("at $width pixels, a tap on a tag closes the sheet and shows the results", async (viewport) => {
  const members = Array.from({ length: 60 }, (_, index) =>
    createMemberInfo(`web-${index}`, { tags: { pair: String(index % 30) } }),
  );
  const agent = new ScriptedAgent(members);
  agent.lb = createDegradedAgent().lb;
  const page = await openScriptedPage(browser, agent, { viewport, hasTouch: true });
  await page.getByRole("button", { name: "Groups" }).tap();
  await page.tap('[data-member="web-59"]');

  await page.tap(".details .tag");

  await expect.poll(() => page.locator("[data-member]").count()).toBe(2);
  for (const selector of ["[type=search]", '[data-member="web-29"]', '[data-member="web-59"]'])
    await expect.poll(() => isOnTop(page.locator(selector)), { message: selector }).toBe(true);
  await expect.poll(() => page.locator(".board:focus").count()).toBe(1);
});

test.for([320, 360, 412])("at %i pixels, the search box of Groups is usable", async (width) => {
  const agent = new ScriptedAgent([
    createMemberInfo("a", { tags: { role: "lb", availability_zone: "one" } }),
    createMemberInfo("b", { tags: { role: "web", availability_zone: "two" } }),
    createMemberInfo("c", { tags: { role: "web", availability_zone: "two" } }),
  ]);
  const page = await openScriptedPage(browser, agent, { viewport: { width, height: 640 } });
  await page.getByRole("button", { name: "Groups" }).click();
  await page.getByLabel("Group members by").waitFor();
  expect((await page.locator("[type=search]").boundingBox()).width).toBeGreaterThanOrEqual(150);
  await expectLegible(page);
});

test.for([621, 961, 1_024, 1_100])("at %i pixels, the list shows every column", async (width) => {
  const lastAckedAt = new Date(Date.now() - 59 * 60_000).toISOString();
  const web = createMemberInfo("web-1", { tags: { role: "web" }, lastAckedAt });
  const agent = new ScriptedAgent([createMemberInfo("lb"), web]);
  const page = await openScriptedPage(browser, agent, { viewport: { width, height: 768 } });
  await page.getByRole("button", { name: "List" }).click();
  await page.waitForSelector('.rows [data-member="web-1"]');
  const list = await page.locator(".list").boundingBox();
  for (const cell of await page.locator(".list .last-ack").all()) {
    const { x, width: cellWidth } = await cell.boundingBox();
    expect(x + cellWidth).toBeLessThan(list.x + list.width);
  }
  await expectLegible(page);
});
