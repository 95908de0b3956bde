import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, expect, test } from "vitest";
import { type Backend, BuiltinBalancer } from "../../../demo/builtin.ts";
import { RequestTally, startLoad } from "../../../demo/load.ts";
import { createWebServer } from "../../../demo/web-server.ts";

const ip = "127.0.0.1";
const servers = new Set<Server>();

afterEach(() => {
  for (const server of servers) {
    server.close();
    server.closeAllConnections();
  }
  servers.clear();
});

async function listen(server: Server): Promise<number> {
  servers.add(server);
  server.listen(0, ip);
  await once(server, "listening");
  return (server.address() as AddressInfo).port;
}

async function startWebServer(name: string): Promise<{ backend: Backend; server: Server }> {
  const server = createWebServer(name);
  return { backend: { name, ip, port: await listen(server) }, server };
}

/** Starts load through `balancer` and returns helpers that wait for response counts. */
async function startTraffic(balancer: BuiltinBalancer) {
  const port = await listen(balancer.server);
  const tally = new RequestTally();
  const waiters = new Set<() => void>();
  const stop = startLoad({
    ip,
    port,
    newConnectionClients: 3,
    keepAliveClients: 3,
    pause: 1,
    onOutcome: (outcome) => {
      tally.add(outcome);
      for (const check of waiters) check();
    },
  });
  const until = (condition: () => boolean) =>
    new Promise<void>((resolve) => {
      const check = () => {
        if (!condition()) return;
        waiters.delete(check);
        resolve();
      };
      waiters.add(check);
    });
  const responsesFrom = (name: string) => tally.responsesByNode.get(name) ?? 0;
  const waitForResponses = (name: string, count = 30) => {
    const target = responsesFrom(name) + count;
    return until(() => responsesFrom(name) >= target);
  };
  return { tally, stop, waitForResponses, until, responsesFrom };
}

test("loses no request while backends are added and removed", async () => {
  const [web1, web2, web3] = [
    await startWebServer("web1"),
    await startWebServer("web2"),
    await startWebServer("web3"),
  ];
  const balancer = new BuiltinBalancer();
  balancer.backends = [web1.backend, web2.backend];
  const { tally, stop, waitForResponses, responsesFrom } = await startTraffic(balancer);
  await Promise.all([waitForResponses("web1"), waitForResponses("web2")]);
  balancer.backends = [web1.backend, web2.backend, web3.backend];
  await waitForResponses("web3");
  balancer.backends = [web1.backend, web3.backend];
  await waitForResponses("web1");
  const countAfterRemoval = responsesFrom("web2");
  await waitForResponses("web3");
  expect(responsesFrom("web2")).toBe(countAfterRemoval);
  // Closing a server before it has drained would reset the connections that it has not read yet.
  web2.server.close();
  await waitForResponses("web1");
  await stop();
  expect(Object.fromEntries(tally.lostByReason)).toEqual({});
});

test("retries on the next backend when a connection is refused", async () => {
  const [web1, dead] = [await startWebServer("web1"), await startWebServer("web2")];
  dead.server.close();
  await once(dead.server, "close");
  const balancer = new BuiltinBalancer();
  balancer.backends = [dead.backend, web1.backend];
  const { tally, stop, waitForResponses } = await startTraffic(balancer);
  await waitForResponses("web1", 60);
  await stop();
  expect(Object.fromEntries(tally.lostByReason)).toEqual({});
});

test("responds 503 to every request when there are no backends", async () => {
  const balancer = new BuiltinBalancer();
  const { tally, stop, until } = await startTraffic(balancer);
  await until(() => tally.lost >= 30);
  await stop();
  expect([...tally.lostByReason.keys()].sort()).toEqual(["GET status 503", "POST status 503"]);
  expect(tally.succeeded).toBe(0);
});

test("loses only the in-flight requests when a backend drops its connections", async () => {
  const [web1, web2] = [await startWebServer("web1"), await startWebServer("web2")];
  const balancer = new BuiltinBalancer();
  balancer.backends = [web1.backend, web2.backend];
  const { tally, stop, waitForResponses } = await startTraffic(balancer);
  await waitForResponses("web2");
  web2.server.close();
  web2.server.closeAllConnections();
  await waitForResponses("web1", 60);
  await stop();
  expect(tally.lost).toBeLessThanOrEqual(6);
  for (const reason of tally.lostByReason.keys()) expect(reason).toMatch(/^(GET|POST) status 502$/);
});
