import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { defaultWaitTimeout, eventually } from "../support/harness/waiting.ts";
import { createMemberInfo } from "../support/members.ts";
import { startBrowser } from "../support/page/browser.ts";
import {
  findClippedText,
  findLowContrastText,
  findOverlappingCells,
} from "../support/page/layout-checks.ts";
import { getPageViolations, openPage } from "../support/page/open-page.ts";
import {
  createDegradedAgent,
  createDrainingAgent,
  createHealthyAgent,
  createOutageAgent,
  fiveMembers,
  manyMembers,
} from "../support/page/page-fixtures.ts";
import { ScriptedAgent } from "../support/page/scripted-agent.ts";

let browser: Browser;
let agent: ScriptedAgent | undefined;

beforeAll(async () => {
  browser = await startBrowser();
});
afterAll(() => browser.close());
afterEach(async () => {
  await Promise.all(browser.contexts().map((context) => context.close()));
  await agent?.stop();
});

/** Starts a mock agent and opens its page. The agent is stopped after the test. */
async function open(
  scripted: ScriptedAgent,
  options?: Parameters<typeof openPage>[2],
): Promise<Page> {
  agent = scripted;
  await scripted.start();
  return openPage(browser, scripted.url, options);
}

const memberSelector = (name: string) => `.board [data-member="${name}"]`;

test("shows a headline for each problem at the top of the page and removes it once the problem is resolved", async () => {
  const page = await open(createDegradedAgent());
  await page.waitForSelector(`${memberSelector("web-3")}[data-status="suspected"]`);
  const headlines = () => page.locator(".headline").allTextContents();
  await expect
    .poll(headlines, { timeout: defaultWaitTimeout })
    .toEqual([
      "Pool web has 2 servers in rotation",
      expect.stringMatching(/^web-2 failed \d+ (s|min) ago: connection refused$/),
      "Balancer edge: web-3 is pending (member is suspect and 10.0.0.4:8080 is not responding)",
      "web-3 is suspected by edge-1 and db-1",
      expect.stringMatching(/^Handler .*notify.sh failed/),
    ]);
  const title = "web-2 failed: connection refused · edge-1 · gossipd";
  await eventually("the title shows the failure", async () => (await page.title()) === title);

  agent?.setSilently(createMemberInfo("web-3"));
  agent?.recordEvent({
    kind: "cleared",
    node: "web-3",
    why: "refuted",
    incarnation: 2,
    after: 4_000,
  });
  await page.waitForSelector(`${memberSelector("web-3")}[data-status="alive"]`);
  expect((await headlines()).join()).not.toContain("is suspected");
  expect(getPageViolations(page)).toEqual({ externalRequests: [], errors: [] });
});

test("lists the servers that need attention first, above the fold", async () => {
  const page = await open(createDegradedAgent(), { viewport: { width: 1280, height: 800 } });
  const balancer = page.locator('[data-balancer="edge"]');
  const servers = balancer.locator("[data-server]");
  const first = servers.first();
  expect(await first.getAttribute("data-server")).toBe("web-3");
  expect(await first.innerText()).toMatch(/pending member is suspect/);
  expect(await servers.count()).toBe(3);
  const { height = 0, y = 800 } = (await servers.last().boundingBox()) ?? {};
  expect(y + height).toBeLessThan(800);
});

test.for(["light", "dark"] as const)(
  "shows draining, out and maintenance as normal states in the %s theme",
  async (colorScheme) => {
    const page = await open(createDrainingAgent(), { colorScheme });
    const statuses = { "web-1": "draining", "web-2": "out", "web-3": "maintenance" };
    for (const [name, status] of Object.entries(statuses)) {
      const tile = page.locator(`${memberSelector(name)}[data-status="${status}"]`);
      expect(await tile.innerText()).toContain(status);
      const liveState = page.locator(`[data-server="${name}"]:not(.attention) .state`);
      expect(await liveState.textContent()).toContain(status);
    }
    expect(await page.locator("main :is(.warn, .bad)").count()).toBe(0);
    expect(await page.title()).not.toContain("Balancer");
    expect(await page.evaluate(findClippedText)).toEqual([]);
    expect(await page.evaluate(findLowContrastText)).toEqual([]);
  },
);

test("shows roles, addresses and the balancer's servers in a small cluster", async () => {
  const page = await open(createHealthyAgent());
  expect(await page.innerText(memberSelector("db-1"))).toMatch(
    /^db-1\s+db · 12 ms\s+10\.0\.0\.5:7946$/,
  );
  await page.locator('[data-server="web-3"]').waitFor({ state: "visible" });
});

test.for([
  { count: 200, width: 1_440 },
  { count: 200, width: 1_024 },
  { count: 200, width: 360 },
  { count: 1_000, width: 1_440 },
])(
  "keeps failed and suspected members legible in a cluster of $count at a width of $width pixels",
  async ({ count, width }) => {
    const page = await open(createOutageAgent(count), { viewport: { width, height: 900 } });
    await page.getByRole("button", { name: "Groups" }).click();
    await page.waitForSelector(memberSelector("web-1"));
    expect(await page.evaluate(findOverlappingCells)).toEqual([]);
    expect(await page.evaluate(findClippedText)).toEqual([]);
    expect(await page.locator('.lane[aria-label="db"] .title small').allTextContents()).toEqual([
      `${count / 8} members`,
      `${count / 200} failed`,
      `${count / 40} suspected`,
    ]);
    const readShape = (status: string) =>
      page.locator(`.board [data-status="${status}"] .icon polygon`).first().getAttribute("points");
    expect(await readShape("failed")).not.toBe(await readShape("suspected"));
  },
);

test("shows a copyable join command when the agent has no peers", async () => {
  const page = await open(new ScriptedAgent([createMemberInfo("edge-1")]));
  await page.getByText("This agent is the only live member").first().waitFor();
  await page.getByRole("button", { name: "Copy" }).click();
  await page.getByRole("button", { name: "Copied" }).waitFor();
  await page.locator("input[type=search]").focus();
  await page.keyboard.press("Control+V");
  expect(await page.inputValue("input[type=search]")).toBe("gossipd agent -join=10.0.0.1:7946");
});

test("renders and searches 1,000 members and virtualises the list", async () => {
  const page = await open(new ScriptedAgent(manyMembers(1_000)));
  await page.waitForSelector(memberSelector("web-1"));
  expect(await page.locator(".board [data-member]").count()).toBe(1_000);

  await page.keyboard.press("/");
  await page.keyboard.type("role=db dc=west");
  await page.getByText("42 of 1,000 members").waitFor();
  expect(await page.locator(".board [data-member]").count()).toBe(42);
  await page.keyboard.press("Escape");

  await page.getByRole("button", { name: "List" }).click();
  await page.locator(".rows").focus();
  await page.keyboard.press("End");
  await page.waitForSelector('.rows [data-member="web-994"]');
  // Only the visible rows are in the DOM.
  expect(await page.locator(".rows [data-member]").count()).toBeLessThan(60);
});

test("with 1,000 members, a change or a scroll step redraws only the members that it affects", async ({
  annotate,
}) => {
  const few = await measureRendering(50);
  const many = await measureRendering(1_000);
  const text = (cost: RenderingCosts) => `change ${cost.change} ms, step ${cost.step} ms`;
  await annotate(`CPU time of the page: 50 members: ${text(few)}; 1,000: ${text(many)}`);
  for (const { redrawn, rowsAdded } of [few, many]) {
    expect(redrawn).toBe(rounds);
    // Each step scrolls by about one row. Redrawing the list would add a screenful for each step.
    expect(rowsAdded).toBeLessThanOrEqual(2 * rounds);
  }
  expect(many.rowsAdded).toBeGreaterThan(0);
});

interface RenderingCosts {
  /** CPU time of the page's thread for one change and one scroll step, in ms. Only reported. */
  readonly change: number;
  readonly step: number;
  /** How many members had their element modified or replaced during all changes. */
  readonly redrawn: number;
  /** How many rows were added to the list during all scroll steps. */
  readonly rowsAdded: number;
}

const rounds = 30;

async function measureRendering(count: number): Promise<RenderingCosts> {
  const members = manyMembers(count);
  const page = await open(new ScriptedAgent(members));
  await page.waitForSelector(memberSelector("web-1"));
  const cdp = await page.context().newCDPSession(page);
  await cdp.send("Performance.enable", { timeDomain: "threadTicks" });
  const readCpuTime = async () => {
    const { metrics } = await cdp.send("Performance.getMetrics");
    return (metrics.find(({ name }) => name === "TaskDuration")?.value ?? 0) * 1_000;
  };
  await page.evaluate(recordMutations(".board"));
  const start = await readCpuTime();
  for (const member of members.slice(0, rounds)) {
    agent?.set("member-leave", { ...member, status: "left" });
    await page.waitForSelector(`${memberSelector(member.name)}[data-status="left"]`);
  }
  const changed = await readCpuTime();
  const redrawn = await page.evaluate<number>("new Set([...mutated, ...added]).size");
  await page.getByRole("button", { name: "List" }).click();
  await page.waitForSelector(".rows [data-member]");
  await page.evaluate(recordMutations(".rows"));
  const listed = await readCpuTime();
  await page.evaluate(scrollAStepPerFrame);
  const scrolled = await readCpuTime();
  const rowsAdded = await page.evaluate<number>("added.length");
  await page.context().close();
  await agent?.stop();
  agent = undefined;
  const perRound = (from: number, to: number) => Math.round(((to - from) / rounds) * 10) / 10;
  return { change: perRound(start, changed), step: perRound(listed, scrolled), redrawn, rowsAdded };
}

/** A script that lists, in `mutated` and `added`, the members whose elements change below `selector`. */
function recordMutations(selector: string): string {
  return `(() => {
    const mutated = (window.mutated = []);
    const added = (window.added = []);
    new MutationObserver((records) => {
      for (const { target, addedNodes } of records) {
        const owner = (target.closest ? target : target.parentElement)?.closest("[data-member]");
        if (owner) mutated.push(owner.dataset.member);
        for (const node of addedNodes) {
          const elements = [node, ...(node.querySelectorAll?.("[data-member]") ?? [])];
          added.push(...elements.flatMap((element) => element.dataset?.member ?? []));
        }
      }
    }).observe(document.querySelector("${selector}"), {
      subtree: true, attributes: true, childList: true, characterData: true,
    });
  })()`;
}

const scrollAStepPerFrame = `new Promise((resolve) => {
  const rows = document.querySelector(".rows");
  let frames = 0;
  requestAnimationFrame(function step() {
    frames += 1;
    rows.scrollTop += 36;
    if (frames < ${rounds}) requestAnimationFrame(step);
    else requestAnimationFrame(resolve);
  });
})`;

test("batches 500 simultaneous changes into a few renders", async () => {
  const members = manyMembers(1_000);
  const page = await open(new ScriptedAgent(members));
  await page.waitForSelector(memberSelector("web-1"));
  await page.evaluate(`
    window.drawn = 0;
    new MutationObserver(() => { window.drawn += 1; }).observe(document.querySelector(".board"), {
      subtree: true, attributes: true, childList: true,
    });
  `);
  for (const member of members.slice(0, 500)) {
    agent?.set("member-failed", { ...member, status: "failed" });
  }
  await page.getByText("and 498 more failed").first().waitFor();
  const drawn = await page.evaluate<number>("window.drawn");
  expect(drawn).toBeGreaterThan(0);
  expect(drawn).toBeLessThan(100);
});

test("supports keyboard navigation for all controls", async () => {
  const page = await open(createDegradedAgent());
  await page.waitForSelector(memberSelector("web-1"));
  await page.locator(".board").focus();
  await page.keyboard.press("Home");
  const waitForDetails = (name: string) => page.waitForSelector(`.details[data-details="${name}"]`);
  await waitForDetails("edge-1");
  await page.keyboard.press("ArrowRight");
  await waitForDetails("db-1");
  await page.keyboard.press("ArrowDown");
  await waitForDetails("web-1");
  await page.keyboard.press("End");
  await waitForDetails("web-3");
  expect(await page.getAttribute(".board", "aria-activedescendant")).toBe(
    await page.getAttribute(memberSelector("web-3"), "id"),
  );
  await page.keyboard.press("Escape");
  await page.locator(".details").waitFor({ state: "detached" });

  await page.keyboard.press("?");
  await page.getByRole("dialog", { name: "Legend" }).waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });

  await page.keyboard.press("/");
  await page.keyboard.type("web-2");
  await page.getByText("1 of 5 members").waitFor();
  await page.keyboard.press("Escape");
  expect(await page.inputValue("input[type=search]")).toBe("");

  // Every control is reachable with Tab and has a visible focus indicator.
  const reached = new Set<string>();
  for (let press = 0; press < 60; press += 1) {
    await page.keyboard.press("Tab");
    reached.add(await page.evaluate<string>(describeFocusScript));
  }
  for (const label of ["Groups", "List", "Verbose", "Members", "failed", "Balancer edge"]) {
    expect(
      [...reached].some((entry) => entry.includes(label)),
      label,
    ).toBe(true);
  }
  expect([...reached].filter((entry) => entry.endsWith("unmarked"))).toEqual([]);
});

/**
 * A script that returns the focused element's name, followed by "unmarked" if it has no focus
 * indicator.
 */
const describeFocusScript = `(() => {
  const element = document.activeElement;
  const name = element.getAttribute("aria-label") ?? element.labels?.[0]?.textContent ?? element.textContent;
  const seen = element === document.body || element.matches(".board") ||
    getComputedStyle(element).outlineStyle !== "none";
  return name.slice(0, 60) + (seen ? "" : " unmarked");
})()`;

test("follows the system colour scheme until the user overrides it", async () => {
  const page = await open(new ScriptedAgent(fiveMembers()), { colorScheme: "dark" });
  const readTextColor = () => page.evaluate<string>("getComputedStyle(document.body).color");
  const dark = await readTextColor();
  await page.getByRole("button", { name: /Switch theme/ }).click();
  await expect.poll(readTextColor).not.toBe(dark);
  const light = await readTextColor();
  await page.reload();
  await page.waitForSelector('[data-connection="live"]');
  await expect.poll(readTextColor).toBe(light);
  await page.emulateMedia({ colorScheme: "light" });
  expect(await readTextColor()).toBe(light);
});

test("renders hostile names, tags and reasons as plain text", async () => {
  const script = '<img src=x onerror="window.hit=1"><script>window.hit=1</script>';
  const controlChars = "evil\u202egnp.exe\u0000\u001b[31m";
  const scripted = new ScriptedAgent([
    createMemberInfo(script, { tags: { [script]: script, "\u2028": controlChars } }),
    createMemberInfo(controlChars),
    createMemberInfo("__proto__", { tags: { constructor: "1" } }),
    createMemberInfo("x".repeat(128)),
  ]);
  scripted.recordEvent({
    kind: "gone",
    node: script,
    state: "failed",
    by: controlChars,
    why: "told",
    incarnation: 1,
    confirmations: 0,
  });
  scripted.recordEvent({
    kind: "handler",
    run: 1,
    script,
    event: "user:<b>",
    nodes: [script],
    count: 1,
    took: 1,
    failure: script,
  });
  scripted.recordEvent({ kind: "future-kind" } as never);
  const page = await open(scripted);
  await page.waitForSelector(".board [data-member]");
  expect(await page.locator(".board [data-member]").count()).toBe(4);
  for (const name of [script, controlChars, "__proto__"]) {
    await page.evaluate(`
      [...document.querySelectorAll(".board [data-member]")]
        .find((element) => element.dataset.member === ${JSON.stringify(name)})
        ?.dispatchEvent(new MouseEvent("click", { bubbles: true }));
    `);
    await eventually(
      "the member's details are shown",
      async () => (await page.getAttribute(".details", "data-details")) === name,
    );
  }
  await page.getByRole("button", { name: "List" }).click();
  await page.waitForSelector(".rows [data-member]");
  const text = await page.innerText("body");
  expect(text).toContain("<img src=x onerror=");
  for (const character of ["\u202e", "\u0000", "\u001b"]) expect(text).not.toContain(character);
  expect(await page.locator("main img, main script").count()).toBe(0);
  expect(await page.evaluate("window.hit")).toBeUndefined();
  expect(getPageViolations(page)).toEqual({ externalRequests: [], errors: [] });
});

test("after an agent restart, the page refetches its state and corrects for the agent's clock skew", async () => {
  const scripted = createDegradedAgent();
  const page = await open(scripted);
  await page.waitForSelector(memberSelector("web-1"));
  await scripted.stop();
  await page.waitForSelector('[data-connection="lost"]');
  scripted.resetHistory();
  scripted.setSilently(createMemberInfo("new-1"), { ...scripted.member("web-1"), status: "left" });
  scripted.clockSkew = 3 * 3_600_000;
  scripted.recordEvent({ kind: "started", node: "edge-1", address: "10.0.0.1:7946" });
  await scripted.start();
  await page.waitForSelector(memberSelector("new-1"));
  await page.waitForSelector(`${memberSelector("web-1")}[data-status="left"]`);
  expect(await page.locator(".timeline li[data-kind]").count()).toBe(1);
  expect(await page.locator(".timeline time").getAttribute("title")).toMatch(
    /^\d+ \w+ \d{4}, (just now|\d+ s ago)$/,
  );
  scripted.recordEvent({ kind: "leaving", node: "edge-1" });
  await page.locator(".timeline li", { hasText: "is leaving the cluster" }).waitFor();
});

test("fetches only new history entries after a reconnect", async () => {
  const scripted = createDegradedAgent();
  const page = await open(scripted);
  await page.waitForSelector(memberSelector("web-1"));
  const requestedUrls: string[] = [];
  page.on("request", (request) => requestedUrls.push(request.url()));
  const items = page.locator(".timeline li[data-kind]");
  const before = await items.count();
  await scripted.stop();
  await page.waitForSelector('[data-connection="lost"]');
  scripted.recordEvent({ kind: "leaving", node: "edge-1" });
  await scripted.start();
  await page.locator(".timeline li", { hasText: "is leaving the cluster" }).waitFor();
  expect(await items.count()).toBe(before + 1);
  const historyRequests = requestedUrls.filter((url) => url.includes("/v1/chronicle"));
  expect(historyRequests.map((url) => Number(new URL(url).searchParams.get("after")) > 0)).toEqual([
    true,
  ]);
});

test("closes the event stream in a hidden tab and reopens it when the tab is visible", async () => {
  const scripted = new ScriptedAgent(fiveMembers());
  agent = scripted;
  await scripted.start();
  const page = await (await browser.newContext()).newPage();
  await page.clock.install();
  // A jump of the clock would otherwise time out the requests that happen to be in flight.
  await page.addInitScript("AbortSignal.timeout = () => new AbortController().signal");
  await page.goto(scripted.url);
  await page.waitForSelector('[data-connection="live"]');
  const setVisibility = (state: "hidden" | "visible") =>
    page.evaluate(`
      Object.defineProperty(document, "hidden", { configurable: true, value: ${state === "hidden"} });
      document.dispatchEvent(new Event("visibilitychange"));
    `);
  await setVisibility("hidden");
  await page.clock.fastForward(30_000);
  expect(scripted.streams).toBe(1);
  // The mock sends no keep-alives, so an event must keep the stream from timing out.
  scripted.recordEvent({ kind: "appeared", node: "new", address: "10.0.0.9:7946", incarnation: 1 });
  await page.waitForSelector('.timeline [data-kind="appeared"]');
  await page.clock.fastForward(40_000);
  await eventually("the stream is closed", () => scripted.streams === 0);
  await page.clock.fastForward(600_000);
  await page.waitForSelector('[data-connection="paused"]');
  await expect.poll(() => page.title()).toBe("Paused · edge-1 · gossipd");
  expect(scripted.streams).toBe(0);
  await setVisibility("visible");
  await page.waitForSelector('[data-connection="live"]');
  await expect.poll(() => page.title()).toBe("edge-1 · gossipd");
  expect(scripted.streams).toBe(1);
});

test("does not call the data live while only heartbeats are answered", async () => {
  const scripted = createHealthyAgent();
  const page = await open(scripted);
  await page.waitForSelector('[data-connection="live"]');
  const released = Promise.withResolvers<void>();
  await page.route("**/v1/lb", async (route) => {
    await released.promise;
    await route.continue().catch(() => {});
  });
  await page.waitForSelector('[data-connection="outdated"]');
  expect(await page.textContent(".stale-note")).toContain("slow to send its state");
  released.resolve();
  await page.waitForSelector('[data-connection="live"]');
});

test("a page that is opened in a hidden tab shows a failure in its title, pauses, and catches up when it is shown", async () => {
  const scripted = new ScriptedAgent(fiveMembers());
  agent = scripted;
  await scripted.start();
  const page = await (await browser.newContext()).newPage();
  await page.clock.install();
  // A hidden tab gets no animation frames. A jump of the clock must not time out a request.
  await page.addInitScript(`
    window.isHidden = true;
    Object.defineProperty(document, "hidden", { get: () => isHidden });
    const requestFrame = requestAnimationFrame;
    requestAnimationFrame = (callback) => (isHidden ? 0 : requestFrame(callback));
    AbortSignal.timeout = () => new AbortController().signal;
  `);
  await page.goto(scripted.url);
  await expect.poll(() => page.title()).toBe("edge-1 · gossipd");
  const web1 = scripted.member("web-1");
  scripted.set("member-failed", { ...web1, status: "failed" });
  await expect.poll(() => page.title()).toBe("web-1 failed · edge-1 · gossipd");

  await page.clock.fastForward(30_000);
  // The mock sends no keep-alives, so an event must keep the stream from timing out.
  scripted.set("member-join", web1);
  await expect.poll(() => page.title()).toBe("edge-1 · gossipd");
  await page.clock.fastForward(35_000);
  await expect.poll(() => page.title()).toBe("Paused · edge-1 · gossipd");

  scripted.setSilently({ ...scripted.member("web-2"), status: "failed" });
  await page.evaluate(`isHidden = false; document.dispatchEvent(new Event("visibilitychange"))`);
  await expect.poll(() => page.title()).toBe("web-2 failed · edge-1 · gossipd");
});

test("does not take the error page of a reverse proxy for the agent's sign of life", async () => {
  const page = await open(createHealthyAgent());
  await page.route("**/healthz", (route) => route.fulfill({ status: 504, body: "Timeout" }));
  await page.waitForSelector('[data-connection="lost"]');
});

test("keeps the title of a hidden tab current when a problem ends without an event", async () => {
  const scripted = createHealthyAgent();
  const { lb } = scripted;
  scripted.lb = { ...lb, balancers: [{ ...lb.balancers[0], ok: false, reason: "no socket" }] };
  const page = await open(scripted);
  await expect.poll(() => page.title()).toContain("changes are not applied");
  await page.evaluate(`
    Object.defineProperty(document, "hidden", { value: true });
    document.dispatchEvent(new Event("visibilitychange"));
  `);
  scripted.lb = lb;
  await expect.poll(() => page.title()).toBe("edge-1 · gossipd");
});

test("shows the hosts of a service and every rejected claim", async () => {
  const scripted = createDegradedAgent();
  const [balancer] = scripted.lb.balancers;
  const pools = [{ name: "gossipd_api", hosts: ["api.apps.test"], servers: [], free: 0 }];
  const refused = Array.from({ length: 12 }, (_, index) => ({
    pool: "services",
    node: `shop-${index}`,
    reason: "host api.apps.test is held by service api",
  }));
  scripted.lb = { ...scripted.lb, balancers: [{ ...balancer, pools, refused }] };
  const page = await open(scripted);
  expect(await page.textContent('[data-pool="gossipd_api"] caption')).toContain("api.apps.test");
  const notices = await page.locator(".notices li", { hasText: "Rejected" }).allTextContents();
  expect(notices).toEqual(
    refused.map(({ node, reason }) => `Rejected ${node} in services: ${reason}`),
  );
});

test("shows the agent's error when the event stream is rejected", async () => {
  const scripted = new ScriptedAgent(fiveMembers());
  scripted.streamError = "too many event streams";
  agent = scripted;
  await scripted.start();
  const page = await (await browser.newContext()).newPage();
  await page.goto(scripted.url);
  await page.getByText("Cannot connect to the agent: too many event streams.").waitFor();
});

test.for(["light", "dark"] as const)(
  "has no clipped or low-contrast text in a narrow %s window",
  async (colorScheme) => {
    const page = await open(createDegradedAgent(), {
      colorScheme,
      viewport: { width: 320, height: 700 },
    });
    // Narrow screens default to the list view.
    await page.waitForSelector(`.rows [data-member="web-1"]`);
    await page.locator('[data-balancer="edge"]').waitFor();
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(320);
    expect(await page.evaluate(findClippedText)).toEqual([]);
    expect(await page.evaluate(findLowContrastText)).toEqual([]);
    await page.getByRole("button", { name: "Groups" }).click();
    await page.waitForSelector(memberSelector("web-1"));
    expect(await page.evaluate(findClippedText)).toEqual([]);
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(320);
    expect(await page.evaluate(findLowContrastText)).toEqual([]);
  },
);

test("keeps the agent's name visible beside the Disconnected label on a phone", async () => {
  const scripted = new ScriptedAgent(fiveMembers());
  const page = await open(scripted, { viewport: { width: 360, height: 700 } });
  await page.waitForSelector(`.rows [data-member="web-1"]`);
  await scripted.stop();
  await page.waitForSelector('[data-connection="lost"]');
  const name = await page.locator(".bar .of").boundingBox();
  const label = await page.locator(".connection").boundingBox();
  expect(name && label && label.x - name.x - name.width).toBeGreaterThanOrEqual(0);
  expect(await page.evaluate(findClippedText)).toEqual([]);
  await scripted.start();
});

test.for([12, 60, 200])(
  "does not clip any name among %i members at common widths",
  async (count) => {
    const page = await open(new ScriptedAgent(manyMembers(count)));
    await page.waitForSelector(memberSelector("web-1"));
    for (const width of [1_280, 1_440, 1_920]) {
      await page.setViewportSize({ width, height: 800 });
      await expect.poll(() => page.evaluate(findClippedText)).toEqual([]);
    }
  },
);
