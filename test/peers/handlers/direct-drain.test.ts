import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect } from "vitest";
import { agentTest, type StartAgent, waitForOutput } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";
import { handlersDir } from "../../support/handlers/handler-sandbox.ts";
import { agentCommands } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { Haproxy, isInService, waitForServers } from "../../traffic/support/haproxy.ts";
import { lbConfig } from "../../traffic/support/testbed.ts";
import { WebProcess } from "../../traffic/support/web-process.ts";

interface Site {
  readonly start: StartAgent;
  readonly directory: string;
  readonly proxy: Haproxy;
  readonly web: WebProcess;
  /** The flags with which an agent joins, and manages the proxy. */
  readonly joinFlag: string;
  readonly lbFlag: string;
  /** Starts the agent of `web`, and waits until it knows the cluster and is in rotation. */
  startServer(...args: readonly string[]): Promise<Agent>;
}

const bystanderCount = 19;
const env = { PATH: `${process.env.PATH}:/usr/sbin:/sbin` };

const test = agentTest.extend<{ site: Site }>({
  site: async ({ directory, start }, use) => {
    const seed = await start([], { kind: "serf", name: "seed" });
    const joinFlag = `-join=${seed.gossip}`;
    for (let index = 1; index < bystanderCount; index += 1)
      await start([joinFlag], { kind: "serf", name: `bystander${index}` });
    const proxy = await Haproxy.start({ ip: freshIp(), lenientChecks: true });
    const web = await WebProcess.start({ name: "web", ip: freshIp() });
    const lbFile = join(directory, "lb.json");
    writeFileSync(lbFile, JSON.stringify(lbConfig(proxy.layout, { pool: { include_self: true } })));
    const startServer = async (...args: readonly string[]): Promise<Agent> => {
      const flags = [
        joinFlag,
        "-tag=role=web",
        `-tag=port=${web.port}`,
        "-drain-timeout=2m",
        ...args,
      ];
      const agent = await start(flags, { name: "web", ip: web.ip, env });
      await waitForServers(proxy, [web.address]);
      await eventually("the server knows the cluster and its balancer", async () => {
        const members = await agent.members();
        return members.length > bystanderCount && members.some(({ tags }) => tags.balancer);
      });
      return agent;
    };
    await use({ start, directory, proxy, web, joinFlag, lbFlag: `-lb=${lbFile}`, startServer });
    await Promise.all([proxy.stop(), web.child.kill()]);
  },
});

async function expectConfirmedDrain(server: Agent): Promise<void> {
  server.signal("SIGTERM");
  expect(await server.exited).toBe(0);
  expect(server.output).toContain("load balancer finished draining this member");
}

/** Resolves when the response has begun. It ends when the web server releases it. */
function startHeldRequest({ proxy: { target } }: Site): Promise<Response> {
  return fetch(`http://${target.host}:${target.port}/held`, { headers: { connection: "close" } });
}

const missing = missingPrograms("serf", "haproxy", "socat");

describe.skipIf(missing.length > 0)("a shutdown in a cluster of at least 20 members", () => {
  test("is confirmed by lb-drained.sh under Serf", async ({ site }) => {
    const { layout } = site.proxy;
    const ip = freshIp();
    await site.start(
      [
        site.joinFlag,
        `-snapshot=${join(site.directory, "snapshot")}`,
        "-tag=balancer=haproxy",
        `-event-handler=member-join,member-update=${handlersDir}haproxy.sh`,
        `-event-handler=query:lb-drained=${handlersDir}lb-drained.sh`,
      ],
      {
        kind: "serf",
        name: "lb",
        ip,
        env: {
          ...env,
          GOSSIPD: join(site.directory, "gossipd"),
          SERF_RPC_ADDR: `${ip}:7373`,
          HAPROXY_CFG: layout.config,
          HAPROXY_BEGIN: "# gossipd begin web",
          HAPROXY_END: "# gossipd end web",
          HAPROXY_SERVER_OPTIONS: "check",
          HAPROXY_SOCKET: layout.statsSocket,
          HAPROXY_MASTER_SOCKET: layout.masterSocket,
        },
      },
    );
    const command = agentCommands.gossipd.map((word) => `'${word}'`).join(" ");
    writeFileSync(join(site.directory, "gossipd"), `#!/bin/sh\nexec ${command} "$@"\n`, {
      mode: 0o755,
    });
    await expectConfirmedDrain(await site.startServer());
    expect((await site.proxy.servers()).filter(isInService)).toEqual([]);
  });

  test("does not gossip its first query", async ({ site }) => {
    // A balancer records the time of a query only if it was gossiped.
    const snapshot = join(site.directory, "snapshot");
    const flags = [site.joinFlag, site.lbFlag, `-snapshot=${snapshot}`];
    const balancer = await site.start(flags, { name: "lb", env });
    await expectConfirmedDrain(await site.startServer());
    await balancer.stop();
    const records = readFileSync(snapshot, "utf8");
    expect(records).toContain("alive: web");
    expect(records).not.toContain("query-clock: 1\n");
  });

  test("is confirmed by lb watch beside Serf", async ({ site }) => {
    const { rpc } = await site.start([site.joinFlag], { kind: "serf", name: "lb" });
    const argv = [...agentCommands.gossipd, "lb", "watch", site.lbFlag, `-rpc-addr=${rpc}`];
    const watch = new ManagedProcess("lb watch", argv, { env });
    try {
      await expectConfirmedDrain(await site.startServer());
      expect((await site.proxy.servers()).filter(isInService)).toEqual([]);
    } finally {
      await watch.kill();
    }
  });

  test("waits for a request through the server's own balancer", async ({ site }) => {
    const server = await site.startServer(site.lbFlag);
    const response = await startHeldRequest(site);
    server.signal("SIGTERM");
    await waitForOutput(server, "responded to load balancer query query=lb-order");
    expect(server.output).not.toContain("requesting graceful leave");
    await site.web.release();
    await response.text();
    expect(await server.exited).toBe(0);
    expect(server.output).not.toContain("did not finish draining");
    expect((await site.proxy.servers()).filter(isInService)).toEqual([]);
  });

  test("sets its deadline on a balancer that refuses remote control", async ({ site }) => {
    const flags = [site.joinFlag, site.lbFlag, "-remote-control=none"];
    const balancer = await site.start(flags, { name: "lb", env });
    const server = await site.startServer();
    const response = await startHeldRequest(site);
    const drain = expectConfirmedDrain(server);
    await eventually("the deadline is accepted", () =>
      /accepted remote control.*command=drain/.test(balancer.output),
    );
    await site.web.release();
    await Promise.all([drain, response.text()]);
    expect(balancer.output).not.toContain("refused remote control");
  });
});
