import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const key = "MDEyMzQ1Njc4OWFiY2RlZg==";

const variants = [
  { variant: "plain", args: [] },
  { variant: "encrypted", args: [`-encrypt=${key}`] },
  { variant: "without compression", args: ["-disable-compression"] },
];

/** Warnings that either implementation may log when peers leave, are killed or rejoin. */
const expectedWarnings = [
  /connection refused|no acks received|i\/o timeout|EOF|connection reset/i,
  /Refuting a (suspect|dead|alive) message/,
  /Serf shutdown detected, quitting/,
  // Serf closes its socket without waiting for a probe that is in progress.
  /Failed to send .*use of closed network connection/,
];

describe.skipIf(missingPrograms("serf").length > 0).each(variants)(
  "mixed cluster of three Serf and three gossipd agents ($variant)",
  ({ args }) => {
    const ip = freshNet();
    const agents = new Map<string, Agent>();
    const allStarted: Agent[] = [];
    let host = 1;

    async function start(kind: AgentKind, name: string, extraArgs: string[] = []): Promise<Agent> {
      const agent = await Agent.start({
        kind,
        name,
        ip: ip(host++),
        args: [...args, `-tag=kind=${kind}`, ...extraArgs],
      });
      agents.set(name, agent);
      allStarted.push(agent);
      return agent;
    }

    const getAgent = (name: string): Agent => agents.get(name) as Agent;

    /**
     * Waits until all running agents report `expected`. In such a small cluster, a broadcast has so
     * few retransmits that it occasionally misses a member, with Serf too. The timeout leaves room
     * for push/pull, which runs every 30 s, to repair that.
     */
    const waitForStatuses = (expected: Record<string, string>): Promise<void> =>
      waitForMemberStatuses(agents.values(), expected);

    /** Restarts a stopped agent with the same name and address. */
    async function restart(name: string): Promise<void> {
      const { ip: address, kind } = allStarted.find((agent) => agent.name === name) as Agent;
      const tags = [`-tag=kind=${kind}`, `-join=${getAgent("s1").gossip}`];
      const agent = await Agent.start({ kind, name, ip: address, args: [...args, ...tags] });
      agents.set(name, agent);
      allStarted.push(agent);
    }

    async function kill(name: string): Promise<void> {
      getAgent(name).signal("SIGKILL");
      await getAgent(name).exited;
      agents.delete(name);
    }

    const memberNames = ["g1", "g2", "g3", "s1", "s2", "s3"];
    const allAlive = Object.fromEntries(memberNames.map((name) => [name, "alive"]));

    beforeAll(async () => {
      const seed = await start("serf", "s1", ["-tag=role=seed"]);
      for (const name of ["g1", "s2", "g2", "s3", "g3"]) {
        // Where possible, gossipd joins through Serf and Serf joins through gossipd.
        const joinTarget = name === "s2" || name === "s3" ? getAgent("g1") : seed;
        await start(name.startsWith("s") ? "serf" : "gossipd", name, [
          `-join=${joinTarget.gossip}`,
          `-tag=number=${name.slice(1)}`,
        ]);
      }
    });

    afterAll(async () => {
      for (const agent of allStarted) await agent.end();
    });

    test("all agents report the same six members", async () => {
      await waitForStatuses(allAlive);
      const views = [];
      for (const agent of agents.values()) views.push(await agent.members());
      const [first] = views;
      expect(first?.map(({ name }) => name)).toEqual(memberNames);
      for (const view of views) expect(view).toEqual(first);
      for (const member of first ?? []) {
        expect(member.tags.kind).toBe(member.name.startsWith("s") ? "serf" : "gossipd");
        expect(member.protocol).toEqual({ max: 5, min: 2, version: 5 });
      }
    });

    test("a tag change on either implementation reaches all agents", async () => {
      for (const name of ["g1", "s2"]) {
        const set = await getAgent(name).cli(["tags", "-set", `colour=${name}-blue`]);
        expect(set.stdout).toBe("Successfully updated agent tags\n");
        for (const agent of agents.values()) {
          await eventually(`${agent.name} sees the tag of ${name}`, async () =>
            (await agent.members()).some(
              (member) => member.name === name && member.tags.colour === `${name}-blue`,
            ),
          );
        }
      }
    });

    test("all agents report a graceful leave of either implementation as left", async () => {
      for (const name of ["s2", "g2"]) {
        const leaver = getAgent(name);
        const leave = await leaver.cli(["leave"]);
        expect(leave.stdout).toContain("Graceful leave complete");
        expect(await leaver.exited).toBe(0);
        agents.delete(name);
        await waitForStatuses({ [name]: "left" });
      }
    });

    test("agents that left rejoin under the same name", async () => {
      for (const name of ["s2", "g2"]) await restart(name);
      await waitForStatuses(allAlive);
    });

    test("all agents report a killed agent of either implementation as failed", async () => {
      for (const name of ["s3", "g3"]) await kill(name);
      await waitForStatuses({ s3: "failed", g3: "failed" });
    });

    test("killed agents rejoin under the same name", async () => {
      for (const name of ["s3", "g3"]) await restart(name);
      await waitForStatuses(allAlive);
    });

    test("force-leave works across implementations in both directions", async () => {
      for (const name of ["s3", "g3"]) await kill(name);
      await waitForStatuses({ s3: "failed", g3: "failed" });
      // Each implementation removes a failed member of the other.
      for (const [operator, failedName] of [
        ["g1", "s3"],
        ["s1", "g3"],
      ] as const) {
        const result = await getAgent(operator).cli(["force-leave", failedName]);
        expect(result).toEqual({ code: 0, stdout: "", stderr: "" });
      }
      await waitForStatuses({ s3: "left", g3: "left" });
      for (const agent of agents.values()) {
        let polls = 0;
        await eventually(
          `${agent.name} forgets s3`,
          async () => {
            if ((await agent.statuses()).s3 === undefined) return true;
            // A prune spreads only by gossip, not by push/pull, so repeat it if a member missed the
            // broadcast.
            if (polls++ % 20 === 0) await getAgent("g2").cli(["force-leave", "-prune", "s3"]);
            return false;
          },
          { interval: 200 },
        );
      }
    });

    test("no agent logs an unexpected warning or error", () => {
      for (const agent of allStarted) {
        const lines = agent.output
          .split("\n")
          .filter((line) => /\[(WARN|ERR)\]/.test(line))
          .filter((line) => !expectedWarnings.some((expected) => expected.test(line)));
        expect({ agent: agent.name, lines }).toEqual({ agent: agent.name, lines: [] });
      }
    });
  },
);
