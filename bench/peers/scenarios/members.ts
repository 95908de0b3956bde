import type { AgentKind } from "../../../test/support/harness/agent-process.ts";
import { freshNet } from "../../../test/support/harness/loopback.ts";
import { eventually, pause } from "../../../test/support/harness/waiting.ts";
import { median } from "../../statistics.ts";
import { BenchAgent } from "../bench-agent.ts";
import { FakeMembers } from "../fake-members.ts";
import { kinds } from "../kinds.ts";
import { MembersProbe } from "../members-probe.ts";
import type { Sample } from "../metrics.ts";
import { readCpuMillis, readMemory } from "../proc.ts";
import type { SingleAgentScenario } from "../scenario.ts";

const sizes = [1_000, 5_000];

/** How long one client sends back-to-back requests. */
const requestPhaseMillis = 2_500;

/** The first responses are slower on Node.js, so they are not measured. */
const warmUpRequests = 20;

/** Time for the initial gossip about the new members to die down. */
const settleMillis = 2_000;

/** Measures how quickly an agent merges and lists a large member list. */
export const membersScenario: SingleAgentScenario = {
  name: "members",
  timeout: 400_000,
  async run(rounds, record) {
    for (let round = 0; round < rounds; round += 1) {
      for (const size of sizes) {
        for (const kind of kinds) {
          const variant = `${size.toLocaleString("en")} members`;
          const samples = await measure(kind, size);
          record(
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
  const fakeMembers = new FakeMembers([ip(2)], size);
  const agent = await BenchAgent.start({ kind, name: "n1", ip: ip(1) });
  try {
    await fakeMembers.open();
    await pause(1_000);
    const before = readMemory(agent.pid).rss;
    const startedAt = performance.now();
    await fakeMembers.pushTo(agent.ip);
    const count = async (): Promise<string | undefined> =>
      (await agent.client.stats()).get("serf")?.get("members");
    await eventually("all members are merged", async () => (await count()) === String(size + 1), {
      timeout: 20_000,
      interval: 1,
    });
    const mergeTime = performance.now() - startedAt;
    await pause(settleMillis);
    const after = readMemory(agent.pid).rss;
    return [
      { metric: "membersMerge", value: mergeTime },
      { metric: "membersGrowth", value: after - before },
      ...(await measureMembersRpc(agent)),
    ];
  } finally {
    fakeMembers.close();
    await agent.end();
  }
}

async function measureMembersRpc({ ip, pid }: BenchAgent): Promise<readonly Sample[]> {
  const probe = await MembersProbe.connect(ip);
  try {
    for (let time = 0; time < warmUpRequests; time += 1) await probe.measure();
    const times: number[] = [];
    const cpu = readCpuMillis(pid);
    const startedAt = performance.now();
    while (performance.now() - startedAt < requestPhaseMillis) times.push(await probe.measure());
    const elapsed = performance.now() - startedAt;
    return [
      { metric: "membersTime", value: median(times) },
      { metric: "membersRate", value: (1_000 * times.length) / elapsed },
      { metric: "membersCpu", value: (readCpuMillis(pid) - cpu) / times.length },
    ];
  } finally {
    probe.close();
  }
}
