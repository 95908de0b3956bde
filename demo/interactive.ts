import type { ReadStream } from "node:tty";
import { getErrorMessage } from "../src/base/errors.ts";
import type { Millis } from "../src/base/units.ts";
import { resolvesWithin } from "../src/system/timers.ts";
import type { DemoCluster } from "./cluster.ts";
import type { DemoStep } from "./expectation.ts";
import { formatTally } from "./report.ts";
import { printEvent } from "./screen.ts";
import type { StepRunner } from "./step-runner.ts";

/** Nodes are selected by digit, which limits them to nine. */
const nodeNames = Array.from("123456789", (digit) => `web${digit}`);

type NodeLists = Pick<DemoCluster, "running" | "stopped">;

const keyHelp = [
  "a  add a web node",
  "s  stop the selected node gracefully (drain, leave, stop)",
  "k  kill the selected node's agent and server with SIGKILL",
  "r  restart the last stopped node at a new address",
  "1-9  select web1 to web9    h  show this help    q  quit",
];

/** Maximum number of queued steps. */
const maxQueuedSteps = 5;

/** Maximum time to wait for the current step when the user quits. */
const quitTimeout: Millis = 1_000;

/** Runs the steps that the user requests by key, one at a time, until the user quits. */
export class InteractiveSession {
  #selected: string | undefined;
  /** The current step, followed by the queued ones. */
  readonly #queue: DemoStep[] = [];
  #steps: Promise<void> = Promise.resolve();
  readonly #cluster: NodeLists;
  readonly #runner: Pick<StepRunner, "perform">;

  constructor(cluster: NodeLists, runner: Pick<StepRunner, "perform">) {
    this.#cluster = cluster;
    this.#runner = runner;
  }

  /** The node that the next stop or kill applies to. */
  get selected(): string | undefined {
    const { running } = this.#cluster;
    return running.find((name) => name === this.#selected) ?? running[0];
  }

  /**
   * Resolves when the user quits with q, Ctrl-C or Ctrl-D. Restores the terminal when `signal` is
   * aborted.
   */
  async run(input: ReadStream, signal: AbortSignal): Promise<void> {
    showKeys();
    const quit = Promise.withResolvers<void>();
    input.setRawMode(true).setEncoding("utf8").resume();
    signal.addEventListener("abort", () => input.pause().setRawMode(false));
    input.on("data", (text: string) => {
      for (const key of text) {
        if (["q", "\x03", "\x04"].includes(key)) quit.resolve();
        else this.handleKey(key);
      }
    });
    await quit.promise;
    await resolvesWithin(quitTimeout, this.#steps);
  }

  /** Handles one key press, or prints why its action is not possible. Unknown keys are ignored. */
  handleKey(key: string): void {
    const { running, stopped } = this.#cluster;
    if (key === "h" || key === "?") showKeys();
    else if (key === "a") {
      const queuedNames = this.#queue.filter(({ kind }) => kind === "add").map(({ name }) => name);
      const free = nodeNames.find(
        (name) => ![...running, ...stopped, ...queuedNames].includes(name),
      );
      this.#enqueue(
        "add",
        free,
        "all nine node names are in use; press r to restart a stopped node",
      );
    } else if (key === "r") {
      this.#enqueue(
        "restart",
        stopped.at(-1),
        "there is no stopped node to restart; press s to stop one",
      );
    } else if (key === "s" || key === "k") {
      const reason = "the last node must keep running; press a to add another";
      this.#enqueue(
        key === "s" ? "stop" : "kill",
        running.length < 2 ? undefined : this.selected,
        reason,
      );
    } else if (running.includes(`web${key}`)) this.#selected = `web${key}`;
    else if (nodeNames.includes(`web${key}`)) printEvent("input", `web${key} is not running`);
  }

  /**
   * Queues a step. If `name` is undefined there is no suitable node, and `reason` is printed
   * instead.
   */
  #enqueue(kind: DemoStep["kind"], name: string | undefined, reason: string): void {
    if (name === undefined) printEvent("input", reason);
    if (name === undefined || this.#queue.length >= maxQueuedSteps) return;
    const step = { kind, name };
    this.#queue.push(step);
    printEvent("input", `${kind} ${name}`);
    this.#steps = this.#steps.then(async () => {
      await this.#perform(step);
      this.#queue.shift();
    });
  }

  async #perform(step: DemoStep): Promise<void> {
    // A queued step may refer to a node whose state has changed since the key was pressed.
    const { running, stopped } = this.#cluster;
    const from = step.kind === "restart" ? stopped : running;
    if (step.kind !== "add" && !from.includes(step.name)) return;
    try {
      const phase = await this.#runner.perform(step);
      printEvent("clients", formatTally(phase.tally));
    } catch (error) {
      printEvent(step.name, getErrorMessage(error));
    }
  }
}

function showKeys(): void {
  for (const line of keyHelp) printEvent("keys", line);
}
