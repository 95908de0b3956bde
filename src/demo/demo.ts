import { setTimeout as sleep } from "node:timers/promises";
import { OperatorError } from "../base/errors.js";
import type { Millis } from "../base/units.js";
import { findFreePort, hasFullLoopbackRange } from "../kit/loopback.js";
import { startBuiltin } from "./builtin.js";
import { Cluster } from "./cluster.js";
import type { DemoStep } from "./expectation.js";
import { startHaproxy } from "./haproxy.js";
import { Interactive } from "./interactive.js";
import { type RequestOutcome, startLoad } from "./load.js";
import type { DemoProxy, Listen } from "./load-balancer.js";
import { followFile } from "./news.js";
import { startNginx } from "./nginx.js";
import type { DemoOptions, ProxyName } from "./options.js";
import { summary, verdict } from "./report.js";
import { keepStatus, paint, paintName, showLine, tell } from "./screen.js";
import { Stage, stepTitle } from "./stage.js";
import type { Workshop } from "./workshop.js";

/** Key hints for the status line. Each key is the first letter of its label. */
const keyWords = ["add", "stop", "kill", "return", "help", "quit"] as const;

/** Combined width of the traffic bars, in characters. */
const blocks = 16;

/**
 * Twelve clients send a few hundred requests per second: enough to reveal errors, but a light load.
 */
const clients = { fresh: 6, kept: 6, pause: 30 } as const;

/**
 * How long the balancer is observed after each change, to verify that its backends stay correct.
 */
const watchFor: Millis = 2_500;

/** The web nodes that run when the demo starts. */
export const firstNodes = ["web1", "web2", "web3"] as const;

/**
 * Runs the demo and resolves with its exit code. Throws `OperatorError` if a process fails to
 * start. `signal` is aborted when the demo ends for any reason.
 */
export async function runDemo(
  options: DemoOptions,
  workshop: Workshop,
  ended: AbortSignal,
): Promise<number> {
  const isDistinct = await hasFullLoopbackRange();
  if (!isDistinct) tell("demo", "only 127.0.0.1 here: nodes differ by their ports");
  const ip = "127.0.0.1";
  const listen = { ip, port: await findFreePort(ip), statusPort: await findFreePort(ip) };
  const proxy = await startLoadBalancer(options.proxy, workshop, listen);
  tell("balancer", `${proxy.title} is on http://${ip}:${listen.port}`);
  followFile(proxy.written, ended);
  const cluster = new Cluster(workshop, isDistinct);
  await cluster.startBalancerAgent(proxy);
  const stage = new Stage(cluster, proxy, ended);
  await stage.open(firstNodes);
  const onOutcome = (outcome: RequestOutcome) => stage.handleOutcome(outcome);
  const stopLoad = startLoad({ ...listen, ...clients, onOutcome });
  ended.addEventListener("abort", stopLoad);

  const scripted = options.script || !process.stdin.isTTY;
  if (scripted && !options.script) {
    tell("demo", "no terminal to press keys on: this is what --script shows");
  }
  const interactive = scripted ? undefined : new Interactive(cluster, stage);
  const clearStatus = keepStatus(() => statusLine(cluster, stage, interactive));
  ended.addEventListener("abort", clearStatus);
  if (interactive) await interactive.run(process.stdin, ended);
  else await runScript(stage, scriptedSteps(workshop.hasOwnAgent));
  clearStatus();
  await stopLoad();

  const { right, lines } = verdict(stage.phases);
  for (const line of ["", ...summary(stage.phases), ""]) showLine(line);
  for (const line of lines) showLine(paint(line, right ? "green" : "red"));
  return right || !scripted ? 0 : 1;
}

/** Starts the named proxy. Throws `OperatorError` if it is not installed or fails to start. */
async function startLoadBalancer(
  name: ProxyName,
  workshop: Workshop,
  listen: Listen,
): Promise<DemoProxy> {
  for (const [kind, start] of Object.entries({ haproxy: startHaproxy, nginx: startNginx })) {
    const program = name === kind || name === "auto" ? workshop.find(kind) : undefined;
    if (program !== undefined) return start(program, workshop, listen);
    if (name === kind) throw new OperatorError(`--proxy ${name}: ${name} is not installed`);
  }
  if (name === "auto")
    tell("demo", "neither haproxy nor nginx is installed: taking its own balancer");
  return startBuiltin(workshop, listen);
}

/**
 * Returns the status line segments, most important first: each node's share of responses since the
 * last call, the total of failed requests, and the key hints. `interactive` is undefined in
 * scripted mode.
 */
function statusLine(cluster: Cluster, stage: Stage, choice: Interactive | undefined): string[] {
  const recent = stage.takeRecent();
  const names = new Set([...cluster.running, ...[...recent.answeredBy.keys()].sort()]);
  const parts = [...names].map((name) => {
    const share = (recent.answeredBy.get(name) ?? 0) / Math.max(1, recent.answered);
    const title = name === choice?.chosen ? paint(name, "inverse") : name;
    return `${title} ${paintName(name, "█".repeat(Math.round(share * blocks)))} `;
  });
  const lost = stage.phases.reduce((sum, phase) => sum + phase.tally.lost, 0);
  const losses = paint(`lost ${lost}`, lost > 0 ? "red" : "green");
  if (choice === undefined) return [...parts, ` ${losses}`];
  const keys = keyWords.map((word) => paint(word[0] ?? "", "bold") + word.slice(1));
  return [...parts, ` ${losses}  `, keys.join(" ")];
}

/**
 * Returns the steps of a scripted run. The killed node is restarted only with gossipd agents,
 * because Serf does not accept its name at a new address until it has forgotten the old one, about
 * a minute later.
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

/** Runs `steps` in order, and stops early if the balancer fails to converge. */
async function runScript(stage: Stage, steps: readonly DemoStep[]): Promise<void> {
  await sleep(watchFor);
  for (const step of steps) {
    if (stage.phases.at(-1)?.watch.settledAfter === undefined) return;
    tell("script", stepTitle(step));
    const { tally } = await stage.perform(step);
    await sleep(watchFor);
    tell("clients", `${tally.answered} answers, ${tally.lost} requests lost`);
  }
}
