import type { Millis } from "../../src/base/units.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { readCpuMillis } from "../peers/proc.ts";
import { type Row, settleTime, withQuotient } from "./row.ts";
import { type ScriptedAgent, startScriptedAgent } from "./scripted-agent.ts";

/**
 * Queues user events for a quick script, while they pile up for a slow one and a slow background one.
 * Serf would wait for those, so it has only the quick script.
 */
export async function measureQueue(directory: string): Promise<readonly Row[]> {
  const slowHandlers = ["user=sleep 2", "background:user=sleep 3"];
  const prepare = async (count: number) => {
    const gossipd = await startScriptedAgent("gossipd", directory, slowHandlers);
    const serf = await startScriptedAgent("serf", directory);
    return async () => ({
      title: `CPU time per event with ${count.toLocaleString("en-US")} queued, ms`,
      gossipd: await measurePerEvent(gossipd, count),
      serf: await measurePerEvent(serf, count),
    });
  };
  const [measureShort, measureLong] = [await prepare(300), await prepare(3_000)];
  await pause(settleTime);
  return withQuotient(await measureShort(), await measureLong());
}

/** Returns the agent's own CPU time, without that of the scripts. */
async function measurePerEvent(subject: ScriptedAgent, count: number): Promise<Millis> {
  const before = readCpuMillis(subject.agent.pid);
  await subject.handleEvents(count);
  const cpu = readCpuMillis(subject.agent.pid) - before;
  await subject.agent.end();
  return cpu / count;
}
