import type { Millis } from "../../src/base/units.ts";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { type Row, readTotalCpu, settleTime, withQuotient } from "./row.ts";
import { startScriptedAgent } from "./scripted-agent.ts";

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

/** An idle agent uses as much between two occasional runs as the run does, so a twin's time is subtracted. */
async function measureRuns(
  kind: AgentKind,
  directory: string,
): Promise<Record<"frequent" | "rare", Millis>> {
  const subject = await startScriptedAgent(kind, directory);
  const twin = await startScriptedAgent(kind, directory);
  const readExtraCpu = (): Millis => readTotalCpu(subject.agent.pid) - readTotalCpu(twin.agent.pid);
  const measure = async (runs: number, quietTime: Millis): Promise<Millis> => {
    const before = readExtraCpu();
    for (let run = 0; run < runs; run += 1) {
      await pause(quietTime);
      await subject.handleEvents(1);
    }
    await pause(200);
    return (readExtraCpu() - before) / runs;
  };
  await pause(settleTime);
  // The first runs compile the agent's code.
  await Promise.all([subject.handleEvents(30), twin.handleEvents(30)]);
  const frequent = await measure(90, 0);
  const rare = await measure(8, 6_000);
  await Promise.all([subject.agent.end(), twin.agent.end()]);
  return { frequent, rare };
}
