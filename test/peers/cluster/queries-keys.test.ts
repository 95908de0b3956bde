import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { RpcClient } from "../../../src/rpc/client.ts";
import { Agent, type CliResult } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const [oldKey, newKey, thirdKey] = [1, 2, 3].map((fill) =>
  Buffer.alloc(32, fill).toString("base64"),
);

interface QueryResult {
  readonly Acks: readonly string[] | null;
  readonly Responses: Readonly<Record<string, string>>;
}

/** A cluster in which each member has its own keyring file in a shared directory. */
class Cluster {
  readonly agents: Agent[] = [];
  readonly directory = createTempDir("keys");
  readonly #ip = freshNet();

  async start(kind: AgentKind, name: string, args: readonly string[] = []): Promise<Agent> {
    const [seed] = this.agents;
    const agent = await Agent.start({
      kind,
      name,
      ip: this.#ip(this.agents.length + 1),
      args: [`-tag=kind=${kind}`, ...args, ...(seed === undefined ? [] : [`-join=${seed.gossip}`])],
    });
    this.agents.push(agent);
    return agent;
  }

  startWithKeys(
    kind: AgentKind,
    name: string,
    keys: readonly (string | undefined)[],
  ): Promise<Agent> {
    writeFileSync(this.keyringFile(name), JSON.stringify(keys), { mode: 0o640 });
    return this.start(kind, name, [
      `-keyring-file=${this.keyringFile(name)}`,
      `-event-handler=query:load=echo "$SERF_SELF_NAME has $(cat)"`,
    ]);
  }

  keyringFile(name: string): string {
    return join(this.directory, `${name}.json`);
  }

  /** Contents of each keyring file, by member name. */
  get files(): Record<string, string> {
    return Object.fromEntries(
      this.agents.map(({ name }) => [name, readFileSync(this.keyringFile(name), "utf8")]),
    );
  }

  async waitUntilAllAlive(): Promise<void> {
    const names = this.agents.map(({ name }) => name).toSorted();
    const expected = Object.fromEntries(names.map((name) => [name, "alive"]));
    for (const agent of this.agents) {
      let seen: unknown;
      await eventually(
        `${agent.name} sees all`,
        async () => {
          seen = await agent.statuses();
          return JSON.stringify(seen) === JSON.stringify(expected);
        },
        { interval: 200, last: () => seen },
      );
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.agents.map((agent) => agent.end()));
    removeTempDir(this.directory);
  }
}

/** Runs a query through `agent`, always with Serf's CLI. */
async function runQuery(agent: Agent, ...args: string[]): Promise<QueryResult> {
  const { code, stdout } = await agent.cli(["query", "-format=json", ...args], "serf");
  expect([code, stdout]).toEqual([0, expect.stringContaining("Responses")]);
  return JSON.parse(stdout) as QueryResult;
}

/**
 * Repeats a query until all of `names` have responded. In such a small cluster, a broadcast has so
 * few retransmits that it occasionally misses a member, with Serf too.
 */
async function queryUntilAllRespond(
  agent: Agent,
  names: readonly string[],
  ...args: string[]
): Promise<QueryResult> {
  let result: QueryResult = { Acks: null, Responses: {} };
  await eventually(
    `${names.join(" ")} answer ${agent.name}`,
    async () => {
      result = await runQuery(agent, ...args);
      return Object.keys(result.Responses).length >= names.length;
    },
    { interval: 50, last: () => result },
  );
  return result;
}

/** Repeats a key operation until it succeeds on all members, because its broadcast may miss one. */
async function runKeyOperation(agent: Agent, ...args: string[]): Promise<CliResult> {
  let result: CliResult = { code: null, stdout: "", stderr: "" };
  await eventually(
    `keys ${args.join(" ")} by ${agent.name}`,
    async () => {
      result = await agent.cli(["keys", ...args], "serf");
      return result.code === 0;
    },
    { interval: 50, last: () => result },
  );
  return result;
}

const compositions: { mixture: string; kinds: AgentKind[] }[] = [
  { mixture: "two Serf agents and one gossipd agent", kinds: ["gossipd", "serf", "serf"] },
  { mixture: "one Serf agent and two gossipd agents", kinds: ["serf", "gossipd", "gossipd"] },
];

describe.skipIf(missingPrograms("serf").length > 0).each(compositions)(
  "queries and keys in an encrypted cluster of $mixture",
  ({ kinds }) => {
    let cluster: Cluster;
    const names = kinds.map((kind, index) => `${kind}-${index}`);
    const expectedResponses = Object.fromEntries(names.map((name) => [name, `${name} has now\n`]));

    /** Returns one agent of each implementation. */
    const oneOfEachKind = (): Agent[] =>
      (["gossipd", "serf"] as const).map(
        (kind) => cluster.agents.find((agent) => agent.kind === kind) as Agent,
      );

    beforeAll(async () => {
      cluster = new Cluster();
      for (const [index, kind] of kinds.entries()) {
        await cluster.startWithKeys(kind, names[index] as string, [oldKey]);
      }
      await cluster.waitUntilAllAlive();
    });

    afterAll(() => cluster.stop());

    test("all members ack and respond to a query from either implementation", async () => {
      for (const agent of oneOfEachKind()) {
        const { Acks, Responses } = await queryUntilAllRespond(agent, names, "load", "now");
        expect(Acks?.toSorted()).toEqual(names.toSorted());
        expect(Responses).toEqual(expectedResponses);
      }
    });

    test("both implementations honour -node, -tag and -no-ack", async () => {
      for (const agent of oneOfEachKind()) {
        const target = names[2] as string;
        const byName = await queryUntilAllRespond(
          agent,
          [target],
          `-node=${target}`,
          "load",
          "now",
        );
        expect(byName).toEqual({
          Acks: [target],
          Responses: { [target]: expectedResponses[target] },
        });
        const gossipdNames = names.filter((name) => name.startsWith("gossipd"));
        const byTag = await queryUntilAllRespond(
          agent,
          gossipdNames,
          "-tag=kind=^goss",
          "-no-ack",
          "load",
          "now",
        );
        expect(byTag.Acks).toBeNull();
        expect(Object.keys(byTag.Responses).toSorted()).toEqual(gossipdNames);
        const noMatch = await runQuery(
          agent,
          "-tag=kind=^neither$",
          "-timeout=500ms",
          "load",
          "now",
        );
        expect(noMatch).toEqual({ Acks: null, Responses: {} });
      }
    });

    test("deduplicates relayed acks and responses", async () => {
      for (const agent of oneOfEachKind()) {
        const { Acks, Responses } = await queryUntilAllRespond(
          agent,
          names,
          "-relay-factor=2",
          "load",
          "now",
        );
        expect(Acks?.toSorted()).toEqual(names.toSorted());
        expect(Responses).toEqual(expectedResponses);
      }
    });

    test("_serf_ping reaches all members and other _serf_ queries are rejected", async () => {
      for (const agent of oneOfEachKind()) {
        await eventually(`all ack a ping of ${agent.name}`, async () => {
          const { code, stdout } = await agent.cli(["reachability"], "serf");
          return code === 0 && stdout.includes("Successfully contacted all live nodes");
        });
        const { code, stdout } = await agent.cli(["query", "_serf_conflict", "x"], "serf");
        expect([code, stdout.trim()]).toEqual([
          1,
          "Error sending query: Queries cannot contain the '_serf_' prefix",
        ]);
      }
    });

    test("key rotation from either implementation rewrites every keyring file", async () => {
      const rotations = [
        { from: oldKey, to: newKey },
        { from: newKey, to: thirdKey },
      ];
      for (const [index, agent] of oneOfEachKind().entries()) {
        const { from, to } = rotations[index] as (typeof rotations)[number];
        const expectKeyrings = (...held: (string | undefined)[]): void => {
          const file = JSON.stringify(held, undefined, 2);
          expect(cluster.files).toEqual(Object.fromEntries(names.map((name) => [name, file])));
        };
        await runKeyOperation(agent, `-install=${to}`);
        expectKeyrings(from, to);
        await runKeyOperation(agent, `-use=${to}`);
        expectKeyrings(to, from);
        await runKeyOperation(agent, `-remove=${from}`);
        expectKeyrings(to);
        const { stdout } = await runKeyOperation(agent, "-list");
        expect(stdout).toContain(`${to}  [3/3]`);
        expect(stdout).not.toContain(from);
        expect(await queryUntilAllRespond(agent, names, "load", "now")).toMatchObject({
          Responses: expectedResponses,
        });
        await cluster.waitUntilAllAlive();
      }
      for (const name of names)
        expect(statSync(cluster.keyringFile(name)).mode & 0o777).toBe(0o640);
    });

    test("all members reject invalid key operations with the same message", async () => {
      for (const agent of oneOfEachKind()) {
        for (const { option, words, failed } of [
          {
            option: `-use=${oldKey}`,
            words: "Requested key is not in the keyring",
            failed: "Error changing primary key: 3/3 nodes reported failure",
          },
          {
            option: `-remove=${thirdKey}`,
            words: "Removing the primary key is not allowed",
            failed: "Error removing key: 3/3 nodes reported failure",
          },
        ]) {
          let stdout = "";
          await eventually(`${option} is refused by all`, async () => {
            const result = await agent.cli(["keys", option], "serf");
            expect(result.code).toBe(1);
            stdout = result.stdout;
            return stdout.includes(failed);
          });
          for (const name of names) expect(stdout).toMatch(new RegExp(`${name}\\s+${words}`));
        }
      }
    });

    test("gossipd restarts and rejoins with its saved keyring", async () => {
      const [agent] = cluster.agents.filter(({ kind }) => kind === "gossipd");
      if (agent === undefined) throw new Error("expected a gossipd agent");
      agent.signal("SIGINT");
      await agent.exited;
      cluster.agents.splice(cluster.agents.indexOf(agent), 1);
      const restarted = await Agent.start({
        kind: "gossipd",
        name: agent.name,
        ip: agent.ip,
        args: [
          `-keyring-file=${cluster.keyringFile(agent.name)}`,
          `-join=${(cluster.agents[0] as Agent).gossip}`,
        ],
      });
      cluster.agents.push(restarted);
      await cluster.waitUntilAllAlive();
    });
  },
);

describe.skipIf(missingPrograms("serf").length > 0)(
  "key operations with one Serf and one gossipd agent",
  () => {
    const clusters: Cluster[] = [];
    const startPair = async (
      startAgent: (cluster: Cluster, kind: AgentKind) => Promise<Agent>,
    ): Promise<Agent[]> => {
      const cluster = new Cluster();
      clusters.push(cluster);
      for (const kind of ["serf", "gossipd"] as const) await startAgent(cluster, kind);
      await cluster.waitUntilAllAlive();
      return cluster.agents;
    };

    afterAll(async () => {
      await Promise.all(clusters.map((cluster) => cluster.stop()));
    });

    test("Serf and gossipd reject key operations with the same message when encryption is disabled", async () => {
      const agents = await startPair((cluster, kind) => cluster.start(kind, kind));
      for (const agent of agents) {
        for (const { option, words } of [
          {
            option: `-install=${oldKey}`,
            words: "No keyring to modify (encryption not enabled)",
          },
          { option: "-list", words: "Keyring is empty (encryption not enabled)" },
        ]) {
          await eventually(`both refuse ${option}`, async () => {
            const { stdout } = await agent.cli(["keys", option], "serf");
            const lines = stdout.split("\n").filter((line) => line.includes(words));
            return lines.length === 2 && stdout.includes("2/2 nodes reported failure");
          });
        }
      }
    });

    test("Serf and gossipd truncate a list of 50 keys to the same length", async () => {
      const keyring = Array.from({ length: 50 }, (_, fill) =>
        Buffer.alloc(16, fill).toString("base64"),
      );
      // The names have equal length, because the name counts towards the response size limit.
      const agents = await startPair((cluster, kind) =>
        cluster.startWithKeys(kind, kind === "serf" ? "stock-1" : "gossipd", keyring),
      );
      for (const agent of agents) {
        const client = await RpcClient.connect({ host: agent.ip, port: 7_373, authKey: "" });
        let messages: ReadonlyMap<string, string> = new Map();
        await eventually("both answer", async () => {
          ({ messages } = await client.keys("list"));
          return messages.size === 2;
        });
        const [first, second] = [...messages.values()];
        expect(first).toMatch(/^truncated key list response, showing first \d\d of 50 keys$/);
        expect(first).toBe(second);
        client.close();
      }
    });
  },
);
