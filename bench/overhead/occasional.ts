import type { Millis } from "../../src/base/units.ts";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { type Row, readTotalCpu, settleTime, withQuotient } from "./row.ts";
import { type ScriptedAgent, startScriptedAgent } from "./scripted-agent.ts";

/** Linux reports the CPU time of scripts in steps of 10 ms, so a few runs of one agent say little. */
const agentsPerKind = 4;

const frequentRuns = 45;
const occasionalRuns = 6;
const quietTime: Millis = 6_000;

/** The time after a script's output in which the agent finishes the run. */
const finishTime: Millis = 200;

/** Measures a handler that runs about 20 times per second, and one that runs every 6 s. */
export async function measureOccasionalRuns(directory: string): Promise<readonly Row[]> {
  const [gossipd, serf] = await Promise.all([
    measureRuns("gossipd", directory),
    measureRuns("serf", directory),
  ]);
  return withQuotient(
    { title: "CPU time of a frequent run, ms", gossipd: gossipd.frequent, serf: serf.frequent },
    { title: "CPU time of a run after 6 s, ms", gossipd: gossipd.rare, serf: serf.rare },
  );
}

async function measureRuns(
  kind: AgentKind,
  directory: string,
): Promise<Record<"frequent" | "rare", Millis>> {
  const start = () => startScriptedAgent(kind, directory);
  const subjects = await Promise.all(Array.from({ length: agentsPerKind }, start));
  await pause(settleTime);
  let frequent = 0;
  for (const subject of subjects) {
    // The first runs compile the agent's code.
    await subject.handleEvents(30);
    frequent += await measureSeries(subject, frequentRuns);
  }
  let rare = 0;
  for (let run = 0; run < occasionalRuns; run += 1) {
    await pause(quietTime);
    for (const subject of subjects) rare += await measureSeries(subject, 1);
  }
  await Promise.all(subjects.map(({ agent }) => agent.end()));
  return {
    frequent: frequent / (agentsPerKind * frequentRuns),
    rare: rare / (agentsPerKind * occasionalRuns),
  };
}

/** Returns the CPU time of the agent and its scripts during `runs` runs in a row. */
async function measureSeries(subject: ScriptedAgent, runs: number): Promise<Millis> {
  const before = readTotalCpu(subject.agent.pid);
  for (let run = 0; run < runs; run += 1) await subject.handleEvents(1);
  await pause(finishTime);
  return readTotalCpu(subject.agent.pid) - before;
}
