import { Agent, request } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished } from "vitest";
import type {
  ListedMember,
  Sandbox,
  ScriptResult,
} from "../../support/handlers/handler-sandbox.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { defaultWaitTimeout, eventually } from "../../support/harness/waiting.ts";
import { createOrigin } from "../../support/lb/origin.ts";

/**
 * Starts a web server that responds with its name, and returns a matching member with role `web`.
 */
export async function startWebMember(name: string): Promise<ListedMember> {
  const ip = freshIp();
  const server = createOrigin((_, response) => response.end(name));
  await new Promise<void>((resolve) => server.listen(0, ip, resolve));
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  return { name, ip, tags: { role: "web", port: String(port) } };
}

/**
 * Starts a program in the sandbox and captures its output. The program is stopped when the test
 * finishes.
 */
export function startInSandbox(
  sandbox: Sandbox,
  program: string,
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): ManagedProcess {
  const env = { PATH: `${process.env.PATH}:/usr/sbin:/sbin`, ...environment };
  const started = new ManagedProcess(program, [program, ...args], { cwd: sandbox.dir, env });
  onTestFinished(async () => {
    await started.stop();
    await started.exited;
  });
  return started;
}

export interface HttpResult {
  /** 0 if no response was received. */
  readonly status: number;
  readonly text: string;
}

export interface Target {
  readonly host: string;
  readonly port: number;
}

/** Sends one GET and never rejects. Uses a new connection unless a keep-alive `agent` is passed. */
export function httpGet(target: Target, agent: Agent | false = false): Promise<HttpResult> {
  return new Promise((resolve) => {
    const clientRequest = request({ ...target, agent, timeout: defaultWaitTimeout }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk: string) => {
        text += chunk;
      });
      response.once("end", () => resolve({ status: response.statusCode ?? 0, text }));
      response.once("error", (error) => resolve({ status: 0, text: error.message }));
    });
    clientRequest.once("timeout", () => clientRequest.destroy(new Error("no answer")));
    clientRequest.once("error", (error) => resolve({ status: 0, text: error.message }));
    clientRequest.end();
  });
}

/** Sends back-to-back requests until {@link Traffic.stop} is called or the test finishes. */
export class Traffic {
  successCount = 0;
  readonly lost: HttpResult[] = [];
  /** Names of the servers that have responded since the last {@link Traffic.resetServers}. */
  readonly servers = new Set<string>();
  readonly #agent = new Agent({ keepAlive: true });
  readonly #loops: Promise<void>[] = [];
  #stopped = false;

  /** `kept` clients use keep-alive, and `fresh` clients open a connection per request. */
  constructor(target: Target, clients: { readonly kept: number; readonly fresh: number }) {
    for (let count = 0; count < clients.kept; count += 1) this.#startClient(target, this.#agent);
    for (let count = 0; count < clients.fresh; count += 1) this.#startClient(target, false);
    onTestFinished(() => this.stop());
  }

  /** Waits for `count` more successful responses. */
  async waitForResponses(count: number): Promise<void> {
    const goal = this.successCount + count;
    await eventually(`${count} more answers`, () => this.successCount >= goal, { interval: 5 });
  }

  resetServers(): void {
    this.servers.clear();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#loops);
    this.#agent.destroy();
  }

  #startClient(target: Target, agent: Agent | false): void {
    this.#loops.push(this.#loop(target, agent));
  }

  async #loop(target: Target, agent: Agent | false): Promise<void> {
    while (!this.#stopped) {
      const result = await httpGet(target, agent);
      if (result.status === 200) {
        this.successCount += 1;
        this.servers.add(result.text);
      } else {
        this.lost.push(result);
      }
    }
  }
}

/** Waits until a batch of requests is served by all of `names` and no other server. */
export async function waitUntilServedBy(target: Target, names: readonly string[]): Promise<void> {
  let last: string[] = [];
  await eventually(
    `served by ${names.join(", ")}`,
    async () => {
      const results = await Promise.all(
        Array.from({ length: 6 * Math.max(1, names.length) }, () => httpGet(target)),
      );
      last = [...new Set(results.map(({ status, text }) => (status === 200 ? text : `${status}`)))];
      return last.sort().join() === [...names].sort().join();
    },
    { last: () => last },
  );
}

/** The result of a script that succeeded without output. */
export const silentSuccess: ScriptResult = { status: 0, stdout: "", stderr: "" };

/** A proxy whose server list is written by a handler script. */
interface ProxySandbox {
  readonly target: Target;
  update(members: readonly ListedMember[]): Promise<ScriptResult>;
  /** Returns the proxy's log so far. */
  readLog(): string;
}

/** Adds and removes three web servers under load and asserts that no request is lost. */
export async function expectLossless(
  sandbox: ProxySandbox,
  clients: { readonly kept: number; readonly fresh: number },
): Promise<void> {
  const a = await startWebMember("web-a");
  const b = await startWebMember("web-b");
  const c = await startWebMember("web-c");
  expect(await sandbox.update([a, b])).toEqual(silentSuccess);
  await waitUntilServedBy(sandbox.target, ["web-a", "web-b"]);
  const traffic = new Traffic(sandbox.target, clients);
  await traffic.waitForResponses(100);
  for (const members of [[a, b, c], [b, c], [c], [a, c], [a, b, c]]) {
    expect(await sandbox.update(members)).toEqual(silentSuccess);
    await traffic.waitForResponses(100);
    await waitUntilServedBy(
      sandbox.target,
      members.map(({ name }) => name),
    );
  }
  await traffic.stop();
  expect(traffic.lost, sandbox.readLog()).toEqual([]);
}
