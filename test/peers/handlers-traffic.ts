import { Agent, createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished } from "vitest";
import { freshIp } from "../../src/kit/loopback.js";
import { ManagedProcess } from "../../src/kit/program.js";
import { defaultWaitTimeout, eventually } from "../../src/kit/waiting.js";
import type { ListedMember, Ran, Sandbox } from "../bundled-handlers/sandbox.js";

/**
 * Starts a web server that responds with its name, and returns a matching member with role `web`.
 */
export async function webNode(name: string): Promise<ListedMember> {
  const ip = freshIp();
  const server = createServer((_, response) => response.end(name));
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
export function start(
  box: Sandbox,
  program: string,
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): ManagedProcess {
  const env = { PATH: `${process.env.PATH}:/usr/sbin:/sbin`, ...environment };
  const started = new ManagedProcess(program, [program, ...args], { cwd: box.dir, env });
  onTestFinished(async () => {
    await started.stop();
    await started.exited;
  });
  return started;
}

export interface Answer {
  /** 0 if no response was received. */
  readonly status: number;
  readonly text: string;
}

export interface Target {
  readonly host: string;
  readonly port: number;
}

/** Sends one GET and never rejects. Uses a new connection unless a keep-alive `agent` is passed. */
export function get(target: Target, agent: Agent | false = false): Promise<Answer> {
  return new Promise((resolve) => {
    const asked = request({ ...target, agent, timeout: defaultWaitTimeout }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (part: string) => {
        text += part;
      });
      response.once("end", () => resolve({ status: response.statusCode ?? 0, text }));
      response.once("error", (error) => resolve({ status: 0, text: error.message }));
    });
    asked.once("timeout", () => asked.destroy(new Error("no answer")));
    asked.once("error", (error) => resolve({ status: 0, text: error.message }));
    asked.end();
  });
}

/** Sends back-to-back requests until {@link Traffic.stop} is called or the test finishes. */
export class Traffic {
  answered = 0;
  readonly lost: Answer[] = [];
  /** Names of the servers that have responded since the last {@link Traffic.resetServers}. */
  readonly by = new Set<string>();
  readonly #agent = new Agent({ keepAlive: true });
  readonly #loops: Promise<void>[] = [];
  #stopped = false;

  /** `kept` clients use keep-alive, and `fresh` clients open a connection per request. */
  constructor(target: Target, clients: { readonly kept: number; readonly fresh: number }) {
    for (let count = 0; count < clients.kept; count += 1) this.#begin(target, this.#agent);
    for (let count = 0; count < clients.fresh; count += 1) this.#begin(target, false);
    onTestFinished(() => this.stop());
  }

  /** Waits for `count` more successful responses. */
  async more(count: number): Promise<void> {
    const goal = this.answered + count;
    await eventually(`${count} more answers`, () => this.answered >= goal, { interval: 5 });
  }

  forget(): void {
    this.by.clear();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#loops);
    this.#agent.destroy();
  }

  #begin(target: Target, agent: Agent | false): void {
    this.#loops.push(this.#loop(target, agent));
  }

  async #loop(target: Target, agent: Agent | false): Promise<void> {
    while (!this.#stopped) {
      const answer = await get(target, agent);
      if (answer.status === 200) {
        this.answered += 1;
        this.by.add(answer.text);
      } else {
        this.lost.push(answer);
      }
    }
  }
}

/** Waits until a batch of requests is served by all of `names` and no other server. */
export async function servedBy(target: Target, names: readonly string[]): Promise<void> {
  let last: string[] = [];
  await eventually(
    `served by ${names.join(", ")}`,
    async () => {
      const answers = await Promise.all(
        Array.from({ length: 6 * Math.max(1, names.length) }, () => get(target)),
      );
      last = [...new Set(answers.map(({ status, text }) => (status === 200 ? text : `${status}`)))];
      return last.sort().join() === [...names].sort().join();
    },
    { last: () => last },
  );
}

/** The result of a script that succeeded without output. */
export const done: Ran = { status: 0, stdout: "", stderr: "" };

/** A proxy whose server list is written by a handler script. */
interface Box {
  readonly target: Target;
  update(members: readonly ListedMember[]): Promise<Ran>;
  /** Returns the proxy's log so far. */
  said(): string;
}

/** Adds and removes three web servers under load and asserts that no request is lost. */
export async function expectLossless(
  box: Box,
  clients: { readonly kept: number; readonly fresh: number },
): Promise<void> {
  const a = await webNode("web-a");
  const b = await webNode("web-b");
  const c = await webNode("web-c");
  expect(await box.update([a, b])).toEqual(done);
  await servedBy(box.target, ["web-a", "web-b"]);
  const traffic = new Traffic(box.target, clients);
  await traffic.more(100);
  for (const members of [[a, b, c], [b, c], [c], [a, c], [a, b, c]]) {
    expect(await box.update(members)).toEqual(done);
    await traffic.more(100);
    await servedBy(
      box.target,
      members.map(({ name }) => name),
    );
  }
  await traffic.stop();
  expect(traffic.lost, box.said()).toEqual([]);
}
