import { freshNet } from "../../../test/support/harness/loopback.ts";
import { ManagedProcess } from "../../../test/support/harness/managed-process.ts";
import { pause } from "../../../test/support/harness/waiting.ts";
import { BenchAgent } from "../bench-agent.ts";
import { type Candidate, kinds } from "../kinds.ts";
import { readCpuMillis, readMemory } from "../proc.ts";
import type { SingleAgentScenario } from "../scenario.ts";

const settleMillis = 4_000;
const windowMillis = 8_000;

/** Opens one UDP and one TCP socket and idles. This is the baseline for any agent on Node.js. */
const bareNode = `require("node:dgram").createSocket("udp4").bind(0, "127.0.0.1");
require("node:net").createServer().listen(0, "127.0.0.1");`;

/**
 * Measures the memory and CPU usage of a single idle agent against bare Node.js, all running
 * concurrently.
 */
export const aloneScenario: SingleAgentScenario = {
  name: "alone",
  timeout: 300_000,
  async run(rounds, record) {
    const ip = freshNet();
    for (let round = 0; round < rounds; round += 1) {
      const floor = new ManagedProcess("Node.js", [process.execPath, "-e", bareNode]);
      const agents: BenchAgent[] = [];
      try {
        for (const kind of kinds) {
          agents.push(await BenchAgent.start({ kind, name: "n1", ip: ip(10 + agents.length) }));
        }
        const pids: [Candidate, number][] = agents.map(({ kind, pid }) => [kind, pid]);
        pids.push(["floor", floor.pid]);
        await pause(settleMillis);
        const before = pids.map(([, pid]) => readCpuMillis(pid));
        const startedAt = performance.now();
        await pause(windowMillis);
        const seconds = (performance.now() - startedAt) / 1_000;
        for (const [index, [candidate, pid]] of pids.entries()) {
          const { uss, pss, rss } = readMemory(pid);
          record(candidate, [
            { metric: "rss", value: rss },
            { metric: "pss", value: pss },
            { metric: "uss", value: uss },
            { metric: "cpu", value: (readCpuMillis(pid) - (before[index] ?? 0)) / seconds },
          ]);
        }
      } finally {
        await floor.kill();
        for (const agent of agents) await agent.end();
      }
    }
  },
};
