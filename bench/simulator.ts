import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { ClusterSimulator } from "../src/sim/engine/cluster-simulator.ts";

/** The starting state: an idle converged cluster, or all members joining the first at once. */
type InitialState = "populated" | "join-storm";

interface Run {
  readonly initialState: InitialState;
  readonly members: number;
  readonly virtualSeconds: number;
}

/** Resource usage of one run, measured in a dedicated process. */
interface Cost {
  readonly cpuSeconds: number;
  readonly heapMegabytes: number;
  readonly packets: number;
  /** Size of the smallest member list at the end of the run. */
  readonly smallestView: number;
}

const runs: readonly Run[] = [
  { initialState: "populated", members: 1_000, virtualSeconds: 60 },
  { initialState: "populated", members: 10_000, virtualSeconds: 60 },
  { initialState: "join-storm", members: 300, virtualSeconds: 20 },
];

/**
 * Semi-space size for V8. With thousands of members, the live packets and timers exceed the default
 * young generation, and every scavenge would copy all of them.
 */
const semiSpaceMegabytes = 256;

/**
 * Measures the CPU time, memory and packet throughput of simulated clusters, each in its own
 * process.
 */
export async function benchSimulator(): Promise<void> {
  process.stdout.write("\nSimulated clusters (lan profile, no compression or hashing)\n");
  for (const run of runs) {
    const { cpuSeconds, heapMegabytes, packets, smallestView } = await runInChild(run);
    const cells = [
      `${run.initialState}, ${run.members} members x ${run.virtualSeconds} s`,
      `${cpuSeconds.toFixed(1)} s CPU`,
      `${heapMegabytes.toFixed(0)} MB`,
      `${Math.round(packets / cpuSeconds)} packets per CPU second`,
      `smallest member list ${smallestView}`,
    ];
    process.stdout.write(`  ${cells.join("  ")}\n`);
  }
}

async function runInChild(run: Run): Promise<Cost> {
  const args = [`--max-semi-space-size=${semiSpaceMegabytes}`, "--expose-gc"];
  const main = fileURLToPath(new URL("./main.ts", import.meta.url));
  const child = spawn(process.execPath, [...args, main, "simulator-run", JSON.stringify(run)], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const closed = once(child, "close");
  let text = "";
  for await (const chunk of child.stdout) text += chunk;
  await closed;
  return JSON.parse(text) as Cost;
}

/** Entry point of the child process that {@link runInChild} spawns. */
export function runSimulator(text: string): void {
  process.stdout.write(JSON.stringify(measure(JSON.parse(text) as Run)));
}

function measure({ initialState, members, virtualSeconds }: Run): Cost {
  const world = new ClusterSimulator({ seed: 1, config: { compression: false } });
  const names = Array.from({ length: members }, (_, index) => `node-${index + 1}`);
  const before = process.cpuUsage();
  if (initialState === "populated") world.populate(names);
  else startJoinStorm(world, names);
  world.run(virtualSeconds * 1_000);
  const { system, user } = process.cpuUsage(before);
  globalThis.gc?.();
  const { external, heapUsed } = process.memoryUsage();
  const all = world.processes().map(({ serf }) => serf);
  return {
    cpuSeconds: (user + system) / 1e6,
    heapMegabytes: (heapUsed + external) / 1_048_576,
    packets: world.total("packetsSent"),
    smallestView: Math.min(...all.map((serf) => serf.countByState().alive)),
  };
}

function startJoinStorm(world: ClusterSimulator, names: readonly string[]): void {
  const nodes = names.map((name) => world.add(name));
  for (const node of nodes) {
    const process = world.start(node);
    if (node.index > 0) process.join([world.node(0)], true);
  }
}
