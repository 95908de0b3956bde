import { expect, test } from "vitest";
import { randomIntBelow, SeededRandom } from "../../src/base/random.js";
import type { Millis } from "../../src/base/units.js";
import { BalancerCommands } from "../lb/support/balancer-commands.js";
import { createSyncedBalancer, type VirtualBalancer } from "../lb/support/virtual-balancer.js";
import { seeds } from "../support/seeds.js";

const nodes = ["web1", "web2", "web3"];

/**
 * Applies seeded random changes, pauses, restarts and faults to a balancer. Whenever a command would
 * report success for a member, the proxy must agree, and must go on agreeing until that member changes.
 */
class CommandHistory {
  readonly successes = { wait: 0, ready: 0, drain: 0 };
  readonly #harness: VirtualBalancer;
  readonly #commands: BalancerCommands;
  readonly #random: SeededRandom;
  readonly #steps: string[] = [];
  /** The command that has reported success for each member since the member last changed. */
  readonly #promises = new Map<string, keyof CommandHistory["successes"]>();
  /** Whether a fault has been injected since the balancer was last in sync. */
  #mayHaveStaleFile = false;
  #moves = 0;

  constructor(harness: VirtualBalancer, seed: number) {
    this.#harness = harness;
    this.#commands = new BalancerCommands(harness);
    this.#random = new SeededRandom(seed);
  }

  async step(): Promise<void> {
    const harness = this.#harness;
    const node = this.#pick(nodes);
    const verb = this.#pick(["render", "check", "perform", "reload", "observe"] as const);
    const change = (changes: Parameters<VirtualBalancer["setMember"]>[1]) => () => {
      this.#promises.delete(node);
      harness.setMember(node, changes);
    };
    const ready = change({ status: "alive", tags: new Map([["role", "web"]]) });
    const drain = change({ tag: ["state", "draining"] });
    const [label, action] = this.#pick<readonly [string, () => unknown]>([
      [`ready ${node}`, ready],
      [`ready ${node}`, ready],
      [`ready ${node}`, ready],
      [`drain ${node}`, drain],
      [`drain ${node}`, drain],
      [`crash ${node}`, change({ status: "failed" })],
      [`move ${node}`, change({ ip: `10.1.0.${(this.#moves++ % 250) + 1}` })],
      [`invalid port ${node}`, change({ tag: ["port", "none"] })],
      [`request ${node}`, () => this.#startRequest(node)],
      ["pause", () => harness.balancer.execute({ kind: "pause" })],
      ["resume", () => harness.balancer.execute({ kind: "resume" })],
      ["resume", () => harness.balancer.execute({ kind: "resume" })],
      ["restart of the agent", () => this.#restartAgent()],
      ["external reload", () => this.#reloadExternally()],
      [`slow ${verb}`, () => this.#inject(() => harness.proxy.delays.set(verb, 400))],
      [`failing ${verb}`, () => this.#inject(() => harness.proxy.failures.set(verb, "failed"))],
      ["end of faults", () => this.#clearFaults()],
      ["end of faults", () => this.#clearFaults()],
    ]);
    const duration = this.#pick([0, 10, 60, 300, 1_500, 4_000]);
    this.#steps.push(`${label} (${duration} ms)`);
    await action();
    await this.#advanceAndCheck(duration);
  }

  async #advanceAndCheck(duration: Millis): Promise<void> {
    const { host } = this.#harness;
    const end = host.now() + duration;
    for (let tick = 5; ; tick = Math.min(200, tick * 2)) {
      for (const node of nodes) await this.#check(node);
      if (host.now() >= end) return;
      await host.advance(Math.min(tick, end - host.now()));
    }
  }

  async #check(node: string): Promise<void> {
    const { members, proxy } = this.#harness;
    const { ip, status, tags } = members.get(node) ?? expect.unreachable();
    if (status !== "alive") return;
    if (tags.get("state") === "draining") {
      if (await this.#commands.confirms(node, "out")) this.#record(node, "drain");
    } else {
      if (await this.#commands.confirms(node, "serving")) this.#record(node, "ready");
      if ((await this.#commands.wait(node)).isMet) this.#record(node, "wait");
    }
    const command = this.#promises.get(node);
    if (command === undefined) return;
    const servers = [...proxy.servers, ...proxy.oldServers.values()].filter(
      (server) => server.node === node,
    );
    const agrees =
      command === "drain"
        ? servers.every(({ inUse, state }) => state !== "ready" && inUse === 0)
        : !tags.has("port") && servers.some((item) => item.state === "ready" && item.ip === ip);
    if (agrees) return;
    const history = this.#steps.slice(-12).join(", ");
    expect.fail(`${command} succeeded for ${node}, but: ${JSON.stringify(servers)}; ${history}`);
  }

  #record(node: string, command: keyof CommandHistory["successes"]): void {
    this.#promises.set(node, command);
    this.successes[command] += 1;
  }

  #startRequest(node: string): void {
    const { host, proxy } = this.#harness;
    if (!proxy.ready.includes(node)) return;
    const server = proxy.servers.find((item) => item.node === node && item.state === "ready");
    if (server === undefined) return;
    server.inUse = 1;
    host.after(700, () => {
      server.inUse = 0;
      proxy.oldServers.delete(`old ${server.name}`);
    });
  }

  async #restartAgent(): Promise<void> {
    const { host, balancer } = this.#harness;
    let isStopped = false;
    void balancer.stop().then(() => {
      isStopped = true;
    });
    await host.until("the end of the agent", () => isStopped);
    this.#harness.open();
    this.#harness.pushView();
  }

  /** A drain deliberately succeeds without a file that cannot be updated, so that case is skipped. */
  #reloadExternally(): void {
    const { file, isInSync, proxy } = this.#harness;
    if (isInSync && proxy.failures.size + proxy.delays.size === 0) this.#mayHaveStaleFile = false;
    if (!this.#mayHaveStaleFile) proxy.restart(file.text ?? "");
  }

  #inject(fault: () => void): void {
    this.#clearFaults();
    fault();
    this.#mayHaveStaleFile ||= this.#harness.proxy.failures.size > 0;
    this.#mayHaveStaleFile ||= this.#harness.proxy.delays.has("check");
  }

  #clearFaults(): void {
    this.#harness.proxy.failures.clear();
    this.#harness.proxy.delays.clear();
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[randomIntBelow(this.#random, choices.length)] as T;
  }
}

test.for(seeds(3).flatMap((seed) => [true, false].map((runtime) => ({ seed, runtime }))))(
  "the proxy agrees whenever wait, ready or drain would succeed (SEED=$seed, runtime $runtime)",
  async ({ seed, runtime }) => {
    const harness = await createSyncedBalancer([...nodes, "web9"], {}, runtime);
    const history = new CommandHistory(harness, seed);
    for (let step = 0; step < 300; step += 1) await history.step();
    for (const count of Object.values(history.successes)) expect(count).toBeGreaterThan(50);
  },
);
