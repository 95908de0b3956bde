import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually, pollUntil } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const firstKey = "MDEyMzQ1Njc4OWFiY2RlZg==";
const secondKey = "ZmVkY2JhOTg3NjU0MzIxMA==";
const name = "node one";

/** An agent's on-disk state, which Serf and gossipd share. */
class AgentFiles {
  readonly #directory = createTempDir("swap");

  constructor(rejoin: boolean) {
    writeFileSync(this.#path("keyring"), JSON.stringify([firstKey]));
    const config = {
      keyring_file: this.#path("keyring"),
      tags_file: this.#path("tags"),
      snapshot_path: this.#path("snapshot"),
      rejoin_after_leave: rejoin,
      log_level: "debug",
    };
    writeFileSync(this.#path("config.json"), JSON.stringify(config));
    onTestFinished(() => removeTempDir(this.#directory));
  }

  get flags(): string[] {
    return [`-config-file=${this.#path("config.json")}`];
  }

  read(file: "keyring" | "tags" | "snapshot"): string {
    return readFileSync(this.#path(file), "utf8");
  }

  #path(file: string): string {
    return join(this.#directory, file);
  }
}

const swaps: { from: AgentKind; to: AgentKind }[] = [
  { from: "serf", to: "gossipd" },
  { from: "gossipd", to: "serf" },
];

describe.skipIf(missingPrograms("serf").length > 0)(
  "swapping the Serf and gossipd binaries",
  () => {
    const ip = freshNet();
    let lastHost = 2;
    let peers: Agent[] = [];

    beforeAll(async () => {
      const encrypted = [`-encrypt=${firstKey}`];
      const serfPeer = await Agent.start({ kind: "serf", name: "p1", ip: ip(1), args: encrypted });
      const joining = [...encrypted, `-join=${serfPeer.gossip}`];
      const gossipdPeer = await Agent.start({
        kind: "gossipd",
        name: "p2",
        ip: ip(2),
        args: joining,
      });
      peers = [serfPeer, gossipdPeer];
    });

    afterAll(async () => {
      for (const agent of peers) await agent.end();
    });

    /** Starts the agent under test. Each test uses its own address. */
    async function start(kind: AgentKind, host: number, args: readonly string[]): Promise<Agent> {
      const agent = await Agent.start({ kind, name, ip: ip(host), args });
      onTestFinished(() => agent.end());
      return agent;
    }

    async function sendEvent(event: string): Promise<void> {
      const { code } = await (peers[0] as Agent).cli(["event", "-coalesce=false", event]);
      expect(code).toBe(0);
    }

    async function waitForEvent(agent: Agent, event: string): Promise<void> {
      const line = `Received event: user-event: ${event}\n`;
      await eventually(`${agent.kind} receives ${event}`, () => agent.output.includes(line), {
        last: () => agent.output,
      });
    }

    /**
     * Waits until the agent and its peers see each other as alive, with the agent's current address
     * and tags.
     */
    async function waitForConvergence(agent: Agent, tags: Record<string, string>): Promise<void> {
      const expected = { name, addr: agent.gossip, tags, status: "alive" };
      for (const peer of [...peers, agent]) {
        let seen: unknown;
        await eventually(
          `${peer.name} shows all`,
          async () => {
            const members = await peer.members();
            seen = members;
            const entry = members.find((member) => member.name === name);
            const rest = members.filter((member) => member.name !== name);
            return (
              rest.length === 2 &&
              rest.every(({ status }) => status === "alive") &&
              JSON.stringify(entry, ["name", "addr", "tags", "status", ...Object.keys(tags)]) ===
                JSON.stringify(expected, ["name", "addr", "tags", "status", ...Object.keys(tags)])
            );
          },
          { interval: 200, last: () => seen },
        );
      }
    }

    /** Joins the agent to the cluster and makes it persist a tag and an event clock. */
    async function joinAndPersistState(
      agent: Agent,
      files: AgentFiles,
      label: string,
    ): Promise<void> {
      const joined = await agent.cli(["join", (peers[0] as Agent).gossip]);
      expect(joined.code).toBe(0);
      const tagged = await agent.cli(["tags", "-set", `colour=${label}`]);
      expect(tagged.stdout).toBe("Successfully updated agent tags\n");
      await waitForConvergence(agent, { colour: label });
      await sendEvent(`${label}-old`);
      await waitForEvent(agent, `${label}-old`);
      // Serf flushes its snapshot only when it appends a line at least 500 ms after the last flush, so
      // events are sent until one of them triggers a flush.
      let count = 0;
      await eventually("the last event is in the snapshot", async () => {
        count += 1;
        await sendEvent(`${label}-${count}-last`);
        await waitForEvent(agent, `${label}-${count}-last`);
        const { stdout } = await agent.cli(["info"]);
        const next = Number(/event_time = (\d+)/.exec(stdout)?.[1]);
        return await pollUntil(
          () => files.read("snapshot").includes(`event-clock: ${next - 1}\n`),
          700,
        );
      });
    }

    async function runKeyCommand(
      operation: "-install" | "-use" | "-remove",
      key: string,
    ): Promise<void> {
      const { code, stdout } = await (peers[0] as Agent).cli(["keys", `${operation}=${key}`]);
      expect({ code, stdout }).toMatchObject({ code: 0 });
    }

    test.for(swaps)(
      "$to restores its state from the files left by a killed $from agent",
      async ({ from, to }) => {
        const label = `kill-${from}`;
        const files = new AgentFiles(false);
        const host = ++lastHost;
        const before = await start(from, host, files.flags);
        await joinAndPersistState(before, files, label);
        await runKeyCommand("-install", secondKey);
        await runKeyCommand("-use", secondKey);
        await eventually("the keyring is written", () => files.read("keyring").includes(secondKey));
        before.signal("SIGKILL");
        await before.exited;

        const after = await start(to, host, files.flags);
        await waitForConvergence(after, { colour: label });
        await sendEvent(`${label}-new`);
        await waitForEvent(after, `${label}-new`);
        expect(after.output).not.toMatch(/user-event: .*-(old|last)\n/);
        expect(after.output).toContain("Attempting re-join to previously known node: p");
        // Rotate back to the first key, using the keyring that the other implementation wrote.
        await runKeyCommand("-use", firstKey);
        await runKeyCommand("-remove", secondKey);
        await after.cli(["leave"]);
        await after.exited;
        expect(JSON.parse(files.read("keyring"))).toEqual([firstKey]);
      },
    );

    test.for(swaps)(
      "$to rejoins after $from left when rejoin_after_leave is set",
      async ({ from, to }) => {
        const label = `leave-${from}`;
        const files = new AgentFiles(true);
        const host = ++lastHost;
        const before = await start(from, host, files.flags);
        await joinAndPersistState(before, files, label);
        await before.cli(["leave"]);
        await before.exited;
        expect(files.read("snapshot")).toMatch(/^leave$/m);

        const after = await start(to, host, files.flags);
        await waitForConvergence(after, { colour: label });
        await sendEvent(`${label}-new`);
        await waitForEvent(after, `${label}-new`);
        expect(after.output).not.toMatch(/user-event: .*-(old|last)\n/);
        await after.cli(["leave"]);
        await after.exited;
      },
    );

    test.for(swaps)(
      "$to does not rejoin after $from left when rejoin_after_leave is not set",
      async ({ from, to }) => {
        const files = new AgentFiles(false);
        const host = ++lastHost;
        const before = await start(from, host, files.flags);
        await joinAndPersistState(before, files, `away-${from}`);
        await before.cli(["leave"]);
        await before.exited;

        const after = await start(to, host, files.flags);
        expect(await after.statuses()).toEqual({ [name]: "alive" });
        expect(after.output).not.toContain("re-join");
        await after.cli(["leave"]);
        await after.exited;
      },
    );

    test.for(swaps)(
      "$from and $to read each other's snapshot across repeated swaps",
      async (row) => {
        const files = new AgentFiles(false);
        const host = ++lastHost;
        const first = await start(row.from, host, files.flags);
        await joinAndPersistState(first, files, `turns-${row.from}`);
        let previous = first;
        for (const kind of [row.to, row.from, row.to]) {
          previous.signal("SIGKILL");
          await previous.exited;
          previous = await start(kind, host, files.flags);
          await waitForConvergence(previous, { colour: `turns-${row.from}` });
          expect(previous.output).not.toContain("Unrecognized snapshot line");
          expect(previous.output).not.toMatch(/user-event: turns/);
        }
        await previous.cli(["leave"]);
        await previous.exited;
        const lines = files.read("snapshot").trimEnd().split("\n");
        expect(lines).toContain(`alive: ${name} ${ip(host)}:7946`);
        for (const line of lines) {
          expect(line).toMatch(
            /^(alive: .* \S+:\d+|not-alive: .*|(event-|query-)?clock: \d+|leave)$/,
          );
        }
      },
    );
  },
);
