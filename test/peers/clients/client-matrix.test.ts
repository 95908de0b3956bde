import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, runCli, waitForMemberStatuses } from "../../support/agent/agents.ts";
import {
  ClientMatrix,
  longQueryTimeout,
  type MatrixResult,
  normalizeCliOutput,
} from "../../support/agent/client-matrix.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const kinds: readonly AgentKind[] = ["serf", "gossipd"];
const pairs = kinds.flatMap((client) => kinds.map((kind) => ({ client, kind })));

const oldKey = "MDEyMzQ1Njc4OWFiY2RlZg==";
const newKey = "ZmVkY2JhOTg3NjU0MzIxMA==";
const unknownKey = "QUJDREVGR0hJSktMTU5PUA==";

/**
 * Query handlers installed on both agents. `HOLD` names a file that exists until the test removes
 * it.
 */
const queryHandlers = [
  "load=echo from $SERF_SELF_NAME",
  "silent=true",
  "fails=echo 1; exit 3",
  "complains=echo 2 >&2",
  "short=head -c 900 /dev/zero | tr '\\0' x",
  "long=head -c 1100 /dev/zero | tr '\\0' x",
  "twice=echo first",
  // Serf runs the two scripts in order. gossipd runs them concurrently, so there the second one waits.
  'twice=[ "$SERF_SELF_NAME" = stock ] || while [ -e "$HOLD" ]; do sleep 0.1; done; echo second',
  'late=while [ -e "$HOLD" ]; do sleep 0.1; done; echo late',
];

/**
 * Covers the commands that command-line.test.ts does not run for all four client/agent
 * combinations.
 */
describe.skipIf(missingPrograms("serf").length > 0)(
  "CLI compatibility across client and agent combinations",
  () => {
    const ip = freshNet();
    const agents = new Map<AgentKind, Agent>();
    const started: Agent[] = [];
    const directory = createTempDir("matrix");
    const holdFile = join(directory, "hold");
    let matrix: ClientMatrix;
    let host = 1;

    async function start(
      kind: AgentKind,
      name: string,
      args: readonly string[] = [],
    ): Promise<Agent> {
      const agent = await Agent.start({
        kind,
        name,
        ip: ip(host++),
        args: [`-encrypt=${oldKey}`, ...args],
        env: { HOLD: holdFile },
      });
      started.push(agent);
      return agent;
    }

    const getAgent = (kind: AgentKind): Agent => agents.get(kind) as Agent;

    /** Waits until both agents report the expected status for each named member. */
    const waitForStatuses = (expected: Readonly<Record<string, string>>): Promise<void> =>
      waitForMemberStatuses(agents.values(), expected);

    async function expectSameOutput(
      args: readonly string[],
      run: (args: readonly string[]) => ReturnType<ClientMatrix["runConcurrently"]> = (
        commandArgs,
      ) => matrix.runConcurrently(commandArgs),
    ): Promise<object> {
      return expectSame(await run(args));
    }

    function expectSame([reference, ...rest]: readonly MatrixResult[]): object {
      const expected = normalizeCliOutput(reference?.result as never);
      for (const { client, agent, result } of rest) {
        const actual = { client, agent, ...normalizeCliOutput(result) };
        expect(actual).toEqual({ client, agent, ...expected });
      }
      return expected;
    }

    beforeAll(async () => {
      const handlers = queryHandlers.map((handler) => `-event-handler=query:${handler}`);
      const [serfAgent, gossipdAgent] = await Promise.all([
        start("serf", "stock", ["-tag=role=web", ...handlers]),
        start("gossipd", "gossipd", ["-tag=role=db", ...handlers]),
      ]);
      agents.set("serf", serfAgent).set("gossipd", gossipdAgent);
      matrix = new ClientMatrix(agents);
      expect((await gossipdAgent.cli(["join", serfAgent.gossip])).code).toBe(0);
      await waitForStatuses({ stock: "alive", gossipd: "alive" });
    });

    afterAll(async () => {
      for (const agent of started) await agent.end();
      removeTempDir(directory);
    });

    test.concurrent.each([
      [["event", "deploy"]],
      [["event", "deploy", "v1"]],
      [["event", "-coalesce=false", "deploy", "v1"]],
      [["event"]],
      [["event", "a", "b", "c"]],
    ])("%s prints the same output for every client and agent", async (args) => {
      await expectSameOutput(args);
    });

    test.concurrent.each([
      ["event", 506],
      ["event", 507],
      ["event", 600],
      ["query", 1_100],
    ] as const)(
      "%s with a %i-byte payload prints the same output for every client and agent",
      async (command, length) => {
        await expectSameOutput([command, "deploy", "x".repeat(length)]);
      },
    );

    test("an event sent by each client to each agent reaches both agents", async () => {
      for (const { client, kind } of pairs) {
        const name = `from-${client}-to-${kind}`;
        await getAgent(kind).cli(["event", "-coalesce=false", name], client);
        for (const agent of agents.values()) {
          await eventually(`${name} at ${agent.name}`, () =>
            agent.output.includes(`Received event: user-event: ${name}`),
          );
        }
      }
    });

    test.concurrent.each([
      [["query", "_serf_ping", "payload"]],
      [["query", "_serf_other"]],
      [["query", "-format=yaml", "load"]],
      [["query", "-relay-factor=256", "load"]],
      [["query", "-relay-factor=-1", "load"]],
      [["query", "-timeout=5", "load"]],
      [["query"]],
      [["query", "a", "b", "c"]],
    ])("%s prints the same output for every client and agent", async (args) => {
      await expectSameOutput(args);
    });

    test("an invalid tag filter prints the same error on stdout, and gossipd adds the fix on stderr", async () => {
      const results = await matrix.runConcurrently(["query", "-tag=nonsense", "load"]);
      for (const { client, result } of results) {
        expect(result).toMatchObject({ code: 1, stdout: "Error: Invalid tag: 'nonsense'\n" });
        expect(result.stderr.includes("KEY=VALUE")).toBe(client === "gossipd");
      }
    });

    describe("queries that run until their timeout", () => {
      const commands = [
        ["query", longQueryTimeout, "load"],
        ["query", longQueryTimeout, "load", "payload"],
        ["query", longQueryTimeout, "-format=json", "load"],
        ["query", longQueryTimeout, "-format", "json", "-no-ack", "load"],
        ["query", longQueryTimeout, "-no-ack", "load"],
        ["query", longQueryTimeout, "-node=gossipd", "-node=nobody", "load"],
        ["query", longQueryTimeout, "-tag=role=w.b", "load"],
        ["query", longQueryTimeout, "-tag=role=e", "-tag=other=^$", "load"],
        ["query", longQueryTimeout, "-tag=role=(", "load"],
        ["query", longQueryTimeout, "-relay-factor=1", "load"],
        ["query", longQueryTimeout, "silent"],
        ["query", longQueryTimeout, "-format=json", "-no-ack", "nobody-answers"],
        ["query", longQueryTimeout, "_serf_ping"],
      ];
      const results = new Map<readonly string[], MatrixResult[]>();

      beforeAll(async () => {
        await Promise.all(
          commands.map(async (args) => results.set(args, await matrix.query(args))),
        );
      });

      test.for(commands.map((args) => [args] as const))(
        "%j prints the same output for every client and agent",
        ([args]) => {
          expectSame(results.get(args) as MatrixResult[]);
        },
      );
    });

    test("a query without -timeout waits for the default timeout and collects both responses", async () => {
      const { lines } = expectSame(await matrix.query(["query", "load"])) as { lines: string[] };
      expect(lines).toContain("Total Responses: 2");
    });

    describe("query handler results", () => {
      // "late" has to be last, because its handler blocks all other handlers of the Serf agent.
      const cases = [
        { name: "fails", answer: undefined },
        { name: "complains", answer: "2\n" },
        { name: "short", answer: "x".repeat(900) },
        { name: "long", answer: undefined },
        { name: "twice", answer: "first\n" },
        { name: "late", answer: undefined },
      ];
      const results = new Map<string, MatrixResult[]>();

      async function runQuery({ name }: { name: string }): Promise<void> {
        results.set(name, await matrix.query(["query", longQueryTimeout, "-format=json", name]));
      }

      beforeAll(async () => {
        writeFileSync(holdFile, "");
        try {
          await Promise.all(cases.slice(0, -1).map(runQuery));
          await runQuery({ name: "late" });
        } finally {
          rmSync(holdFile);
        }
      });

      test.for(cases)(
        "Serf and gossipd respond identically to the $name query",
        ({ name, answer }) => {
          const Responses = answer === undefined ? {} : { stock: answer, gossipd: answer };
          expect(expectSame(results.get(name) as MatrixResult[])).toEqual({
            code: 0,
            json: { Acks: ["gossipd", "stock"], Responses },
          });
        },
      );
    });

    test.concurrent.each([[["reachability"]], [["reachability", "-verbose"]]])(
      "%s contacts all live nodes for every client and agent",
      async (args) => {
        const outcome = expectSame(await matrix.query(args));
        expect(outcome).toMatchObject({ code: 0, last: "Successfully contacted all live nodes" });
      },
    );

    test.concurrent.each([
      [["rtt", "stock", "gossipd"]],
      [["rtt", "gossipd", "stock"]],
      [["rtt", "nobody"]],
      [["rtt", "stock", "nobody"]],
      [["rtt", "a", "b", "c"]],
      [["rtt"]],
    ])("%s prints the same output for every client and agent", async (args) => {
      await eventually("coordinates are known", async () => {
        const results = await matrix.runConcurrently(["rtt", "stock", "gossipd"]);
        return results.every(({ result }) => result.code === 0);
      });
      await expectSameOutput(args);
    });

    test("rtt with one name estimates the RTT to the local agent", async () => {
      for (const { client, agent, result } of await matrix.runConcurrently(["rtt", "stock"])) {
        expect({ client, agent, code: result.code }).toEqual({ client, agent, code: 0 });
        expect(result.stdout).toMatch(
          new RegExp(`^Estimated stock <-> ${getAgent(agent).name} rtt: \\d+\\.\\d{3} ms\n$`),
        );
      }
    });

    test("the keys command lists, installs, uses and removes keys with the same output and errors for every client and agent", async () => {
      const expectSameSequentially = (args: readonly string[]) =>
        expectSameOutput(args, (commandArgs) => matrix.runSequentially(commandArgs));
      const listed = (key: string): object => ({
        lines: expect.arrayContaining([`${key}  [2/2]`]),
      });
      expect(await expectSameSequentially(["keys", "-list"])).toMatchObject({
        code: 0,
        ...listed(oldKey),
      });
      expect(await expectSameSequentially(["keys", "-install", newKey])).toMatchObject({ code: 0 });
      expect(await expectSameSequentially(["keys", "-list"])).toMatchObject({
        code: 0,
        ...listed(newKey),
      });
      expect(await expectSameSequentially(["keys", `-use=${newKey}`])).toMatchObject({ code: 0 });
      expect(await expectSameSequentially(["keys", `-remove=${newKey}`])).toMatchObject({
        code: 1,
      });
      expect(await expectSameSequentially(["keys", `-remove=${oldKey}`])).toMatchObject({
        code: 0,
      });
      expect(await expectSameSequentially(["keys", `-use=${unknownKey}`])).toMatchObject({
        code: 1,
      });
      expect(await expectSameSequentially(["keys", "-install=c2hvcnQ="])).toMatchObject({
        code: 1,
      });
      expect(await expectSameSequentially(["keys", "-install=???"])).toMatchObject({ code: 1 });
      expect(await expectSameSequentially(["keys", "-list", `-use=${newKey}`])).toMatchObject({
        code: 1,
      });
      expect(await expectSameSequentially(["keys", "-install="])).toMatchObject({
        code: 1,
        usage: true,
      });
      expect(await expectSameSequentially(["keys"])).toMatchObject({ code: 1, usage: true });
      expect(await expectSameSequentially(["keys", "-list"])).toMatchObject({
        code: 0,
        ...listed(newKey),
      });
    });

    test("keygen prints a 32-byte key and version prints the protocol range", async () => {
      for (const client of kinds) {
        const key = await runCli(client, ["keygen"]);
        expect(key).toMatchObject({ code: 0, stderr: "" });
        expect({ client, bytes: Buffer.from(key.stdout, "base64").length }).toEqual({
          client,
          bytes: 32,
        });
        const { code, stdout } = await runCli(client, ["version"]);
        expect({ client, code, second: stdout.split("\n")[1] }).toEqual({
          client,
          code: 0,
          second: "Agent Protocol: 5 (Understands back to: 2)",
        });
      }
    });

    describe("leave and force-leave", () => {
      const leavers = new Map<string, Agent>();
      const victims = new Map<string, Agent>();

      beforeAll(async () => {
        const seed = `-join=${getAgent("serf").gossip}`;
        const key = `-encrypt=${newKey}`;
        for (const { client, kind } of pairs) {
          const pair = `${client}-${kind}`;
          leavers.set(pair, await start(kind, `leaver-${pair}`, [key, seed]));
          victims.set(pair, await start("serf", `victim-${pair}`, [key, seed]));
        }
        const names = [...leavers.values(), ...victims.values()].map(({ name }) => name);
        await waitForStatuses(Object.fromEntries(names.map((name) => [name, "alive"])));
        for (const agent of victims.values()) agent.signal("SIGKILL");
      });

      test.each(pairs)(
        "the $client client makes a $kind agent leave gracefully",
        async ({ client, kind }) => {
          const agent = leavers.get(`${client}-${kind}`) as Agent;
          const left = await agent.cli(["leave"], client);
          expect(left).toEqual({ code: 0, stdout: "Graceful leave complete\n", stderr: "" });
          expect(await agent.exited).toBe(0);
          await waitForStatuses({ [agent.name]: "left" });
        },
      );

      test.each(pairs)(
        "the $client client force-leaves and prunes a failed member through a $kind agent",
        async ({ client, kind }) => {
          const { name } = victims.get(`${client}-${kind}`) as Agent;
          await waitForStatuses({ [name]: "failed" });
          const silent = { code: 0, stdout: "", stderr: "" };
          expect(await getAgent(kind).cli(["force-leave", name], client)).toEqual(silent);
          await waitForStatuses({ [name]: "left" });
          expect(await getAgent(kind).cli(["force-leave", "-prune", name], client)).toEqual(silent);
          expect(await getAgent(kind).statuses()).not.toHaveProperty(name);
        },
      );
    });
  },
);
