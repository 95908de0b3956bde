import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { Agent, type AgentOptions, waitForMemberStatuses } from "../../support/agent/agents.ts";
import { AgentProcess, agentCommands } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { buildPreviousRelease, previousRelease } from "../../traffic/support/releases.ts";

async function start(options: AgentOptions): Promise<Agent> {
  const agent = await Agent.start(options);
  onTestFinished(() => agent.end());
  return agent;
}

/** Sends an event, and waits until only a push/pull can still carry it. */
async function send(peers: readonly Agent[], name: string): Promise<void> {
  expect(await peers[0].cli(["event", "-coalesce=false", name])).toMatchObject({ code: 0 });
  for (const peer of peers) {
    await eventually(
      `${peer.name} has gossiped ${name}`,
      async () =>
        listEvents(peer).includes(name) &&
        (await peer.cli(["info"])).stdout.includes("event_queue = 0"),
    );
  }
}

function listEvents({ stdout }: AgentProcess): string[] {
  return Array.from(stdout.matchAll(/Received event: user-event: (\w+)/g), ([, name]) => name);
}

describe.skipIf(missingPrograms("serf").length > 0)("an agent that lists itself as a seed", () => {
  test.for([
    { kind: "serf", flag: "-join" },
    { kind: "serf", flag: "-retry-join" },
    { kind: "gossipd", flag: "-retry-join" },
  ] as const)(
    "skips old events and, after a crash, handles missed ones ($kind peers, $flag)",
    async ({ kind, flag }) => {
      const ip = freshNet();
      const directory = tempDir();
      const snapshot = join(directory, "snapshot");
      const seed = await start({ kind, name: "seed", ip: ip(1) });
      const peers = [seed, await start({ kind, name: "peer", ip: ip(2), join: [seed.gossip] })];
      await waitForMemberStatuses(peers, { seed: "alive", peer: "alive" });
      await send(peers, "old");

      const args = [`-snapshot=${snapshot}`, `${flag}=${ip(3)}`, `${flag}=${ip(1)}`];
      const options = { kind: "gossipd", name: "web", ip: ip(3), args } as const;
      const first = await start(options);
      await waitForMemberStatuses([...peers, first], { seed: "alive", web: "alive" });
      await send([...peers, first], "seen");
      await eventually("the snapshot has the event", () =>
        readFileSync(snapshot, "utf8").includes("event-clock: 2"),
      );
      await first.kill();
      await send(peers, "missed");

      const second = await start(options);
      await eventually("the missed event arrives", () => listEvents(second).includes("missed"));
      expect([listEvents(first), listEvents(second)]).toEqual([["seen"], ["missed"]]);
    },
  );
});

describe.skipIf(missingPrograms("serf").length > 0).for(["Serf", previousRelease])(
  "an agent that starts on a snapshot of %s",
  (previous) => {
    const recordsSkippedEvents = previous !== "Serf";
    test.for([
      { kind: "gossipd", handled: [], expected: ["missed"] },
      { kind: "serf", handled: ["seen"], expected: ["missed"] },
      // If nothing distinguishes the skipped event from the missed one, both are skipped, as in Serf.
      { kind: "serf", handled: [], expected: recordsSkippedEvents ? ["missed"] : [] },
    ] as const)(
      "handles $expected among $kind peers, if its predecessor handled $handled",
      { timeout: 600_000 },
      async ({ expected, handled, kind }) => {
        const command =
          previous === "Serf" ? agentCommands.serf : [process.execPath, buildPreviousRelease()];
        const ip = freshNet();
        const seed = await start({ kind, name: "seed", ip: ip(1) });
        const peers = [seed, await start({ kind, name: "peer", ip: ip(2), join: [seed.gossip] })];
        await waitForMemberStatuses(peers, { seed: "alive", peer: "alive" });
        await send(peers, "old");

        const args = [`-snapshot=${join(tempDir(), "snapshot")}`, "-rejoin"];
        const options = { name: "web", ip: ip(3), join: [seed.gossip], args };
        const first = new AgentProcess([...command, "agent"], options);
        onTestFinished(() => first.kill());
        await first.waitUntilStarted();
        await waitForMemberStatuses(peers, { web: "alive" });
        for (const name of handled) {
          await send(peers, name);
          await first.waitFor(`handles ${name}`, () => listEvents(first).includes(name));
        }
        await first.stop();
        await send(peers, "missed");

        const second = await start({ ...options, kind: "gossipd" });
        await waitForMemberStatuses(peers, { web: "alive" });
        await send([...peers, second], "new");
        expect([listEvents(first), listEvents(second)]).toEqual([handled, [...expected, "new"]]);
      },
    );
  },
);
