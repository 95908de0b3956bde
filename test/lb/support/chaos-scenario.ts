import { expect } from "vitest";
import { randomIntBelow, SeededRandom } from "../../../src/base/random.js";
import { type Instant, type Millis, seconds } from "../../../src/base/units.js";
import { isValidConfig } from "./fake-proxy.js";
import type { VirtualBalancer } from "./virtual-balancer.js";

/**
 * Extra time for which a removed server may receive requests after a proxy fault. It covers the
 * retry backoff, which is still short.
 */
const faultRecoveryTime: Millis = seconds(20);

/** Maximum duration of an injected fault. */
const maxFaultDuration: Millis = seconds(5);

const churningMembers = Array.from({ length: 12 }, (_, index) => `web${index + 10}`);

/**
 * Applies seeded random membership changes, restarts, manual edits and faults to a balancer, and
 * checks that removed servers stop receiving requests in time.
 */
export class ChaosScenario {
  readonly #harness: VirtualBalancer;
  readonly #random: SeededRandom;
  readonly #bound: Millis;
  /** Time from which each address must no longer receive requests. */
  readonly #removedAt = new Map<string, Instant>();
  #faultUntil: Instant = 0;
  #hasFault = false;
  #addresses = 100;
  readonly steps: string[] = [];

  constructor(harness: VirtualBalancer, seed: number, bound: Millis) {
    this.#harness = harness;
    this.#bound = bound;
    this.#random = new SeededRandom(seed);
  }

  async step(): Promise<void> {
    const node = this.#pick(churningMembers);
    const actions: readonly (readonly [string, () => unknown])[] = [
      [`join ${node}`, () => this.#join(node)],
      [`join ${node}`, () => this.#join(node)],
      [`leave ${node}`, () => this.#leave(node, "left")],
      [`crash ${node}`, () => this.#leave(node, "failed")],
      [`suspect ${node}`, () => this.#suspect(node)],
      [`drain ${node}`, () => this.#tag(node, "draining")],
      [`ready ${node}`, () => this.#tag(node, "ready")],
      [`weight ${node}`, () => this.#weight(node)],
      ["restart of the agent", () => this.#restartAgent()],
      ["restart of the proxy", () => this.#harness.proxy.restart(this.#harness.file.text ?? "")],
      ["edit by hand", () => this.#editFileManually()],
      ["state by hand", () => this.#changeStateManually()],
      ["trouble", () => this.#injectFault()],
      ["requests", () => this.#startRequests()],
    ];
    const [label, action] = this.#pick(actions);
    this.steps.push(label);
    await action();
    await this.#advanceAndCheck(this.#pick([0, 1, 20, 200, 1_000, 3_000]));
  }

  /** Clears all faults and lets the balancer converge. */
  async finish(): Promise<void> {
    this.#clearFault();
    for (const node of this.#harness.proxy.ready) this.#harness.proxy.server(node).inUse = 0;
    await this.#advanceAndCheck(120_000);
  }

  get expected(): readonly string[] {
    return [...this.#harness.members.values()]
      .filter(
        ({ status, tags }) => status === "alive" && (tags.get("state") ?? "ready") === "ready",
      )
      .map(({ name, ip }) => `${name} ${ip}`)
      .sort();
  }

  async #advanceAndCheck(duration: Millis): Promise<void> {
    const { host } = this.#harness;
    const end = host.now() + duration;
    do {
      await host.advance(Math.min(20, Math.max(1, end - host.now())));
      if (this.#hasFault && host.now() >= this.#faultUntil) this.#clearFault();
      this.#checkInvariants();
    } while (host.now() < end);
  }

  #checkInvariants(): void {
    const { proxy, file, host } = this.#harness;
    if (!isValidConfig(file.text ?? "")) expect.fail(`the file is not valid:\n${file.text}`);
    const isRecovering = host.now() < this.#faultUntil + faultRecoveryTime;
    const bound = this.#bound + (isRecovering ? faultRecoveryTime + maxFaultDuration : 0);
    for (const server of proxy.servers) {
      if (server.state !== "ready") continue;
      const since = this.#removedAt.get(server.ip);
      if (since === undefined || host.now() - since <= bound) continue;
      const last = this.steps.slice(-15).join(", ");
      throw new Error(
        `${server.node} ${server.ip} is served ${host.now() - since} ms after it was gone; ${last}; ${JSON.stringify(this.#harness.status.reason)}`,
      );
    }
  }

  #join(node: string): void {
    const member = this.#harness.members.get(node);
    const moves = randomIntBelow(this.#random, 3) === 0;
    this.#addresses += 1;
    const ip =
      moves || member === undefined
        ? `10.1.${this.#addresses >> 8}.${this.#addresses & 255}`
        : member.ip;
    if (member !== undefined && member.ip !== ip) this.#markRemoved(member.ip);
    this.#removedAt.delete(ip);
    const tags = new Map([["role", "web"]]);
    this.#harness.setMember(node, { status: "alive", suspected: false, ip, tags });
  }

  #leave(node: string, status: "left" | "failed"): void {
    const member = this.#harness.members.get(node);
    if (member === undefined) return;
    this.#harness.setMember(node, { status, suspected: false });
    this.#markRemoved(member.ip);
  }

  #suspect(node: string): void {
    if (this.#harness.members.get(node)?.status !== "alive") return;
    this.#harness.setMember(node, { suspected: true });
    this.#harness.host.after(1_500, () => this.#harness.setMember(node, { suspected: false }));
  }

  #tag(node: string, state: string): void {
    const member = this.#harness.members.get(node);
    if (member?.status !== "alive") return;
    this.#harness.setMember(node, { tag: ["state", state] });
    if (state === "ready") this.#removedAt.delete(member.ip);
    else this.#markRemoved(member.ip);
  }

  #weight(node: string): void {
    if (this.#harness.members.get(node)?.status !== "alive") return;
    this.#harness.setMember(node, {
      tag: ["weight", String(1 + randomIntBelow(this.#random, 256))],
    });
  }

  #markRemoved(ip: string): void {
    if (!this.#removedAt.has(ip)) this.#removedAt.set(ip, this.#harness.host.now());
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
    // The restarted balancer warms up and must not remove servers that it has not seen yet.
    this.#faultUntil = Math.max(this.#faultUntil, host.now());
  }

  #editFileManually(): void {
    const { file } = this.#harness;
    const lines = (file.text ?? "").split("\n");
    const drop = randomIntBelow(this.#random, lines.length);
    const comment = `# by hand ${this.#addresses++}`;
    file.text = [
      comment,
      ...lines.filter((line, index) => index !== drop && !line.startsWith("#")),
    ].join("\n");
  }

  #changeStateManually(): void {
    const { proxy, host } = this.#harness;
    const found = this.#pick(proxy.servers);
    if (found === undefined) return;
    found.state = this.#pick(["ready", "drain", "maint"] as const);
    // The next drift check repairs this, so restart the server's removal deadline.
    if (this.#removedAt.has(found.ip)) this.#removedAt.set(found.ip, host.now());
    this.#faultUntil = Math.max(this.#faultUntil, host.now());
  }

  #injectFault(): void {
    const { proxy, file, host } = this.#harness;
    this.#clearFault();
    this.#hasFault = true;
    this.#faultUntil = host.now() + randomIntBelow(this.#random, maxFaultDuration);
    const verb = this.#pick(["render", "check", "perform", "reload", "observe"] as const);
    const kind = this.#pick(["fails", "slow", "away", "disk"] as const);
    if (kind === "fails") proxy.failures.set(verb, `${verb} failed`);
    if (kind === "slow") proxy.delays.set(verb, 800);
    if (kind === "away") proxy.isDown = true;
    if (kind === "disk")
      file.failures.add(this.#pick(["read", "stage", "commit", "confirm", "restore"] as const));
    this.steps.push(`${kind} ${verb}`);
  }

  #clearFault(): void {
    const { proxy, file } = this.#harness;
    this.#hasFault = false;
    proxy.failures.clear();
    proxy.delays.clear();
    file.failures.clear();
    if (proxy.isDown) proxy.restart(file.text ?? "");
  }

  #startRequests(): void {
    const { proxy, host } = this.#harness;
    const server = this.#pick(proxy.servers);
    if (server === undefined) return;
    server.inUse = 1 + randomIntBelow(this.#random, 3);
    host.after(700, () => {
      server.inUse = 0;
    });
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[randomIntBelow(this.#random, choices.length)] as T;
  }
}
