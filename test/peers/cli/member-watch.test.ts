import { describe, expect, onTestFinished, test } from "vitest";
import { timingProfiles } from "../../../src/swim/config.ts";
import { Agent } from "../../support/agent/agents.ts";
import { parseTestIp, startMember } from "../../support/agent/loopback-member.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

/** Starts a Serf agent and a member that watches it, and waits for the first idle connection. */
async function watchSerf(overrides: Parameters<typeof startMember>[2] = {}) {
  const ip = freshIp();
  const agent = await Agent.start({ kind: "serf", name: "web", ip });
  onTestFinished(() => agent.end());
  const watcher = await startMember("lb", freshIp(), { timing: timingProfiles.lan, ...overrides });
  const { driver, serf } = watcher;
  await watcher.join({ ip: parseTestIp(ip), port: 7_946 });
  let wasSuspected = false;
  driver.dispatch((now) =>
    serf.watchMembers(now, ["web"], () => {
      wasSuspected ||= serf.isLocallySuspected("web");
    }),
  );
  const waitForConnections = (count: number) =>
    eventually(
      `Serf has accepted ${count} connections`,
      () => agent.output.split("Stream connection from").length > count,
    );
  // The join, the TCP ping and the idle connection.
  await waitForConnections(3);
  return { agent, serf, waitForConnections, wasSuspected: () => wasSuspected };
}

describe.skipIf(missingPrograms("serf").length > 0)("watching a Serf agent", () => {
  test("Serf acks the pings and logs no warning or error while the connection is replaced", async () => {
    const { agent, serf, waitForConnections } = await watchSerf();
    // Even if push/pulls account for two of these, the first idle connection has outlived Serf's timeout.
    await waitForConnections(7);
    expect(serf.swimCounters.traffic.received.ack.count).toBeGreaterThan(
      3 * serf.swimCounters.probes,
    );
    expect(agent.output).not.toMatch(/\[(WARN|ERR)/);
  });

  test("the held connection alone raises a local suspicion when Serf is killed", async () => {
    const { agent, wasSuspected } = await watchSerf({ watchPings: false });
    agent.signal("SIGKILL");
    await eventually("the agent was locally suspected", wasSuspected);
  });

  test("the pings raise a local suspicion while Serf is stopped, and clear it afterwards", async () => {
    const { agent, serf, wasSuspected } = await watchSerf();
    await eventually(
      "Serf has acked the pings",
      () => serf.swimCounters.traffic.received.ack.count > 10,
    );
    agent.signal("SIGSTOP");
    try {
      await eventually("the agent was locally suspected", wasSuspected);
    } finally {
      agent.signal("SIGCONT");
    }
    await eventually("the suspicion is cleared", () => !serf.isLocallySuspected("web"));
  });
});
