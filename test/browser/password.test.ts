import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Agent } from "../support/agent/agents.ts";
import { startBrowser } from "../support/page/browser.ts";
import { missingPrograms } from "../support/system/programs.ts";
import { Network } from "../traffic/support/network.ts";

const shouldSkip = missingPrograms("ip").length > 0 || process.getuid?.() !== 0;
const token = "sé:cret";

let browser: Browser;

/** Starts an agent on another host. Returns the URL of its page, and a function that restarts it with another token. */
async function startRemoteAgent(httpToken: string) {
  const network = new Network(1, { connected: true });
  onTestFinished(() => network.remove());
  const start = (value: string) =>
    Agent.start({
      kind: "gossipd",
      name: "n1",
      ...network.host(0),
      args: ["-http-addr=0.0.0.0:7380"],
      env: { GOSSIPD_HTTP_TOKEN: value },
    });
  let agent = await start(httpToken);
  onTestFinished(() => agent.kill());
  const changeToken = async (value: string): Promise<Agent> => {
    await agent.kill();
    agent = await start(value);
    return agent;
  };
  return { url: `http://${agent.ip}:7380/`, changeToken };
}

/**
 * Opens a page, and enters one of `passwords` at each prompt. It cancels a prompt that has none, and leaves
 * one open until its promise resolves. Playwright's `httpCredentials` would hide how often the browser asks.
 */
async function openWithPasswords(
  url: string,
  passwords: readonly (string | undefined | Promise<string>)[],
) {
  const page = await browser.newPage();
  onTestFinished(() => page.close());
  await page.clock.install();
  const prompts: string[] = [];
  const session = await page.context().newCDPSession(page);
  // The page's last requests are still in flight when it closes.
  const ignore = (): void => {};
  session.on("Fetch.requestPaused", ({ requestId }) => {
    session.send("Fetch.continueRequest", { requestId }).catch(ignore);
  });
  session.on("Fetch.authRequired", async ({ authChallenge, requestId }) => {
    const answer = passwords[prompts.length];
    prompts.push(`${authChallenge.scheme} ${authChallenge.realm}`);
    const password = await answer;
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
    const { url } = await startRemoteAgent(token);
    const { page, prompts } = await openWithPasswords(url, ["wrong", token]);
    await page.waitForSelector('[data-connection="live"]');
    await page.waitForSelector('[data-member="n1"]');
    expect(prompts).toEqual(["basic gossipd", "basic gossipd"]);
  });

  test("keeps its prompt open after the token has changed, until the password is entered", async () => {
    const { changeToken, url } = await startRemoteAgent(token);
    const typed = Promise.withResolvers<string>();
    const { page, prompts } = await openWithPasswords(url, [token, typed.promise]);
    await page.waitForSelector('[data-connection="live"]');
    await changeToken("new");
    await expect.poll(() => prompts).toHaveLength(2);

    await page.clock.fastForward("01:00");
    typed.resolve("new");

    await page.waitForSelector('[data-connection="live"]');
    expect(prompts).toHaveLength(2);
  });

  test("shows the restarted agent's data after the token has changed and a wrong password was entered", async () => {
    const { changeToken, url } = await startRemoteAgent(token);
    const { page, prompts } = await openWithPasswords(url, [token, token, "new"]);
    await page.waitForSelector('[data-connection="live"]');
    const agent = await changeToken("new");
    await expect.poll(() => prompts).toHaveLength(3);
    await page.waitForSelector('[data-connection="live"]');

    await agent.cli(["tags", "-set", "role=changed"]);
    await page.locator('[data-member="n1"]', { hasText: "changed" }).waitFor();
    expect(prompts).toHaveLength(3);
  });

  test("does not ask for a changed token again after a cancelled prompt, until Sign in is selected", async () => {
    const { changeToken, url } = await startRemoteAgent(token);
    const { page, prompts } = await openWithPasswords(url, [token, undefined, "new"]);
    await page.waitForSelector('[data-connection="live"]');
    await changeToken("new");
    await page.waitForSelector('[data-connection="denied"]');
    expect(await page.textContent(".stale-note")).toContain("requires its http_token");

    const requests = await page.evaluateHandle(() => {
      const counter = { count: 0 };
      const { fetch } = globalThis;
      globalThis.fetch = (...args) => {
        counter.count += 1;
        return fetch(...args);
      };
      dispatchEvent(new Event("online"));
      document.dispatchEvent(new Event("visibilitychange"));
      return counter;
    });
    await page.clock.runFor("01:00");
    expect(await requests.jsonValue()).toEqual({ count: 0 });

    await page.getByRole("button", { name: "Sign in" }).click();
    await page.waitForSelector('[data-connection="live"]');
    expect(prompts).toHaveLength(3);
  });

  test("shows live data if the URL contains the password", async () => {
    const url = new URL((await startRemoteAgent(token)).url);
    url.username = "me";
    url.password = token;
    const page = await browser.newPage();
    onTestFinished(() => page.close());
    await page.goto(url.href);
    await page.waitForSelector('[data-connection="live"]');
    await page.waitForSelector('[data-member="n1"]');
  });

  test("shows a page that names http_token if the prompt is cancelled", async () => {
    const { url } = await startRemoteAgent(token);
    const { page, prompts } = await openWithPasswords(url, []);
    expect(await page.textContent("h1")).toBe("Access denied");
    expect(await page.textContent("body")).toContain("Enter the agent's http_token");
    expect(prompts).toHaveLength(1);
  });

  test("shows a page that names http_token, and no prompt, if the agent has no token", async () => {
    const { url } = await startRemoteAgent("");
    const { page, prompts } = await openWithPasswords(url, []);
    expect(await page.textContent("h1")).toBe("Access denied");
    expect(await page.textContent("body")).toContain("Set http_token");
    expect(prompts).toEqual([]);
  });
});
