import type { ReadStream } from "node:tty";
import { reasonOf } from "../base/errors.js";
import type { Millis } from "../base/units.js";
import { pause } from "../kit/waiting.js";
import type { Cluster } from "./cluster.js";
import type { DemoStep } from "./expectation.js";
import { formatSeconds } from "./report.js";
import { tell } from "./screen.js";
import type { Stage } from "./stage.js";

/** A digit chooses a node, so there are no more nodes than these. */
const nodeNames = Array.from("123456789", (digit) => `web${digit}`);

/** What a key asks for: a step, another choice, the end, or nothing that can be done. */
type KeyWish =
  | { readonly kind: "step"; readonly step: DemoStep }
  | { readonly kind: "choose"; readonly name: string }
  | { readonly kind: "help" }
  | { readonly kind: "quit" }
  | { readonly kind: "impossible"; readonly why: string };

/** What the meaning of a key depends on. */
type DemoSituation = Pick<Cluster, "running" | "gone"> & {
  readonly chosen: string | undefined;
  /** The name for the next node that is added; undefined if each number has a node, or one that may return. */
  readonly nextName: string | undefined;
};

/** The keys, explained. */
const keyLines = [
  "a  add a web node",
  "s  stop the chosen one: its agent leaves, then its server stops",
  "k  kill -9 the chosen one, agent and server",
  "r  return the one that went last, at another address",
  "1-9  choose web1 to web9    h  this help    q  quit",
];

/** Steps that may wait for the one that is going on. */
const waitingLimit = 5;

/** How long the demo may wait for the step that is going on when the user has had enough. */
const quitBound: Millis = 1_000;

/** Does what the keys say, one step after the other, until the user quits. */
export class Interactive {
  #chosen: string | undefined;
  /** The step that is going on, and those that wait for it. */
  readonly #waiting: DemoStep[] = [];
  #steps: Promise<void> = Promise.resolve();
  readonly #cluster: Cluster;
  readonly #stage: Stage;

  constructor(cluster: Cluster, stage: Stage) {
    this.#cluster = cluster;
    this.#stage = stage;
  }

  /** The node that the next stop or kill is for. */
  get chosen(): string | undefined {
    const { running } = this.#cluster;
    return running.find((name) => name === this.#chosen) ?? running[0];
  }

  /** Resolves when the user quits. `onTerminal` gets what gives the terminal back, for an early end. */
  async run(input: ReadStream, onTerminal: (restore: () => void) => void): Promise<void> {
    showKeys();
    await new Promise<void>((resolve) => {
      onTerminal(readKeys(input, (key) => this.#handle(key, resolve)));
    });
    await Promise.race([this.#steps, pause(quitBound)]);
  }

  #handle(key: string, quit: () => void): void {
    const { running, gone } = this.#cluster;
    const awaited = this.#waiting.filter(({ kind }) => kind === "add").map(({ name }) => name);
    const taken = new Set([...running, ...gone, ...awaited]);
    const nextName = nodeNames.find((name) => !taken.has(name));
    const wish = readWish(key, { running, gone, chosen: this.chosen, nextName });
    if (wish === undefined) return;
    if (wish.kind === "quit") quit();
    else if (wish.kind === "help") showKeys();
    else if (wish.kind === "choose") this.#chosen = wish.name;
    else if (wish.kind === "step") this.#enqueue(wish.step);
    else tell("you", `cannot: ${wish.why}`);
  }

  #enqueue(step: DemoStep): void {
    if (this.#waiting.length >= waitingLimit) return;
    this.#waiting.push(step);
    tell("you", `${step.kind} ${step.name}`);
    this.#steps = this.#steps.then(async () => {
      await this.#perform(step);
      this.#waiting.shift();
    });
  }

  async #perform(step: DemoStep): Promise<void> {
    // Keys that were pressed in a hurry may ask for a node that is gone by now.
    const { running, gone } = this.#cluster;
    const from = step.kind === "return" ? gone : running;
    if (step.kind !== "add" && !from.includes(step.name)) return;
    try {
      const phase = await this.#stage.perform(step);
      const { answered, lost } = phase.tally;
      const settled = `settled after ${formatSeconds(phase.watch.settledAfter)}`;
      tell("clients", `${settled}: ${answered} answers, ${lost} requests lost`);
    } catch (error) {
      tell(step.name, reasonOf(error));
    }
  }
}

function showKeys(): void {
  for (const line of keyLines) tell("keys", line);
}

/** Hands each key to `onKey` as it is pressed; returns what gives the terminal back. */
function readKeys(input: ReadStream, onKey: (key: string) => void): () => void {
  const handle = (text: string) => {
    for (const key of text) onKey(key);
  };
  input.setRawMode(true);
  input.setEncoding("utf8").on("data", handle).resume();
  return () => {
    input.off("data", handle).pause();
    input.setRawMode(false);
  };
}

/** What the user wants with `key`; undefined if the key means nothing. Ctrl-C and Ctrl-D quit. */
export function readWish(key: string, situation: DemoSituation): KeyWish | undefined {
  const { running, gone, chosen, nextName } = situation;
  const step = (kind: DemoStep["kind"], name: string | undefined, why: string): KeyWish =>
    name === undefined ? { kind: "impossible", why } : { kind: "step", step: { kind, name } };
  if (["q", "\x03", "\x04"].includes(key)) return { kind: "quit" };
  if (key === "h" || key === "?") return { kind: "help" };
  if (key === "a") return step("add", nextName, "no number is free: return a node that is gone");
  if (key === "r") {
    return step("return", gone.at(-1), "nobody is gone who could return: stop a node first");
  }
  if (key === "s" || key === "k") {
    const why = "one must remain: without any, there is nothing to show";
    return step(key === "s" ? "stop" : "kill", running.length < 2 ? undefined : chosen, why);
  }
  const name = `web${key}`;
  if (running.includes(name)) return { kind: "choose", name };
  return nodeNames.includes(name) ? { kind: "impossible", why: `${name} does not run` } : undefined;
}
