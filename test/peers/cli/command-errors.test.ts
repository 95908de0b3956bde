import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, type CliResult, runCli } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { missingPrograms } from "../../support/system/programs.ts";

/** Every command that connects to an agent, with valid arguments. */
const clientCommands: readonly [command: string, ...args: string[]][] = [
  ["event", "deploy"],
  ["force-leave", "nobody"],
  ["info"],
  ["join", "127.0.0.1:1"],
  ["keys", "-list"],
  ["leave"],
  ["members"],
  ["monitor"],
  ["query", "load"],
  ["reachability"],
  ["rtt", "nobody"],
  ["tags", "-set", "a=b"],
];

const commandsWithFlags = [...clientCommands.map(([command]) => command), "agent"];

/** Unlike gossipd's, Serf's `keygen` and `version` ignore flags, and its `version` has no help. */
const commandsWithHelp = [...commandsWithFlags, "keygen"];

/**
 * Reduces a result to its exit code and the first line of each stream. gossipd words its usage
 * texts differently, so only the command that a usage text describes is compared.
 */
function summarizeResult({ code, stdout, stderr }: CliResult): object {
  return { code, stdout: firstLine(stdout), stderr: firstLine(stderr) };
}

function firstLine(text: string): string {
  const [first = ""] = text.split("\n", 1);
  // Serf's agent prefixes its usage with `==>`, as it does errors.
  const usage = /^(?:==> )?Usage: (?:serf|gossipd) ?(\S+)/i.exec(first);
  return usage === null ? first : `usage of ${usage[1]}`;
}

describe.skipIf(missingPrograms("serf").length > 0)("CLI error compatibility with Serf", () => {
  const ip = freshNet();
  const directory = createTempDir("errors");
  const agents: Agent[] = [];

  beforeAll(async () => {
    const config = join(directory, "auth.json");
    writeFileSync(config, JSON.stringify({ rpc_auth: "secret" }));
    const args = [`-config-file=${config}`];
    agents.push(
      ...(await Promise.all([
        Agent.start({ kind: "serf", name: "stock", ip: ip(1), args }),
        Agent.start({ kind: "gossipd", name: "gossipd", ip: ip(2), args }),
      ])),
    );
  });

  afterAll(async () => {
    for (const agent of agents) await agent.end();
    removeTempDir(directory);
  });

  /** Runs both CLIs with the same arguments and returns gossipd's result first. */
  async function runBoth(
    args: readonly string[],
    env: Record<string, string> = {},
  ): Promise<[gossipd: object, serf: object]> {
    const kinds: readonly AgentKind[] = ["gossipd", "serf"];
    const [gossipd, serf] = await Promise.all(
      kinds.map(async (kind) => summarizeResult(await runCli(kind, args, { env }))),
    );
    return [gossipd as object, serf as object];
  }

  test.concurrent.each([[], ["-nonsense"]])(
    "running with the arguments %j and no subcommand matches Serf's output stream and exit code",
    async (...args) => {
      const [gossipd, serf] = await runBoth(args);
      expect(gossipd).toEqual(serf);
    },
  );

  test.concurrent.each(["nonsense", "Members"])(
    "rejects the unknown command %s with Serf's exit code",
    async (name) => {
      const [gossipd, serf] = await runBoth([name]);
      expect(gossipd).toEqual({ ...serf, stderr: `Unknown command "${name}".` });
    },
  );

  test.concurrent.each(["", ...commandsWithHelp])(
    "prints the help of '%s' to stdout, whereas Serf uses stderr",
    async (command) => {
      for (const args of [["-h"], ["--help"], ...(command === "" ? [] : [["x", "-help"]])]) {
        const [gossipd, serf] = await runBoth([command, ...args].filter(Boolean));
        expect(serf).toMatchObject({ code: 0, stdout: "" });
        const { stderr: text } = serf as { stderr: string };
        expect({ args, gossipd }).toEqual({
          args,
          gossipd: { code: 0, stdout: text, stderr: "" },
        });
      }
    },
  );

  test.concurrent.each(commandsWithFlags)("%s rejects an unknown flag", async (command) => {
    const [gossipd, serf] = await runBoth([command, "-bogus"]);
    expect(gossipd).toEqual(serf);
  });

  test.concurrent.each([
    [["agent", "-protocol=x"]],
    [["agent", "-replay=maybe"]],
    [["event", "-coalesce=maybe", "x"]],
    [["force-leave", "-prune=maybe", "x"]],
    [["join", "-replay=maybe", "x"]],
    [["keys", "-list=maybe"]],
    [["members", "-detailed=maybe"]],
    [["members", "-name"]],
    [["query", "-timeout=5", "x"]],
    [["query", "-timeout=soon", "x"]],
    [["query", "-relay-factor=x", "x"]],
    [["query", "-no-ack=maybe", "x"]],
    [["reachability", "-verbose=maybe"]],
  ])("rejects the invalid flag value in %j", async (args) => {
    const [gossipd, serf] = await runBoth(args);
    expect(gossipd).toEqual(serf);
    expect(gossipd).toMatchObject({ code: 1, stdout: `usage of ${args[0]}` });
  });

  test.concurrent.each(clientCommands)(
    "%s reports the address of an unreachable agent",
    async (...args) => {
      const [command = "", ...rest] = args;
      const unusedAddress = `${ip(3)}:7373`;
      const [gossipd, serf] = await runBoth([command, `-rpc-addr=${unusedAddress}`, ...rest]);
      expect(serf).toMatchObject({ code: 1, stderr: "" });
      expect(gossipd).toEqual({
        ...serf,
        stderr: expect.stringMatching(/^No agent is listening on /),
      });
      const [byEnvironment, serfByEnvironment] = await runBoth(args, { SERF_RPC_ADDR: ip(3) });
      expect(byEnvironment).toEqual(serfByEnvironment);
    },
  );

  test.concurrent.each(clientCommands)(
    "%s fails like Serf with a missing or wrong auth token",
    async (...args) => {
      const [command = "", ...rest] = args;
      for (const agent of agents) {
        for (const token of [[], ["-rpc-auth=wrong"]]) {
          const [gossipd, serf] = await runBoth([
            command,
            `-rpc-addr=${agent.rpc}`,
            ...token,
            ...rest,
          ]);
          expect({ agent: agent.name, token, gossipd }).toEqual({
            agent: agent.name,
            token,
            gossipd: serf,
          });
          expect(gossipd).toMatchObject({ code: 1 });
        }
      }
    },
  );

  test("reads the auth token from SERF_RPC_AUTH", async () => {
    for (const { rpc } of agents) {
      const env = { SERF_RPC_ADDR: rpc, SERF_RPC_AUTH: "secret" };
      const [gossipd, serf] = await runBoth(["members", "-name=nobody"], env);
      expect(gossipd).toEqual(serf);
      expect(gossipd).toMatchObject({ code: 0 });
    }
  });
});
