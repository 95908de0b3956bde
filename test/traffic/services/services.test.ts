import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { get as getOverTls } from "node:https";
import { text } from "node:stream/consumers";
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { readCodeBlocks } from "../../support/docs/doc-pages.ts";
import { defaultWaitTimeout, eventually, withDeadline } from "../../support/harness/waiting.ts";
import { startLoad } from "../harness/start-load.ts";
import type { LoadGenerator, LoadOptions } from "../support/load-client.ts";
import type { LostRequest } from "../support/load-recorder.ts";
import { openRequest, requestHost, waitForResponse } from "../support/request-host.ts";
import { type ProxyName, proxyNames, type SampleOptions } from "../support/sample-proxy.ts";
import { type Edge, getServiceHost, ServicesTestbed } from "../support/services-testbed.ts";
import type { WebNode } from "../support/testbed.ts";
import { echo, openWebSocket } from "../support/web-socket.ts";
import { canRunSample, printEdgeLogs, runCli } from "./services-helpers.ts";

interface Service {
  readonly name: string;
  readonly load: LoadGenerator;
  /** The balancer's reload count before the service was added. */
  readonly earlierReloads: number;
  /** The running members, oldest first. */
  readonly members: WebNode[];
}

const oneShotClients = { fresh: 1, freshPost: 1, download: 1 };
const allClients = { ...oneShotClients, kept: 1, post: 1, slow: 1, slowPost: 1 };

/** nginx before 1.27.4 closes keep-alive connections at a reload, which races with their reuse. */
function selectClients(proxy: ProxyName): LoadOptions["clients"] {
  return proxy === "nginx" ? oneShotClients : allClients;
}

/**
 * Returns true for a request that Caddy dropped without a response. Each reload of Caddy closes the
 * connections whose request it has not read yet, whatever the configuration. A server that stops
 * too early causes a 502 or a truncated response instead.
 */
function isCaddyReloadLoss({ failure, detail }: LostRequest): boolean {
  return failure !== "cut" && /(closed|ECONNRESET|EPIPE)$/.test(detail);
}

async function startTestbed(proxy: ProxyName, options?: SampleOptions) {
  const testbed = new ServicesTestbed();
  onTestFinished(() => testbed.stop());
  const edge = await testbed.addEdge(proxy, options);
  onTestFailed(() => printEdgeLogs(edge));
  return { testbed, edge };
}

/** Drains a member and kills its server, so that a request that is still in flight is lost. */
async function stopMember({ agent, name, web }: WebNode): Promise<void> {
  agent.signalLeave();
  await withDeadline(`the drain of ${name}`, defaultWaitTimeout, agent.ended);
  await web.child.kill();
}

for (const proxy of proxyNames) {
  test.runIf(canRunSample(proxy))(
    `${proxy} keeps serving while three services appear, scale, are redeployed and disappear`,
    async () => {
      const { testbed, edge } = await startTestbed(proxy, {
        balancer: { guard: { window: "1s" } },
      });
      const addService = async (name: string): Promise<Service> => {
        const virtualHost = getServiceHost(name);
        const earlierReloads = countReloads(edge);
        const first = await testbed.add(name, `${name}1`);
        // A response is not enough, because an outgoing worker may still answer with 404.
        await runCli(edge, "wait", "-members=1", `-tag=role=${name}`, "-lb-applied");
        await waitForResponse(edge.target, virtualHost, first.name);
        const load = startLoad({
          target: edge.target,
          virtualHost,
          clients: selectClients(proxy),
          rate: 20,
          requestTimeout: defaultWaitTimeout,
        });
        return { name, load, earlierReloads, members: [first] };
      };
      const addMember = async ({ name, load, members }: Service, number: number): Promise<void> => {
        const member = await testbed.add(name, `${name}${number}`);
        members.push(member);
        await eventually(`${member.name} is in use`, () => load.responseCount(member.name) > 0);
      };
      const removeService = async (service: Service): Promise<void> => {
        const { name, load, earlierReloads, members } = service;
        await load.waitForRequests(20);
        const { lost, servers } = await load.stop();
        const unexpected = lost.filter(
          (request) => proxy !== "caddy" || !isCaddyReloadLoss(request),
        );
        expect(unexpected, name).toEqual([]);
        // A reload of Caddy can close one connection of each client.
        const reloads = countReloads(edge) - earlierReloads;
        const clients = Object.values(selectClients(proxy)).reduce((sum, count) => sum + count);
        expect(lost.length, name).toBeLessThanOrEqual(reloads * clients);
        expect(Object.keys(servers).sort()).toEqual([`${name}1`, `${name}2`, `${name}3`]);
        await Promise.all(members.map(stopMember));
        await waitForResponse(edge.target, getServiceHost(name), "status 404");
      };

      const api = await addService("api");
      const others = await Promise.all(["shop", "blog"].map(addService));

      const worker = proxy === "haproxy" ? await edge.proxy.readWorkerPid() : undefined;
      await Promise.all(
        [api, ...others].map(async (service) => {
          await Promise.all([addMember(service, 2), addMember(service, 3)]);
          const replaced = service.members.filter(({ name }) => name !== `${service.name}3`);
          await Promise.all(replaced.map(stopMember));
        }),
      );
      if (worker !== undefined) expect(await edge.proxy.readWorkerPid()).toBe(worker);

      await Promise.all(others.map(removeService));
      await removeService(api);
    },
  );
}

/** For each proxy, a file of the operator's, a site to add to it, and the command that loads it. */
const operatorFiles = {
  haproxy: {
    file: "/etc/haproxy/haproxy.cfg",
    site: "frontend own\n  bind :81\n  http-request return status 200",
    reload: (pid: number) => `kill -USR2 ${pid}`,
  },
  nginx: {
    file: "/etc/nginx/nginx.conf",
    site: "server { listen 81; return 200; }",
    reload: (pid: number) => `kill -HUP ${pid}`,
  },
  caddy: {
    file: "/etc/caddy/Caddyfile",
    site: ":81 {\n  respond 200\n}",
    reload: () => "caddy reload --config /etc/caddy/Caddyfile",
  },
  traefik: {
    file: "/etc/traefik/dynamic/own.yml",
    site: 'http: { routers: { own: { rule: "Host(`own`)", service: ping@internal } } }',
    reload: () => "",
  },
} as const;

for (const proxy of proxyNames) {
  test.runIf(canRunSample(proxy))(
    `${proxy} keeps its routes when the operator's file is reinstalled, if gossipd has its own file`,
    async () => {
      const { file, reload, site } = operatorFiles[proxy];
      const pages = ["docs/guides/services.md", "docs/reference/integrations.md"];
      const blocks = pages.flatMap((page) => readCodeBlocks(page, "sh"));
      const split = blocks.find((block) => block.startsWith(`cd /etc/${proxy}\n`)) ?? "";
      // The copy stands for the file in the configuration management tool.
      const setUp = `(\n${split}:\n)\ntouch ${file}\ncp ${file} source`;
      const { testbed, edge } = await startTestbed(proxy, { setUp });
      const virtualHost = getServiceHost("api");
      const api = await testbed.add("api", "api1");
      await runCli(edge, "wait", "-members=1", "-tag=role=api", "-lb-applied");
      await waitForResponse(edge.target, virtualHost, "api1");
      const options = { clients: oneShotClients, rate: 20, requestTimeout: defaultWaitTimeout };
      const load = startLoad({ target: edge.target, virtualHost, ...options });

      const source = edge.proxy.runScript("cat source");
      // In nginx.conf, the site belongs inside the http block.
      const next =
        proxy === "nginx" ? source.replace(/\}\n$/, `${site}\n}\n`) : `${source}${site}\n`;
      edge.proxy.runScript(`cat >next <<'END'\n${next}END\nmv next ${file}`);
      edge.proxy.runScript(reload(edge.proxy.child.pid));
      const port = proxy === "traefik" ? 80 : 81;
      const fetchOwnSite = () => openRequest({ ...edge.target, port }, "own", "/");
      await expect.poll(async () => (await fetchOwnSite()).resume().statusCode).toBe(200);
      await load.waitForRequests(20);

      await Promise.all([testbed.add("api", "api2"), testbed.add("shop", "shop1")]);
      await waitForResponse(edge.target, getServiceHost("shop"), "shop1");
      await eventually("api2 is in use", () => load.responseCount("api2") > 0);
      await stopMember(api);
      await load.waitForRequests(20);
      const { lost } = await load.stop();
      expect(lost.filter((request) => proxy !== "caddy" || !isCaddyReloadLoss(request))).toEqual(
        [],
      );
      expect((await fetchOwnSite()).resume().statusCode).toBe(200);
      expect(edge.proxy.runScript(`cat ${file}`)).toBe(next);
      await runCli(edge, "wait", "-members=1", "-tag=role=shop", "-lb-applied");
    },
  );
}

for (const proxy of ["caddy", "traefik"] as const) {
  describe.runIf(canRunSample(proxy))(proxy, () => {
    test("keeps a WebSocket and a slow request open through another service's change and a drain", async () => {
      const { testbed, edge } = await startTestbed(proxy);
      const host = getServiceHost("chat");
      const chat = await testbed.add("chat", "chat1", { host: getServiceHost("talk") });
      await waitForResponse(edge.target, host, "chat1");
      expect(await requestHost(edge.target, getServiceHost("talk"))).toBe("chat1");
      const webSocket = await openWebSocket(edge.target, host);
      onTestFinished(() => void webSocket.destroy());
      const held = get({ ...edge.target, path: "/held", headers: { host }, agent: false });
      const heldBody = once(held, "response").then(([response]) => text(response));
      await eventually("the slow request arrives", async () => {
        const { arrived, answered } = await chat.web.fetchRequestCounts();
        return arrived > answered;
      });

      await testbed.add("shop", "shop1");
      await waitForResponse(edge.target, getServiceHost("shop"), "shop1");
      expect(await echo(webSocket, "after the change")).toBe("after the change");

      const stopped = stopMember(chat);
      await waitForResponse(edge.target, host, "status 503");
      await waitForConnections(edge, "chat1", 2);
      await chat.web.release();
      expect(await heldBody).toBe("..");
      await waitForConnections(edge, "chat1", 1);
      expect(await echo(webSocket, "during the drain")).toBe("during the drain");
      webSocket.end();
      await stopped;
    });
  });
}

test.runIf(canRunSample("caddy"))(
  "caddy issues certificates only for the hosts of services",
  async () => {
    const { testbed, edge } = await startTestbed("caddy");
    await testbed.add("api", "api1");
    await waitForResponse(edge.target, getServiceHost("api"), "api1");
    const request = async (host: string): Promise<string> => {
      // The certificate comes from the test's own authority.
      const options = { host: edge.target.host, headers: { host }, rejectUnauthorized: false };
      const [response] = await once(getOverTls({ ...options, agent: false }), "response");
      return await text(response as IncomingMessage);
    };
    expect(await request(getServiceHost("api"))).toBe("api1\n");
    await expect(request(getServiceHost("other"))).rejects.toThrow(/alert internal error/);
  },
);

/** Waits until the balancer reports that `member` is draining and has `count` connections. */
async function waitForConnections(edge: Edge, member: string, count: number): Promise<void> {
  const readState = () =>
    runCli(edge, "query", "-early", `-node=${edge.agent.name}`, "lb-drained", member);
  await expect.poll(readState, { interval: 250 }).toContain(`"state":"draining","inUse":${count}`);
}

/** Returns the number of reloads that the balancer has started. */
function countReloads({ agent }: Edge): number {
  return agent.combinedOutput.match(/reloading proxy/g)?.length ?? 0;
}
