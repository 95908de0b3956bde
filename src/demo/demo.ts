import { setTimeout as sleep } from "node:timers/promises";
import type { ReadStream } from "node:tty";
import { OperatorError } from "../base/errors.js";
import type { Millis } from "../base/units.js";
import { freePort, hasManyAddresses } from "../kit/loopback.js";
import { killAll, stopAll } from "../kit/program.js";
import { startBuiltin } from "./builtin.js";
import { Cluster, type DemoStep } from "./cluster.js";
import { startHaproxy } from "./haproxy.js";
import { Interactive } from "./interactive.js";
import { Load, type RequestOutcome } from "./load.js";
import type { DemoProxy, Listen } from "./load-balancer.js";
import { startNginx } from "./nginx.js";
import type { DemoOptions, ProxyName } from "./options.js";
import type { Phase } from "./phase.js";
import { summary, verdict } from "./report.js";
import type { DemoScreen } from "./screen.js";
import { Stage, titleOf } from "./stage.js";
import { keyWords } from "./wish.js";
import { Workshop } from "./workshop.js";
import { followFile, type LineChanges } from "./written-file.js";

/** The length of all bars together. */
const blocks = 16;

/** How long the processes get to end by themselves. */
const endBound: Millis = 2_000;

/** How often the line at the bottom is brought up to date. */
const statusEvery: Millis = 500;

/** Twelve clients make a few hundred requests in a second: enough to notice, and a small load. */
const clients = { fresh: 6, kept: 6, pause: 30 } as const;

/** How long the balancer is watched after each change, to see that its view stays right. */
const watchFor: Millis = 2_500;

/** The web nodes at the start. */
export const firstNodes = ["web1", "web2", "web3"] as const;

/** One run: everything is started, shown, and taken away again. */
export class Demo {
  readonly #options: DemoOptions;
  readonly #screen: DemoScreen;
  #workshop: Workshop | undefined;
  #ending = false;
  /** What is to be undone, the last first. At most one for each part of the demo. */
  readonly #undo: (() => void)[] = [];

  constructor(options: DemoOptions, screen: DemoScreen) {
    this.#options = options;
    this.#screen = screen;
  }

  /** Resolves with the exit code. Throws OperatorError if something does not start. */
  async run(input: ReadStream): Promise<number> {
    const { agent, proxy: wanted } = this.#options;
    const workshop = new Workshop(agent);
    this.#workshop = workshop;
    const isDistinct = await hasManyAddresses();
    if (!isDistinct) this.#tell("demo", "only 127.0.0.1 here: nodes differ by their ports");
    const ip = "127.0.0.1";
    const [port, statusPort] = [await freePort(ip), await freePort(ip)];
    const listen = { ip, port, statusPort };
    const proxy = await startLoadBalancer(wanted, workshop, listen, this.#tell);
    this.#tell("balancer", `${proxy.title} is on http://${ip}:${port}`);
    this.#undo.push(followFile(proxy.written, (changes) => this.#tellChanges(changes)));
    const cluster = new Cluster({
      workshop,
      addressOf: (host) => (isDistinct ? `127.0.0.${host}` : ip),
      proxy,
      leaveSignal: agent === undefined ? "SIGTERM" : "SIGINT",
      killedReturn: agent === undefined,
      tell: this.#tell,
    });
    await cluster.startBalancerAgent();
    const stage = new Stage(cluster, proxy, this.#tell);
    this.#undo.push(() => stage.close());
    await stage.open(firstNodes);
    const onOutcome = (outcome: RequestOutcome) => stage.handleOutcome(outcome);
    const load = new Load({ ip, port, ...clients, onOutcome });
    this.#undo.push(() => load.stop());
    load.start();
    const scripted = this.#options.script || !input.isTTY;
    await this.#play(cluster, stage, scripted ? undefined : input);
    await load.stop();
    const right = this.#conclude(stage.phases);
    return right || !scripted ? 0 : 1;
  }

  /** Ends all processes, and takes away what the demo made. */
  async end(): Promise<void> {
    this.#undoAll();
    await stopAll(endBound);
    this.#workshop?.remove();
  }

  /** The same without waiting, for a process that is about to exit. */
  endNow(): void {
    this.#undoAll();
    killAll();
    this.#workshop?.remove();
  }

  #undoAll(): void {
    this.#ending = true;
    for (let undo = this.#undo.pop(); undo !== undefined; undo = this.#undo.pop()) undo();
  }

  async #play(cluster: Cluster, stage: Stage, input: ReadStream | undefined): Promise<void> {
    if (input === undefined && !this.#options.script) {
      this.#tell("demo", "no terminal to press keys on: this is what --script shows");
    }
    const interactive = input && new Interactive(cluster, stage, this.#screen);
    const show = () => this.#screen.status(statusLine(cluster, stage, interactive, this.#screen));
    const timer = setInterval(show, statusEvery);
    const clear = () => {
      clearInterval(timer);
      this.#screen.status([]);
    };
    this.#undo.push(clear);
    if (interactive) await interactive.run(input, (restore) => this.#undo.push(restore));
    else await runScript(stage, scriptedSteps(cluster.killedReturn), this.#tell);
    clear();
  }

  #conclude(phases: readonly Phase[]): boolean {
    const { right, lines } = verdict(phases);
    this.#screen.line("");
    for (const line of summary(phases)) this.#screen.line(line);
    this.#screen.line("");
    for (const line of lines) this.#screen.line(this.#screen.paint(line, right ? "green" : "red"));
    return right;
  }

  readonly #tell = (who: string, text: string): void => {
    // What the processes say when they are ended is not part of the show.
    if (!this.#ending) this.#screen.tell(who, text);
  };

  #tellChanges({ added, removed }: LineChanges): void {
    for (const line of removed) this.#tell("handler", this.#screen.paint(`- ${line}`, "red"));
    for (const line of added) this.#tell("handler", this.#screen.paint(`+ ${line}`, "green"));
  }
}

/** Starts the proxy called `name`. Throws OperatorError if it is not installed or does not start. */
async function startLoadBalancer(
  name: ProxyName,
  workshop: Workshop,
  listen: Listen,
  tell: (who: string, text: string) => void,
): Promise<DemoProxy> {
  const installed = (wanted: ProxyName) =>
    name === wanted || name === "auto" ? workshop.find(wanted) : undefined;
  const haproxy = installed("haproxy");
  if (haproxy !== undefined) return startHaproxy(haproxy, workshop, listen);
  const nginx = installed("nginx");
  if (nginx !== undefined) return startNginx(nginx, workshop, listen);
  if (name === "haproxy" || name === "nginx") {
    throw new OperatorError(`--proxy ${name}: ${name} is not installed`);
  }
  if (name === "auto")
    tell("demo", "neither haproxy nor nginx is installed: taking its own balancer");
  return startBuiltin(workshop, listen);
}

/**
 * How things are, in parts of falling importance: each node's share of the answers since the last
 * call, how many requests were lost in all, and the keys. `choice` is undefined without keys.
 */
function statusLine(
  cluster: Pick<Cluster, "running">,
  stage: Pick<Stage, "takeRecent" | "phases">,
  choice: { readonly chosen: string | undefined } | undefined,
  screen: Pick<DemoScreen, "paint" | "paintName">,
): string[] {
  const recent = stage.takeRecent();
  const names = new Set([...cluster.running, ...[...recent.answeredBy.keys()].sort()]);
  const parts = [...names].map((name) => {
    const share = (recent.answeredBy.get(name) ?? 0) / Math.max(1, recent.answered);
    const title = name === choice?.chosen ? screen.paint(name, "inverse") : name;
    return `${title} ${screen.paintName(name, "█".repeat(Math.round(share * blocks)))} `;
  });
  const lost = stage.phases.reduce((sum, phase) => sum + phase.tally.lost, 0);
  const losses = screen.paint(`lost ${lost}`, lost > 0 ? "red" : "green");
  if (choice === undefined) return [...parts, ` ${losses}`];
  const keys = keyWords.map((word) => screen.paint(word[0] ?? "", "bold") + word.slice(1));
  return [...parts, ` ${losses}  `, keys.join(" ")];
}

/**
 * What happens in a scripted run. A node that was killed returns as well if the agents are our own:
 * Serf gives its name to another address only once it has forgotten the old one, a minute or so later.
 */
export function scriptedSteps(killedReturn: boolean): readonly DemoStep[] {
  const steps: DemoStep[] = [
    { kind: "add", name: "web4" },
    { kind: "stop", name: "web2" },
    { kind: "kill", name: "web3" },
    { kind: "return", name: "web2" },
  ];
  return killedReturn ? [...steps, { kind: "return", name: "web3" }] : steps;
}

/** Carries out `steps` one after the other, for as long as the balancer follows. */
async function runScript(
  stage: Stage,
  steps: readonly DemoStep[],
  tell: (who: string, text: string) => void,
): Promise<void> {
  await sleep(watchFor);
  for (const step of steps) {
    if (stage.phases.at(-1)?.settledAfter === undefined) return;
    tell("script", titleOf(step));
    const { tally } = await stage.perform(step);
    await sleep(watchFor);
    tell("clients", `${tally.answered} answers, ${tally.lost} requests lost`);
  }
}
