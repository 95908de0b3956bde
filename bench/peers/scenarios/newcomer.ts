import { type Millis, minutes, seconds } from "../../../src/base/units.ts";
import type { AgentKind } from "../../../test/support/harness/agent-process.ts";
import { freshNet } from "../../../test/support/harness/loopback.ts";
import { eventually } from "../../../test/support/harness/waiting.ts";
import { BenchAgent } from "../bench-agent.ts";
import { FakeMembers } from "../fake-members.ts";
import { kinds } from "../kinds.ts";
import type { SingleAgentScenario } from "../scenario.ts";

const sizes = [10, 300, 1_000];

/** Larger than a membership update, so that the event does not fit in the gap that those leave. */
const payloadBytes = 200;

/** Serf needs about a minute in the largest cluster. */
const eventTimeout: Millis = minutes(2);

/**
 * Measures how long an event waits on an agent that has just received the member list, such as that
 * of a CI job which joins to send `deploy`.
 */
export const newcomerScenario: SingleAgentScenario = {
  name: "newcomer",
  timeout: minutes(20),
  async run(rounds, record) {
    for (let round = 0; round < rounds; round += 1) {
      for (const size of sizes) {
        const variant = `${size.toLocaleString("en")} members`;
        for (const kind of kinds)
          record(kind, [{ metric: "newcomerEvent", value: await measure(kind, size), variant }]);
      }
    }
  },
};

async function measure(kind: AgentKind, size: number): Promise<Millis> {
  const ip = freshNet();
  const fakeMembers = new FakeMembers([ip(2)], size);
  const agent = await BenchAgent.start({ kind, name: "n1", ip: ip(1) });
  try {
    await fakeMembers.open();
    await fakeMembers.pushTo(agent.ip);
    const isMerged = async (): Promise<boolean> =>
      (await agent.client.stats()).get("serf")?.get("members") === String(size + 1);
    await eventually("all members are merged", isMerged, { timeout: seconds(20), interval: 1 });
    let receivedAt = 0;
    fakeMembers.onUserEvent = () => {
      receivedAt ||= performance.now();
    };
    const sentAt = performance.now();
    await agent.client.userEvent("deploy", new Uint8Array(payloadBytes), false);
    await eventually("a member receives the event", () => receivedAt > 0, {
      timeout: eventTimeout,
    });
    return receivedAt - sentAt;
  } finally {
    fakeMembers.close();
    await agent.end();
  }
}
