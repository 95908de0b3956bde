import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Agent, runCli } from "../support/agent/agents.ts";
import { freshNet } from "../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { startBrowser } from "../support/page/browser.ts";
import { getPageViolations, openPage } from "../support/page/open-page.ts";
import { Haproxy } from "../traffic/support/haproxy.ts";

test("the page shows the verdicts for HAProxy's servers during a drain, maintenance and drift", async () => {
  const ip = freshNet();
  const directory = createTempDir("page");
  const haproxy = await Haproxy.start({ ip: ip(1) });
  const file = join(directory, "lb.json");
  const pool = { name: "web", members: "role=web", port: 8080 };
  const balancer = {
    name: "front",
    config: haproxy.layout.config,
    master_socket: haproxy.layout.masterSocket,
    pools: [pool],
  };
  writeFileSync(
    file,
    JSON.stringify({ state_dir: join(directory, "state"), balancers: [balancer] }),
  );
  const services = [2, 3].map((host) =>
    createServer((_, response) => response.end()).listen(8080, ip(host)),
  );
  const agents: Agent[] = [];
  const browser = await startBrowser();
  const start = async (name: string, host: number, ...args: readonly string[]) => {
    // With this profile, a single attempt to join times out after a second.
    const seed = host === 1 ? [] : [`-retry-join=${ip(1)}`, "-retry-interval=1s"];
    const common = ["-profile=local", ...seed];
    agents.push(
      await Agent.start({ kind: "gossipd", name, ip: ip(host), args: [...common, ...args] }),
    );
  };
  const runLbCommand = async (subcommand: string) => {
    const { code, stderr } = await runCli("gossipd", ["lb", subcommand, `-rpc-addr=${ip(1)}:7373`]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  };
  try {
    await start("front-1", 1, `-lb=${file}`, `-http-addr=${ip(1)}:8081`);
    await Promise.all([start("web-1", 2, "-tag=role=web"), start("web-2", 3, "-tag=role=web")]);
    const page = await openPage(browser, `http://${ip(1)}:8081/`);
    const card = page.locator('[data-balancer="front"]');
    const waitForVerdict = (verdict: string, server: string) =>
      card
        .locator(`[data-server="${server}"][data-verdict="${verdict}"]`)
        .waitFor({ state: "attached" });
    await waitForVerdict("serving", "web-1");
    await waitForVerdict("serving", "web-2");

    const stateChanges = [
      ["drain", "out"],
      ["maint", "maintenance"],
      ["ready", "alive"],
    ] as const;
    for (const [command, status] of stateChanges) {
      const { code } = await runCli("gossipd", [command, `-rpc-addr=${ip(2)}:7373`]);
      expect(code).toBe(0);
      await page.waitForSelector(`.board [data-member="web-1"][data-status="${status}"]`);
      await waitForVerdict(status === "alive" ? "serving" : "out", "web-1");
      await card.locator(".pill.good").waitFor();
      expect(await page.locator(".headline:not(.good)").allTextContents()).toEqual([]);
    }

    // A paused balancer leaves its proxy unchanged, regardless of membership changes.
    await runLbCommand("pause");
    services[1]?.close().closeAllConnections();
    agents.find(({ name }) => name === "web-2")?.signal("SIGKILL");
    await waitForVerdict("pending", "web-2");
    await page
      .getByText("Balancer front: web-2 is pending (still receives new requests)")
      .waitFor();

    await runLbCommand("resume");
    await waitForVerdict("out", "web-2");
    await page
      .locator(".timeline li", { hasText: /Balancer front (updated|reloaded) the proxy/ })
      .first()
      .waitFor();
    expect(getPageViolations(page)).toEqual({ externalRequests: [], errors: [] });
  } finally {
    await browser.close();
    await Promise.all(agents.map((agent) => agent.end()));
    await haproxy.stop();
    for (const service of services) service.close().closeAllConnections();
    removeTempDir(directory);
  }
});
