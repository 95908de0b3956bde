import { execFileSync } from "node:child_process";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { findProgram, missingPrograms } from "../../support/system/programs.ts";

/** Waits until a connection to the agent's gossip port has outlasted any request. */
async function waitUntilWatched({ gossip, name }: Agent): Promise<void> {
  const ss = findProgram("ss") as string;
  const firstSeen = new Map<string, number>();
  await eventually(`a member holds a connection to ${name}`, () => {
    const sockets = execFileSync(ss, ["-Htn", "state", "established", "dst", gossip]).toString();
    return (sockets.match(/\S+:\d+(?= +\S+:\d+)/g) ?? []).some((source) => {
      if (!firstSeen.has(source)) firstSeen.set(source, Date.now());
      return Date.now() - (firstSeen.get(source) as number) > 1_000;
    });
  });
}

describe.skipIf(missingPrograms("serf", "ss").length > 0)(
  "crash detection in a cluster of two Serf and four gossipd agents",
  () => {
    const ip = freshNet();
    const agents = new Map<string, Agent>();
    let host = 1;

    async function start(
      kind: AgentKind,
      name: string,
      args: readonly string[] = [],
    ): Promise<void> {
      agents.set(name, await Agent.start({ kind, name, ip: ip(host++), args }));
    }

    const waitForStatuses = (expected: Record<string, string>): Promise<void> =>
      waitForMemberStatuses(agents.values(), expected);

    async function kill(name: string): Promise<void> {
      const agent = agents.get(name) as Agent;
      agents.delete(name);
      await waitUntilWatched(agent);
      await agent.end();
    }

    /** Returns the agents that declared `name` failed because its host refused connections. */
    const agentsThatDetectedRefusal = (name: string): string[] =>
      [...agents.values()]
        .filter(({ output }) => output.includes(`Marking ${name} as failed, connection refused`))
        .map((agent) => agent.name);

    beforeAll(async () => {
      await start("gossipd", "g1");
      const join = [`-join=${agents.get("g1")?.gossip ?? ""}`];
      // Apart from the victim, only two members hold no connections, so one of any victim's three
      // predecessors on the ring watches it.
      for (const name of ["s1", "g2", "s2", "g3"]) {
        await start(name.startsWith("s") ? "serf" : "gossipd", name, join);
      }
      await start("gossipd", "g4", [...join, "-disable-refusal-detection"]);
      await waitForStatuses({
        g1: "alive",
        g2: "alive",
        g3: "alive",
        g4: "alive",
        s1: "alive",
        s2: "alive",
      });
    });

    afterAll(async () => {
      for (const agent of agents.values()) await agent.end();
    });

    test.for(["s2", "g3"])(
      "gossipd declares the killed agent %s failed when it closes its connection, and the Serf agents accept the failure",
      async (name) => {
        await kill(name);
        await waitForStatuses({ [name]: "failed" });
        for (const agent of agents.values()) {
          await eventually(`${agent.name} logs the failure`, () =>
            agent.output.includes(`EventMemberFailed: ${name}`),
          );
        }
        expect(agentsThatDetectedRefusal(name).length).toBeGreaterThan(0);
        for (const detector of agentsThatDetectedRefusal(name))
          expect(["g1", "g2", "g3"]).toContain(detector);
      },
    );

    test("an agent paused with SIGSTOP is only suspected, and is alive again after SIGCONT", async () => {
      const stopped = agents.get("g2") as Agent;
      stopped.signal("SIGSTOP");
      try {
        await eventually("a member suspects it", () =>
          [...agents.values()].some(({ output }) =>
            output.includes("Suspect g2 has failed, no acks received"),
          ),
        );
      } finally {
        stopped.signal("SIGCONT");
      }
      await waitForStatuses({ g2: "alive" });
      expect(agentsThatDetectedRefusal("g2")).toEqual([]);
    });
  },
);
