import { spawn } from "node:child_process";
import { text } from "node:stream/consumers";
import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { statusPageHeader } from "../../src/base/cluster/pool-handlers.ts";
import { Agent } from "../support/agent/agents.ts";
import { gossipdBin } from "../support/harness/agent-process.ts";
import { freshNet } from "../support/harness/loopback.ts";
import { eventually } from "../support/harness/waiting.ts";
import { startBrowser } from "../support/page/browser.ts";
import { getPageViolations, openPage } from "../support/page/open-page.ts";

const ip = freshNet();
const url = `http://${ip(1)}:8080/`;
let browser: Browser;
let agents: Agent[] = [];

beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());
afterEach(async () => {
  await Promise.all(agents.map((agent) => agent.end()));
  agents = [];
});

function start(name: string, host: number, ...args: readonly string[]): Promise<Agent> {
  return startWith({}, name, host, ...args);
}

function startWith(
  env: Readonly<Record<string, string>>,
  name: string,
  host: number,
  ...args: readonly string[]
): Promise<Agent> {
  const join = host === 1 ? [] : [`-join=${ip(1)}`];
  const options = { kind: "gossipd", name, ip: ip(host), env } as const;
  const started = Agent.start({ ...options, args: ["-profile=local", ...join, ...args] });
  return started.then((agent) => {
    agents.push(agent);
    return agent;
  });
}

function startHttpAgent(): Promise<Agent> {
  return start("n1", 1, `-http-addr=${ip(1)}:8080`, "-tag=role=edge");
}

const waitForStatus = (page: Page, name: string, status: string) =>
  page.waitForSelector(`.board [data-member="${name}"][data-status="${status}"]`);

async function waitForTimeline(page: Page, text: RegExp): Promise<void> {
  let lines: readonly string[] = [];
  const read = async () => {
    lines = await page.locator(".timeline li").allTextContents();
    return lines.some((line) => text.test(line));
  };
  await eventually(`the timeline shows ${text}`, read, { last: () => lines });
}

test("the page shows joins, tag changes, graceful leaves and failures (with their cause) in real time", async () => {
  await startHttpAgent();
  const page = await openPage(browser, url);
  await page.locator("h2.headline", { hasText: "This agent is the only live member" }).waitFor();

  const [web, db] = await Promise.all([start("web", 2, "-tag=role=web"), start("db", 3)]);
  await waitForStatus(page, "web", "alive");
  await waitForStatus(page, "db", "alive");
  await page.locator("h2.headline", { hasText: "All 3 members are alive" }).waitFor();
  await waitForTimeline(page, /web joined/);

  // Member events are coalesced, so wait for the join to be dispatched. An earlier tag change would
  // be merged into it.
  await page.getByLabel("Verbose").check();
  await waitForTimeline(page, /Emitted member-join.*web/);

  await page.click('.board [data-member="web"]');
  const details = page.locator('[data-details="web"]');
  await details.getByText("role").waitFor();
  await web.cli(["tags", "-set", "role=api", "-set", "zone=b"]);
  await details.locator(".tag", { hasText: "role" }).filter({ hasText: "api" }).waitFor();
  await details.getByText("role: web → api, zone=b added").waitFor();
  await waitForTimeline(page, /web updated/);
  await page.keyboard.press("Escape");

  db.signal("SIGKILL");
  await waitForStatus(page, "db", "failed");
  await page.locator("h2.headline", { hasText: /^db failed/ }).waitFor();
  await waitForTimeline(page, /(n1|web) suspects db/);
  await waitForTimeline(
    page,
    /db failed.*(Connection refused|Suspicion timed out|Reported by web)/,
  );

  await web.cli(["leave"]);
  await waitForStatus(page, "web", "left");
  await waitForTimeline(page, /web left.*Announced leave/);
  expect(getPageViolations(page)).toEqual({ externalRequests: [], errors: [] });
});

test("each update in the events keeps its own change, also after a reload", async () => {
  await startHttpAgent();
  const web = await start("web", 2, "-tag=state=ready");
  const page = await openPage(browser, url);
  await page.getByLabel("Verbose").check();
  await waitForTimeline(page, /Emitted member-join.*web/);
  const readUpdates = () =>
    page.locator(".timeline li", { hasText: "web updated" }).locator("small").allTextContents();
  await web.cli(["tags", "-set", "state=draining"]);
  await expect.poll(readUpdates).toHaveLength(1);
  await web.cli(["tags", "-set", "state=ready"]);
  const changes = ["state: draining → ready", "state: ready → draining"];
  await expect.poll(readUpdates).toEqual(changes);
  await page.reload();
  await expect.poll(readUpdates).toEqual(changes);
  await page.click('.board [data-member="web"]');
  await page.locator(".details").getByText("state: draining → ready").waitFor();
});

test("the page marks its data as stale while the agent is frozen, and stops the uptime", async () => {
  const agent = await startHttpAgent();
  const page = await openPage(browser, url);
  agent.signal("SIGSTOP");
  try {
    // Without heartbeats, the first sign would be a request that times out and ends the connection.
    await page.waitForSelector('[data-connection="unresponsive"]');
    await expect.poll(() => page.title()).toBe("Not responding · n1 · gossipd");
    expect(await page.textContent(".stale-note")).toMatch(/^Last known state, from [\d:]+: /);
    const vitals = await page.textContent(".vitals");
    await page.waitForSelector('[data-connection="lost"]');
    expect(await page.textContent(".vitals")).toBe(vitals);
  } finally {
    agent.signal("SIGCONT");
  }
  await expect.poll(() => page.title()).toBe("n1 · gossipd");
  expect(await page.locator(".stale, .stale-note").count()).toBe(0);
});

test("the page identifies itself when it lists the members, so that it is not taken for a script", async () => {
  await startHttpAgent();
  const page = await openPage(browser, url);
  const request = await page.waitForRequest("**/v1/members");
  expect(request.headers()).toHaveProperty(statusPageHeader);
});

test("the page reports a lost connection and recovers when the agent restarts", async () => {
  const first = await startHttpAgent();
  const page = await openPage(browser, url);
  await start("web", 2);
  await waitForStatus(page, "web", "alive");

  await first.end();
  await page.waitForSelector('[data-connection="lost"]');
  expect(await page.textContent(".connection")).toMatch(/^Disconnected for \d+ s/);
  await expect.poll(() => page.title()).toBe("Disconnected · n1 · gossipd");
  // The last known state stays visible.
  expect(await page.locator(".board [data-member]").count()).toBe(2);

  await startHttpAgent();
  const back = await start("db", 3, `-join=${ip(2)}`);
  await back.cli(["join", ip(1)]);
  await page.waitForSelector('[data-connection="live"]');
  await waitForStatus(page, "db", "alive");
  await waitForTimeline(page, /This agent started/);
  expect(getPageViolations(page).externalRequests).toEqual([]);
});

test("the commands shown on the page work when pasted into a shell", async () => {
  const paste = (command: string | null) =>
    spawn("sh", ["-c", `gossipd() { exec "$NODE" "$BIN" "$@"; }; ${command}`], {
      env: { ...process.env, NODE: process.execPath, BIN: gossipdBin, SERF_RPC_AUTH: "right" },
      stdio: ["ignore", "pipe", "inherit"],
    });
  await startWith({ GOSSIPD_RPC_AUTH: "right" }, "n1", 1, `-http-addr=${ip(1)}:8080`);
  const page = await openPage(browser, url);
  const second = paste(await page.textContent(".join code"));
  try {
    await waitForStatus(page, "second", "alive");
    await page.click('.board [data-member="second"]');
    const why = paste(await page.textContent(".details .command code"));
    expect(await text(why.stdout)).toMatch(/^second \(\S+\): alive/);
  } finally {
    second.kill("SIGKILL");
  }
});
