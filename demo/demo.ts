import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Millis } from "../src/base/units.ts";
import { findFreePort, hasFullLoopbackRange } from "../test/support/harness/loopback.ts";
import { watchFiles } from "./agent-monitor.ts";
import { startBuiltin } from "./builtin.ts";
import { DemoCluster } from "./cluster.ts";
import type { DemoEnvironment } from "./environment.ts";
import type { DemoStep } from "./expectation.ts";
import { startHaproxy } from "./haproxy.ts";
import { InteractiveSession } from "./interactive.ts";
import { type RequestOutcome, startLoad } from "./load.ts";
import type { DemoProxy, ListenConfig } from "./load-balancer.ts";
import { startNginx } from "./nginx.ts";
import type { DemoMode, DemoOptions, ProxyName } from "./options.ts";
import { chooseProxy } from "./proxy-choice.ts";
import { evaluateRun, formatSummary, formatTally } from "./report.ts";
import { paint, paintName, printEvent, printLine, startStatusLine } from "./screen.ts";
import { formatStepTitle, StepRunner } from "./step-runner.ts";

/** Key hints for the status line. Each key is the first letter of its label. */
const keyLabels = ["add", "stop", "kill", "restart", "help", "quit"] as const;

const modeTitles: Readonly<Record<DemoMode, string>> = {
  handler: "Shell handler: a script rewrites the config and reloads the proxy",
  lb: "Built-in load balancer (--mode lb): the agent keeps the proxy in sync itself",
};

/** Combined width of the traffic bars, in characters. */
const totalBarWidth = 16;

/**
 * Twelve clients send a few hundred requests per second: enough to reveal errors, but a light load.
 */
const clients = { newConnectionClients: 6, keepAliveClients: 6, pause: 30 } as const;

/**
 * How long the balancer is observed after each change, to verify that its backends stay correct.
 */
const observeTime: Millis = 2_500;

/** The web nodes that run when the demo starts. */
export const initialNodes = ["web1", "web2", "web3"] as const;

/**
 * Runs the demo and resolves with its exit code. Throws `OperatorError` if a process fails to
 * start. `signal` is aborted when the demo ends for any reason.
 */
export async function runDemo(
  options: DemoOptions,
  environment: DemoEnvironment,
  signal: AbortSignal,
): Promise<number> {
  printLine(`\n${paint(modeTitles[environment.mode], "bold")}\n`);
  const useDistinctIps = await hasFullLoopbackRange();
  if (!useDistinctIps) printEvent("demo", "only 127.0.0.1 is available, so all nodes share it");
  const ip = "127.0.0.1";
  const listen = { ip, port: await findFreePort(ip), statusPort: await findFreePort(ip) };
  const proxy = await startLoadBalancer(options.proxy, environment, listen);
  printEvent("proxy", `${proxy.title} is listening on http://${ip}:${listen.port}`);
  watchFiles(proxy.configFile, environment.traceFile, signal);
  const cluster = new DemoCluster(environment, useDistinctIps);
  await cluster.startBalancerAgent(proxy);
  const runner = new StepRunner(cluster, proxy, signal);
  await runner.start(initialNodes);
  const onOutcome = (outcome: RequestOutcome) => runner.handleOutcome(outcome);
  const stopLoad = startLoad({ ...listen, ...clients, onOutcome });
  signal.addEventListener("abort", stopLoad);

  const interactive = options.script ? undefined : new InteractiveSession(cluster, runner);
  const clearStatus = startStatusLine(() => formatStatusLine(cluster, runner, interactive));
  signal.addEventListener("abort", clearStatus);
  if (interactive) await interactive.run(process.stdin, signal);
  else await runScript(runner, scriptedSteps(environment.usesGossipd));
  clearStatus();
  await stopLoad();

  const { passed, lines } = evaluateRun(runner.phases);
  for (const line of ["", ...formatSummary(runner.phases), ""]) printLine(line);
  for (const line of lines) printLine(paint(line, passed ? "green" : "red"));
  return passed || !options.script ? 0 : 1;
}

/** Starts the named proxy. Throws `OperatorError` if it cannot be used here or fails to start. */
async function startLoadBalancer(
  name: ProxyName,
  environment: DemoEnvironment,
  listen: ListenConfig,
): Promise<DemoProxy> {
  const choice = chooseProxy(name, {
    mode: environment.mode,
    hasProc: existsSync("/proc/self"),
    find: (program) => environment.find(program),
  });
  switch (choice.kind) {
    case "haproxy":
      return startHaproxy(choice.program, environment, listen);
    case "nginx":
      return startNginx(choice.program, environment, listen);
    case "builtin":
      if (choice.reason !== undefined) printEvent("demo", `${choice.reason}; using the demo proxy`);
      return startBuiltin(environment, listen);
  }
}

/**
 * Returns the status line segments, most important first: each node's share of responses since the
 * last call, the total of failed requests, and the key hints. `interactive` is undefined in
 * scripted mode.
 */
function formatStatusLine(
  cluster: DemoCluster,
  runner: StepRunner,
  interactive: InteractiveSession | undefined,
): string[] {
  const recent = runner.takeRecent();
  const names = new Set([...cluster.running, ...[...recent.responsesByNode.keys()].sort()]);
  const parts = [...names].map((name) => {
    const share = (recent.responsesByNode.get(name) ?? 0) / Math.max(1, recent.succeeded);
    const title = name === interactive?.selected ? paint(name, "inverse") : name;
    return `${title} ${paintName(name, "█".repeat(Math.round(share * totalBarWidth)))} `;
  });
  const lost = runner.phases.reduce((sum, phase) => sum + phase.tally.lost, 0);
  const losses = paint(`${lost} failed`, lost > 0 ? "red" : "green");
  if (interactive === undefined) return [...parts, ` ${losses}`];
  const keys = keyLabels.map((label) => paint(label[0] ?? "", "bold") + label.slice(1));
  return [...parts, ` ${losses}  `, keys.join(" ")];
}

/**
 * Returns the steps of a scripted run. The killed node is restarted only with gossipd agents,
 * because Serf does not accept its name at a new address until it has forgotten the old one, about
 * a minute later.
 */
export function scriptedSteps(restartKilled: boolean): readonly DemoStep[] {
  const steps: DemoStep[] = [
    { kind: "add", name: "web4" },
    { kind: "stop", name: "web2" },
    { kind: "kill", name: "web3" },
    { kind: "restart", name: "web2" },
  ];
  return restartKilled ? [...steps, { kind: "restart", name: "web3" }] : steps;
}

/** Runs `steps` in order, and stops early if the balancer fails to converge. */
async function runScript(runner: StepRunner, steps: readonly DemoStep[]): Promise<void> {
  await sleep(observeTime);
  for (const step of steps) {
    if (runner.phases.at(-1)?.checker.convergedAfter === undefined) return;
    printEvent("script", formatStepTitle(step));
    const { tally } = await runner.perform(step);
    await sleep(observeTime);
    printEvent("clients", formatTally(tally));
  }
}
