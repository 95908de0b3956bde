import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Agent } from "../support/agent/agents.js";
import { startBrowser } from "../support/page/browser.js";
import { missingPrograms } from "../support/system/programs.js";
import { Network } from "../traffic/support/network.js";

const shouldSkip = missingPrograms("ip").length > 0 || process.getuid?.() !== 0;
const token = "sé:cret";

let browser: Browser;

/** Starts an agent on another host, and returns the URL of its page. */
async function startRemoteAgent(httpToken: string): Promise<string> {
  const network = new Network(1, { connected: true });
  onTestFinished(() => network.remove());
  const agent = await Agent.start({
    kind: "gossipd",
    name: "n1",
    ...network.host(0),
    args: ["-http-addr=0.0.0.0:7380"],
    env: { GOSSIPD_HTTP_TOKEN: httpToken },
  });
  onTestFinished(() => agent.kill());
  return `http://${agent.ip}:7380/`;
}

/**
 * Opens a page, enters one of `passwords` at each prompt, and cancels any further prompt. Playwright's
 * `httpCredentials` would hide how often the browser asks.
 */
async function openWithPasswords(url: string, passwords: readonly string[]) {
  const page = await browser.newPage();
  onTestFinished(() => page.close());
  const prompts: string[] = [];
  const session = await page.context().newCDPSession(page);
  // The page's last requests are still in flight when it closes.
  const ignore = (): void => {};
  session.on("Fetch.requestPaused", ({ requestId }) => {
    session.send("Fetch.continueRequest", { requestId }).catch(ignore);
  });
  session.on("Fetch.authRequired", ({ authChallenge, requestId }) => {
    const password = passwords[prompts.length];
    prompts.push(`${authChallenge.scheme} ${authChallenge.realm}`);
    const authChallengeResponse =
      password === undefined
        ? { response: "CancelAuth" }
        : { response: "ProvideCredentials", username: "me", password };
    session.send("Fetch.continueWithAuth", { requestId, authChallengeResponse }).catch(ignore);
  });
  await session.send("Fetch.enable", { handleAuthRequests: true });
  await page.goto(url);
  return { page, prompts };
}

describe.skipIf(shouldSkip)("a browser on another host", () => {
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test("asks until the password is right, and then shows live data without asking again", async () => {
    const url = await startRemoteAgent(token);
    const { page, prompts } = await openWithPasswords(url, ["wrong", token]);
    await page.waitForSelector('[data-connection="live"]');
    await page.waitForSelector('[data-member="n1"]');
    expect(prompts).toEqual(["basic gossipd", "basic gossipd"]);
  });

  test("shows live data if the URL contains the password", async () => {
    const url = new URL(await startRemoteAgent(token));
    url.username = "me";
    url.password = token;
    const page = await browser.newPage();
    onTestFinished(() => page.close());
    await page.goto(url.href);
    await page.waitForSelector('[data-connection="live"]');
    await page.waitForSelector('[data-member="n1"]');
  });

  test("shows a page that names http_token if the prompt is cancelled", async () => {
    const { page, prompts } = await openWithPasswords(await startRemoteAgent(token), []);
    expect(await page.textContent("h1")).toBe("Access denied");
    expect(await page.textContent("body")).toContain("Enter the agent's http_token");
    expect(prompts).toHaveLength(1);
  });

  test("shows a page that names http_token, and no prompt, if the agent has no token", async () => {
    const { page, prompts } = await openWithPasswords(await startRemoteAgent(""), []);
    expect(await page.textContent("h1")).toBe("Access denied");
    expect(await page.textContent("body")).toContain("Set http_token");
    expect(prompts).toEqual([]);
  });
});
