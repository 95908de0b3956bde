import type { AgentKind } from "#kit/agent-program.js";
import { freshNet } from "#kit/loopback.js";
import { eventually, pause } from "#kit/waiting.js";
import { BenchAgent } from "../bench-agent.js";
import { Crowd } from "../crowd.js";
import type { Sample } from "../figures.js";
import { kinds } from "../kinds.js";
import { MembersProbe } from "../members-probe.js";
import { cpuOf, memoryOf } from "../proc.js";
import type { LoneScenario } from "../scenario.js";
import { median } from "../statistics.js";

const sizes = [1_000, 5_000];

/** How long one client sends back-to-back requests. */
const askMillis = 2_500;

/** The first responses are slower on Node.js, so they are not measured. */
const warmUp = 20;

/** Time for the initial gossip about the new members to die down. */
const settleMillis = 2_000;

/** Measures how quickly an agent merges and lists a large member list. */
export const members: LoneScenario = {
  name: "members",
  limit: 400_000,
  async run(rounds, note) {
    for (let round = 0; round < rounds; round += 1) {
      for (const size of sizes) {
        for (const kind of kinds) {
          const variant = `${size.toLocaleString("en")} members`;
          const samples = await measure(kind, size);
          note(
            kind,
            samples.map((sample) => ({ ...sample, variant })),
          );
        }
      }
    }
  },
};

async function measure(kind: AgentKind, size: number): Promise<readonly Sample[]> {
  const ip = freshNet();
  const crowd = new Crowd([ip(2)], size);
  const agent = await BenchAgent.start({ kind, name: "n1", ip: ip(1) });
  try {
    await crowd.open();
    await pause(1_000);
    const before = memoryOf(agent.pid).rss;
    const begin = performance.now();
    await crowd.enter(agent.ip);
    const count = async (): Promise<string | undefined> =>
      (await agent.client.stats()).get("serf")?.get("members");
    await eventually("all are taken in", async () => (await count()) === String(size + 1), {
      timeout: 20_000,
      interval: 1,
    });
    const taken = performance.now() - begin;
    await pause(settleMillis);
    const after = memoryOf(agent.pid).rss;
    return [
      { figure: "membersTaken", value: taken },
      { figure: "membersGrowth", value: after - before },
      ...(await ask(agent)),
    ];
  } finally {
    crowd.close();
    await agent.end();
  }
}

async function ask({ ip, pid }: BenchAgent): Promise<readonly Sample[]> {
  const probe = await MembersProbe.connect(ip);
  try {
    for (let time = 0; time < warmUp; time += 1) await probe.ask();
    const times: number[] = [];
    const cpu = cpuOf(pid);
    const begin = performance.now();
    while (performance.now() - begin < askMillis) times.push(await probe.ask());
    const took = performance.now() - begin;
    return [
      { figure: "membersTime", value: median(times) },
      { figure: "membersRate", value: (1_000 * times.length) / took },
      { figure: "membersCpu", value: (cpuOf(pid) - cpu) / times.length },
    ];
  } finally {
    probe.close();
  }
}
