import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { get as getOverTls } from "node:https";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { gossipdBin } from "#harness/agent-process.js";
import { defaultWaitTimeout, eventually, withDeadline } from "#harness/waiting.js";
import { findProgram, missingNamespaces, missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import type { LoadGenerator, LoadOptions } from "./support/load-client.js";
import type { LostRequest } from "./support/load-recorder.js";
import { requestHost, waitForResponse } from "./support/request-host.js";
import type { ProxyName } from "./support/sample-proxy.js";
import { getServiceHost, ServicesTestbed } from "./support/services-testbed.js";
import type { WebNode } from "./support/testbed.js";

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

function canRun(proxy: ProxyName): boolean {
  if (missingPrograms(proxy, "curl").length > 0 || missingNamespaces() !== undefined) return false;
  return proxy !== "caddy" || isCaddySupported();
}

/** The sample uses `stream_close_delay`, which needs Caddy 2.7. Prints a warning if Caddy is older. */
function isCaddySupported(): boolean {
  const version = execFileSync(findProgram("caddy") ?? "caddy", ["version"], { encoding: "utf8" });
  if (!/^v?2\.[0-6]\./.test(version)) return true;
  process.stderr.write(`SKIPPED: Caddy 2.7 or later is required, found ${version}`);
  return false;
}

async function startTestbed(proxy: ProxyName, window = "10m"): Promise<ServicesTestbed> {
  const testbed = await ServicesTestbed.start(proxy, { guard: { window } });
  onTestFinished(() => testbed.stop());
  onTestFailed(() => {
    const log = testbed.agent.combinedOutput.split("\n").filter((line) => !line.includes("DEBUG"));
    process.stderr.write(`${log.join("\n")}\n${testbed.proxy.child.combinedOutput.slice(-4_000)}`);
  });
  return testbed;
}

/** Drains a member and kills its server, so that a request that is still in flight is lost. */
async function stopMember({ agent, name, web }: WebNode): Promise<void> {
  agent.signalLeave();
  await withDeadline(`the drain of ${name}`, defaultWaitTimeout, agent.ended);
  await web.child.kill();
}

for (const proxy of ["haproxy", "nginx", "caddy", "traefik"] as const) {
  test.runIf(canRun(proxy))(
    `${proxy} keeps serving while three services appear, scale, are redeployed and disappear`,
    async () => {
      const testbed = await startTestbed(proxy, "1s");
      const addService = async (name: string): Promise<Service> => {
        const virtualHost = getServiceHost(name);
        const earlierReloads = countReloads(testbed);
        const first = await testbed.add(name, `${name}1`);
        // A response is not enough, because an outgoing worker may still answer with 404.
        await runCli(testbed, "wait", "-members=1", `-tag=role=${name}`, "-lb-applied");
        await waitForResponse(testbed.target, virtualHost, first.name);
        const load = startLoad({
          target: testbed.target,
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
        const reloads = countReloads(testbed) - earlierReloads;
        const clients = Object.values(selectClients(proxy)).reduce((sum, count) => sum + count);
        expect(lost.length, name).toBeLessThanOrEqual(reloads * clients);
        expect(Object.keys(servers).sort()).toEqual([`${name}1`, `${name}2`, `${name}3`]);
        await Promise.all(members.map(stopMember));
        await waitForResponse(testbed.target, getServiceHost(name), "status 404");
      };

      const api = await addService("api");
      const others = await Promise.all(["shop", "blog"].map(addService));

      const worker = proxy === "haproxy" ? await testbed.proxy.readWorkerPid() : undefined;
      await Promise.all(
        [api, ...others].map(async (service) => {
          await Promise.all([addMember(service, 2), addMember(service, 3)]);
          const replaced = service.members.filter(({ name }) => name !== `${service.name}3`);
          await Promise.all(replaced.map(stopMember));
        }),
      );
      if (worker !== undefined) expect(await testbed.proxy.readWorkerPid()).toBe(worker);

      await Promise.all(others.map(removeService));
      await removeService(api);
    },
  );
}

for (const proxy of ["caddy", "traefik"] as const) {
  describe.runIf(canRun(proxy))(proxy, () => {
    test("keeps a WebSocket and a slow request open through another service's change and a drain", async () => {
      const testbed = await startTestbed(proxy);
      const host = getServiceHost("chat");
      const chat = await testbed.add("chat", "chat1", { host: getServiceHost("talk") });
      await waitForResponse(testbed.target, host, "chat1");
      expect(await requestHost(testbed.target, "Talk.Apps.Example.com:80")).toBe("chat1");
      const webSocket = await openWebSocket(testbed, host);
      const held = get({ ...testbed.target, path: "/held", headers: { host }, agent: false });
      const heldBody = once(held, "response").then(([response]) => text(response));
      await eventually("the slow request arrives", async () => {
        const { arrived, answered } = await chat.web.fetchRequestCounts();
        return arrived > answered;
      });

      await testbed.add("shop", "shop1");
      await waitForResponse(testbed.target, getServiceHost("shop"), "shop1");
      expect(await echo(webSocket, "after the change")).toBe("after the change");

      const stopped = stopMember(chat);
      await waitForResponse(testbed.target, host, "status 503");
      await waitForConnections(testbed, "chat1", 2);
      await chat.web.release();
      expect(await heldBody).toBe("..");
      await waitForConnections(testbed, "chat1", 1);
      expect(await echo(webSocket, "during the drain")).toBe("during the drain");
      webSocket.end();
      await stopped;
    });
  });
}

test.runIf(canRun("caddy"))(
  "caddy issues certificates only for the hosts of services",
  async () => {
    const testbed = await startTestbed("caddy");
    await testbed.add("api", "api1");
    await waitForResponse(testbed.target, getServiceHost("api"), "api1");
    const request = async (host: string): Promise<string> => {
      // The certificate comes from the test's own authority.
      const options = { host: testbed.target.host, headers: { host }, rejectUnauthorized: false };
      const [response] = await once(getOverTls({ ...options, agent: false }), "response");
      return await text(response as IncomingMessage);
    };
    expect(await request(getServiceHost("api"))).toBe("api1\n");
    await expect(request(getServiceHost("other"))).rejects.toThrow(/alert internal error/);
  },
);

async function openWebSocket({ target }: ServicesTestbed, host: string): Promise<Socket> {
  const headers = { host, connection: "Upgrade", upgrade: "websocket" };
  const [, socket] = await once(get({ ...target, headers, agent: false }), "upgrade");
  onTestFinished(() => void socket.destroy());
  return socket.setEncoding("utf8");
}

/** Returns what the server sends back, or undefined if the connection is closed. */
async function echo(socket: Socket, message: string): Promise<string | undefined> {
  if (!socket.writable) return undefined;
  socket.write(message);
  const [reply] = await Promise.race([once(socket, "data"), once(socket, "end")]);
  return reply;
}

/** Waits until the balancer reports that `member` is draining and has `count` connections. */
async function waitForConnections(
  testbed: ServicesTestbed,
  member: string,
  count: number,
): Promise<void> {
  const readState = () => runCli(testbed, "query", "-early", "-node=edge", "lb-drained", member);
  await expect.poll(readState, { interval: 250 }).toContain(`"state":"draining","inUse":${count}`);
}

/** Returns the number of reloads that the balancer has started. */
function countReloads({ agent }: ServicesTestbed): number {
  return agent.combinedOutput.match(/reloading proxy/g)?.length ?? 0;
}

/** Runs a command against the balancer's agent, and returns its output. */
async function runCli(
  { agent }: ServicesTestbed,
  command: string,
  ...args: string[]
): Promise<string> {
  const argv = [gossipdBin, command, `-rpc-addr=${agent.rpc}`, ...args];
  return (await promisify(execFile)(process.execPath, argv)).stdout;
}
