import { cpus } from "node:os";
import { parseArgs } from "node:util";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { exitOnSignals } from "../../test/support/harness/managed-process.ts";
import { kinds as allKinds } from "../peers/kinds.ts";
import { parseInteger } from "../peers/options.ts";
import { countFalseRemovals } from "./false-removals.ts";
import { measureIdleCost } from "./idle-cost.ts";
import {
  addDistance,
  addJitter,
  dropPackets,
  type Impairment,
  noImpairment,
  occupyCores,
} from "./impairments.ts";
import { measureLargePool } from "./large-pool.ts";
import { measureMemberFailed } from "./member-failed.ts";
import { type StartProxy, startHaproxy, startNginx } from "./proxies.ts";
import { type Fault, measureRemoval, type RemovalOptions } from "./removal.ts";
import { Results } from "./results.ts";

export const failoverUsage = `  failover [--only NAME,...] [--rounds 10] [--minutes 10] [--servers 60]
           [--haproxy-config FILE] [--no-serf] [--baseline PROGRAM]
      Measure how quickly a failed server is removed, with gossipd and with Serf, and how often a
      healthy one is. Needs root, nftables and socat. The idle scenario compares with --baseline,
      another build's gossipd command, or else with -disable-neighbour-connections.
`;

interface Settings {
  readonly rounds: number;
  readonly minutes: number;
  readonly servers: number;
  readonly baseline: string | undefined;
  readonly kinds: readonly AgentKind[];
  readonly startHaproxy: StartProxy;
}

interface Scenario {
  readonly title: string;
  /** Whether the scenario loads the machine so much that it must run alone. */
  readonly isExclusive?: boolean;
  run(settings: Settings, results: Results): Promise<void>;
}

const scenarios: Readonly<Record<string, Scenario>> = {
  kill: { title: "HAProxy, server killed", run: removal("kill") },
  vanish: { title: "HAProxy, host vanished", run: removal("vanish") },
  freeze: { title: "HAProxy, host frozen", run: removal("freeze") },
  nginx: { title: "nginx, host vanished", run: removal("vanish", { startProxy: startNginx }) },
  distant: {
    title: "HAProxy, host vanished, 250 ms round trip",
    run: removal("vanish", { impair: addDistance }),
  },
  "failed-10": {
    title: "member-failed, 10 members",
    run: (settings, results) => measureMemberFailed(10, settings, results),
  },
  "failed-30": {
    title: "member-failed, 30 members",
    isExclusive: true,
    run: (settings, results) => measureMemberFailed(30, settings, results),
  },
  healthy: { title: "Healthy servers", run: falseRemovals(noImpairment) },
  loss: { title: "Healthy servers, 2% packet loss", run: falseRemovals(dropPackets) },
  delay: { title: "Healthy servers, 50 ± 20 ms delay", run: falseRemovals(addJitter) },
  idle: {
    title: "Idle CPU usage and traffic per member",
    run: (settings, results) => measureIdleCost(settings, results),
  },
  busy: {
    title: "Healthy servers, all cores busy",
    isExclusive: true,
    run: falseRemovals(occupyCores),
  },
  large: {
    title: "Large pool under churn",
    isExclusive: true,
    run: (settings, results) => measureLargePool(settings, results),
  },
};

/**
 * Runs the failover scenarios and returns the exit code. They spend most of their time waiting, so
 * they run concurrently, each in its own clusters.
 */
export async function benchFailover(args: readonly string[]): Promise<number> {
  const { names, settings } = parseOptions(args);
  exitOnSignals();
  const machine = `${cpus().length} x ${cpus()[0]?.model ?? "?"}`;
  process.stdout.write(`Node.js ${process.version}, ${machine}, median (min-max)\n`);
  let exitCode = 0;
  const run = async ({ run: runScenario, title }: Scenario): Promise<void> => {
    const results = new Results();
    await runScenario(settings, results).catch((error: unknown) => {
      process.stderr.write(`FAILED ${title}: ${String(error)}\n`);
      exitCode = 1;
    });
    process.stdout.write(`\n${results.format(title)}`);
  };
  const selected = names.flatMap((name) => scenarios[name] ?? []);
  await Promise.all(selected.filter(({ isExclusive }) => !isExclusive).map(run));
  for (const scenario of selected) if (scenario.isExclusive) await run(scenario);
  return exitCode;
}

function parseOptions(args: readonly string[]): { names: string[]; settings: Settings } {
  const { values } = parseArgs({
    args: [...args],
    options: {
      only: { type: "string" },
      rounds: { type: "string", default: "10" },
      minutes: { type: "string", default: "10" },
      servers: { type: "string", default: "60" },
      "haproxy-config": { type: "string" },
      baseline: { type: "string" },
      "no-serf": { type: "boolean", default: false },
    },
  });
  const known = Object.keys(scenarios);
  const names = values.only?.split(",") ?? known;
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new Error(`--only: unknown name "${unknown}" (expected ${known.join(", ")})`);
  const settings: Settings = {
    // The limits keep the hosts of a scenario within one /24 subnet.
    rounds: parseInteger("rounds", values.rounds, 1, 100),
    servers: parseInteger("servers", values.servers, 10, 240),
    minutes: parseInteger("minutes", values.minutes, 1, 60),
    baseline: values.baseline,
    kinds: values["no-serf"] ? ["gossipd"] : allKinds,
    startHaproxy: (kind, host) => startHaproxy(kind, host, values["haproxy-config"]),
  };
  return { names, settings };
}

function removal(fault: Fault, overrides: Partial<RemovalOptions> = {}): Scenario["run"] {
  return (settings, results) =>
    measureRemoval(
      { ...settings, fault, impair: noImpairment, startProxy: settings.startHaproxy, ...overrides },
      results,
    );
}

function falseRemovals(impair: Impairment): Scenario["run"] {
  return (settings, results) =>
    countFalseRemovals(impair, settings.startHaproxy, settings.minutes, results);
}
