import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { runCli } from "../support/agent/agents.ts";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { startBrowser } from "../support/page/browser.ts";

const directory = createTempDir("report");
let browser: Browser;
let page: Page;

beforeAll(async () => {
  const path = join(directory, "report.html");
  const flags = [
    "-nodes=6,10,16",
    "-repeat=3",
    "-steady=2s",
    "-leave=1",
    "-kill=1",
    `-html=${path}`,
  ];
  expect(await runCli("gossipd", ["simulate", ...flags])).toMatchObject({ code: 0 });
  browser = await startBrowser();
  page = await browser.newPage();
  await page.goto(pathToFileURL(path).href);
});
afterAll(async () => {
  await browser.close();
  removeTempDir(directory);
});

test("the plots say which runs they draw", async () => {
  const readNote = (title: string) =>
    page
      .locator("section", { has: page.getByText(title, { exact: true }) })
      .locator(".note")
      .textContent();
  for (const title of ["Join convergence", "Failure dissemination", "User event dissemination"])
    expect(await readNote(title)).toContain("Each line is the median of 3 runs.");
  expect(await readNote("Detection times")).toContain("over all runs");
  expect(await readNote("Traffic over time")).toContain("in the first run");
});

test("the tiles say that they are medians", async () => {
  const labels = await page.locator(".headlines dt").allTextContents();
  expect(labels).toContain("killed process detected by all (median)");
  expect(labels.filter((label) => !label.endsWith("(median)"))).toEqual([
    "members",
    "false positives (total)",
  ]);
});

test("every plot can be zoomed by dragging, and reset with a double click", async () => {
  const plots = await page.locator(".plots section").all();
  expect(plots).toHaveLength(7);
  for (const plot of plots) {
    const title = await plot.locator("h2").textContent();
    const area = plot.locator(".u-over");
    await area.scrollIntoViewIfNeeded();
    const { height, width, x, y } = await area.boundingBox();
    const moveTo = (fraction: number) =>
      page.mouse.move(x + width * fraction, y + height / 2, { steps: 4 });
    /** Returns the x value that the tooltip shows near the left edge. */
    const readLeftEdge = async () => {
      await moveTo(0.02);
      return plot.locator(".tip div").first().textContent();
    };
    const whole = await readLeftEdge();
    await moveTo(0.45);
    await page.mouse.down();
    await moveTo(0.95);
    await page.mouse.up();
    await expect.poll(readLeftEdge, { message: title }).not.toBe(whole);
    await area.dblclick();
    await expect.poll(readLeftEdge, { message: title }).toBe(whole);
  }
});
