import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, expect, test } from "vitest";
import { type Backend, BuiltinBalancer } from "../../src/demo/builtin.js";
import { RequestTally, startLoad } from "../../src/demo/load.js";
import { createWebServer } from "../../src/demo/web-server.js";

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

async function webServer(name: string): Promise<{ backend: Backend; server: Server }> {
  const server = createWebServer(name);
  return { backend: { name, ip, port: await listen(server) }, server };
}

/** Starts load through `balancer` and returns helpers that wait for response counts. */
async function requestsThrough(balancer: BuiltinBalancer) {
  const port = await listen(balancer.server);
  const tally = new RequestTally();
  const waiting = new Set<() => void>();
  const stop = startLoad({
    ip,
    port,
    fresh: 3,
    kept: 3,
    pause: 1,
    onOutcome: (outcome) => {
      tally.add(outcome);
      for (const look of waiting) look();
    },
  });
  const until = (isSo: () => boolean) =>
    new Promise<void>((resolve) => {
      const look = () => {
        if (!isSo()) return;
        waiting.delete(look);
        resolve();
      };
      waiting.add(look);
    });
  const answersBy = (name: string) => tally.answeredBy.get(name) ?? 0;
  const more = (name: string, count = 30) => {
    const enough = answersBy(name) + count;
    return until(() => answersBy(name) >= enough);
  };
  return { tally, stop, more, until, answersBy };
}

test("loses no request while backends are added and removed", async () => {
  const [one, two, three] = [
    await webServer("web1"),
    await webServer("web2"),
    await webServer("web3"),
  ];
  const balancer = new BuiltinBalancer();
  balancer.backends = [one.backend, two.backend];
  const { tally, stop, more, answersBy } = await requestsThrough(balancer);
  await Promise.all([more("web1"), more("web2")]);
  balancer.backends = [one.backend, two.backend, three.backend];
  await more("web3");
  balancer.backends = [one.backend, three.backend];
  two.server.close();
  await more("web1");
  const afterwards = answersBy("web2");
  await more("web3");
  expect(answersBy("web2")).toBe(afterwards);
  await stop();
  expect(Object.fromEntries(tally.lostByReason)).toEqual({});
});

test("retries on the next backend when a connection is refused", async () => {
  const [one, dead] = [await webServer("web1"), await webServer("web2")];
  dead.server.close();
  await once(dead.server, "close");
  const balancer = new BuiltinBalancer();
  balancer.backends = [dead.backend, one.backend];
  const { tally, stop, more } = await requestsThrough(balancer);
  await more("web1", 60);
  await stop();
  expect(Object.fromEntries(tally.lostByReason)).toEqual({});
});

test("responds 503 to every request when there are no backends", async () => {
  const balancer = new BuiltinBalancer();
  const { tally, stop, until } = await requestsThrough(balancer);
  await until(() => tally.lost >= 30);
  await stop();
  expect([...tally.lostByReason.keys()].sort()).toEqual(["GET status 503", "POST status 503"]);
  expect(tally.answered).toBe(0);
});

test("loses only the in-flight requests when a backend drops its connections", async () => {
  const [one, two] = [await webServer("web1"), await webServer("web2")];
  const balancer = new BuiltinBalancer();
  balancer.backends = [one.backend, two.backend];
  const { tally, stop, more } = await requestsThrough(balancer);
  await more("web2");
  two.server.close();
  two.server.closeAllConnections();
  await more("web1", 60);
  await stop();
  expect(tally.lost).toBeLessThanOrEqual(6);
  for (const why of tally.lostByReason.keys()) expect(why).toMatch(/^(GET|POST) status 502$/);
});
