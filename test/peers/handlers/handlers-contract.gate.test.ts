import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { RpcClient } from "../../../src/rpc/client.ts";
import { Agent } from "../../support/agent/agents.ts";
import { printSerfVariables } from "../../support/handlers/handler-events.ts";
import { handlersDir, Sandbox } from "../../support/handlers/handler-sandbox.ts";
import { rpcPort } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

/**
 * A handler that records its input. It appends stdin to `SELF.EVENT.in` and overwrites
 * `SELF.EVENT.env` with its environment.
 */
const recordingScript = [
  'cd "$DIR" || exit; f=$SERF_SELF_NAME.$SERF_EVENT',
  'if [ "$SERF_QUERY_NAME" = barrier ]; then exec echo reached; fi',
  `${printSerfVariables} | grep -v ^SERF_SELF_NAME= >$f.env`,
  "cat >>$f.in",
  "case $SERF_QUERY_NAME in",
  "load) echo 0.42; echo 0.43 >&2 ;;",
  "empty) ;;",
  "fails) echo never; exit 1 ;;",
  "fits) head -c 900 /dev/zero | tr '\\0' x ;;",
  "long) head -c 1100 /dev/zero | tr '\\0' x ;;",
  "esac",
].join("\n");

const tags = ["-tag=role=lb", "-tag=we-ird.tag=v 1", "-tag=1x=one", "-tag=é=accent"];

interface Replies {
  readonly acks: string[];
  readonly responses: Record<string, string>;
}

/** Sends a query that stays open for the rest of the test. The result fills as replies arrive. */
async function openQuery(agent: Agent, name: string): Promise<Replies> {
  const client = await RpcClient.connect({ host: agent.ip, port: rpcPort, authKey: "" });
  onTestFinished(() => client.close());
  const replies: Replies = { acks: [], responses: {} };
  const params = {
    name,
    payload: Buffer.from("payload"),
    filterNodes: [],
    filterTags: new Map(),
    requestAck: true,
    relayFactor: 0,
    timeout: 3_600_000,
  };
  const { done } = await client.query(params, (reply) => {
    if (reply.kind === "ack") replies.acks.push(reply.from);
    else replies.responses[reply.from] = Buffer.from(reply.payload).toString();
  });
  // The connection is closed while the query is still running.
  done.catch(() => {});
  return replies;
}

describe.skipIf(missingPrograms("serf").length > 0)(
  "handler contract compatibility with Serf",
  () => {
    const ip = freshNet();
    const dir = createTempDir("contract");
    const agents: Agent[] = [];
    let serfAgent: Agent;
    let gossipdAgent: Agent;

    const start = async (
      kind: "serf" | "gossipd",
      name: string,
      args: string[],
    ): Promise<Agent> => {
      // The agents use the default profile. With `local`, Serf transmits a broadcast only twice,
      // and about 2% of the time both packets go to the member that the first test killed.
      const agent = await Agent.start({
        kind,
        name,
        ip: ip(agents.length + 1),
        args,
        env: { DIR: dir },
      });
      agents.push(agent);
      return agent;
    };

    /**
     * Returns the stdin that the handler of `self` has received, with tags sorted because Serf
     * orders them randomly.
     */
    const readStdin = (self: string, event: string): string => {
      const path = join(dir, `${self}.${event}.in`);
      if (!existsSync(path)) return "";
      const lines = readFileSync(path, "latin1").split("\n");
      return lines
        .map((line) => {
          const cells = line.split("\t");
          return cells.length === 4
            ? [...cells.slice(0, 3), cells[3]?.split(",").sort().join()].join("\t")
            : line;
        })
        .join("\n");
    };

    const memberLines = (self: string, event: string): string[] =>
      readStdin(self, event)
        .split("\n")
        .filter((line) => line.startsWith("w\\t 1\t"));

    /**
     * Waits until both handlers have received `event`, then compares their stdin and environment.
     */
    async function expectBothReceive(event: string, lines: readonly string[]): Promise<void> {
      for (const self of ["s", "g"]) {
        await eventually(
          `${self} receives ${event}`,
          () => memberLines(self, event).length >= lines.length,
          {
            last: () => readStdin(self, event),
          },
        );
        expect(memberLines(self, event)).toEqual(lines);
      }
      expectSameEnvironment(event);
    }

    function expectSameEnvironment(event: string): void {
      const [serfEnv, gossipdEnv] = ["s", "g"].map((self) =>
        readFileSync(join(dir, `${self}.${event}.env`), "latin1").split("\n"),
      );
      expect(gossipdEnv).toEqual(serfEnv);
      expect(serfEnv).toContain(`SERF_EVENT=${event}`);
      expect(serfEnv).toContain("SERF_TAG_WE_IRD_TAG=v 1");
      expect(serfEnv).toContain("SERF_TAG_1X=one");
    }

    beforeAll(async () => {
      serfAgent = await start("serf", "s", [...tags, `-event-handler=*=${recordingScript}`]);
      gossipdAgent = await start("gossipd", "g", [
        ...tags,
        `-event-handler=*=${recordingScript}`,
        `-join=${serfAgent.gossip}`,
      ]);
      for (const [self, peer] of [
        ["s", "g"],
        ["g", "s"],
      ]) {
        await eventually(`${self} receives an event about ${peer}`, () =>
          readStdin(self as string, "member-join").includes(`${peer}\t`),
        );
      }
    });

    afterAll(async () => {
      await Promise.all(agents.map((agent) => agent.end()));
      removeTempDir(dir);
    });

    test("passes the same input for member join, update, failed, leave and reap events", async () => {
      const hostile = ["-tag=role=web\n", "-tag=k=a,b=c|$(id)\t\\"];
      const member = await start("serf", "w\t 1", [...hostile, `-join=${gossipdAgent.gossip}`]);
      const line = (tags: string) => `w\\t 1\t${member.ip}\tweb\\n\t${tags}`;
      const before = line("b=c|$(id)\\t\\,k=a,role=web\\n");
      await expectBothReceive("member-join", [before]);
      await member.cli(["tags", "-set=k=new"]);
      const after = line("k=new,role=web\\n");
      await expectBothReceive("member-update", [after]);
      member.signal("SIGKILL");
      await expectBothReceive("member-failed", [after]);
      expect(await serfAgent.cli(["force-leave", member.name])).toMatchObject({ code: 0 });
      await expectBothReceive("member-leave", [after]);
      expect(await serfAgent.cli(["force-leave", "-prune", member.name])).toMatchObject({
        code: 0,
      });
      await expectBothReceive("member-reap", [after]);
    });

    test.for([
      { payload: "v1.2", stdin: "v1.2\n" },
      { payload: "two\nlines\n", stdin: "two\nlines\n" },
    ])("passes the user event payload $stdin on stdin", async ({ payload, stdin }) => {
      const before = ["s", "g"].map((self) => readStdin(self, "user"));
      await serfAgent.cli(["event", "-coalesce=false", "deploy", payload]);
      for (const [index, self] of ["s", "g"].entries()) {
        const expected = `${before[index]}${stdin}`;
        await eventually(
          `${self} receives the event`,
          () => readStdin(self, "user").length >= expected.length,
        );
        expect(readStdin(self, "user")).toBe(expected);
      }
      expectSameEnvironment("user");
    });

    test.for([
      { name: "load", answer: "0.42\n0.43\n" },
      { name: "empty", answer: undefined },
      { name: "fails", answer: undefined },
      { name: "fits", answer: "x".repeat(900) },
      { name: "long", answer: undefined },
      { name: "other", answer: undefined },
    ])("sends the same acks and responses for the $name query", async ({ name, answer }) => {
      const expected = answer === undefined ? {} : { g: answer, s: answer };
      const { acks, responses } = await openQuery(serfAgent, name);
      await eventually(
        "both agents reply",
        () => acks.length >= 2 && Object.keys(responses).length >= Object.keys(expected).length,
        { last: () => ({ acks, responses }) },
      );
      // An agent runs the script for one query at a time. Once it has answered a later query, it
      // has sent everything that it is going to send for this one.
      const barrier = await openQuery(serfAgent, "barrier");
      await eventually(
        "both scripts have finished",
        () => Object.keys(barrier.responses).length === 2,
        {
          last: () => barrier,
        },
      );
      expect(acks.toSorted()).toEqual(["g", "s"]);
      expect(responses).toEqual(expected);
      expectSameEnvironment("query");
    });

    test("logs handler runs in Serf's format", async () => {
      await serfAgent.cli(["event", "-coalesce=false", "logged"]);
      await openQuery(serfAgent, "load");
      await openQuery(serfAgent, "fails");
      for (const agent of [serfAgent, gossipdAgent]) {
        for (const line of [
          /\[INFO\] {1,2}agent: Received event: member-join\n/,
          /\[INFO\] {1,2}agent: Received event: user-event: logged\n/,
          /\[INFO\] {1,2}agent: Received event: query: load\n/,
          /\[DEBUG\] agent: Event 'query' script output: 0\.42(\n|\\n)/,
          /\[ERR\] agent: Error invoking script 'cd.*/,
          agent === serfAgent ? /': exit status 1\n/ : /': exit status 1 output=never details=/,
        ])
          await expect.poll(() => agent.output).toMatch(line);
      }
    });

    test("backends.sh prints the same list for every CLI and agent", async () => {
      const web = await start("serf", "web1", [
        "-tag=role=web",
        "-tag=port=8001",
        `-join=${gossipdAgent.gossip}`,
      ]);
      await start("gossipd", "$(web2)", [
        "-tag=role=web",
        "-tag=port=8002",
        `-join=${gossipdAgent.gossip}`,
      ]);
      for (const agent of [serfAgent, gossipdAgent]) {
        await eventually("both are there", async () => {
          const { web1: web1Status, "$(web2)": web2Status } = await agent.statuses();
          return web1Status === "alive" && web2Status === "alive";
        });
      }
      const sandbox = new Sandbox();
      const gossipd = `exec "${process.execPath}" "${join(handlersDir, "../bin/gossipd.js")}" "$@"`;
      for (const program of [gossipd, 'exec serf "$@"']) {
        sandbox.writeScript("bin/gossipd", program);
        for (const agent of [serfAgent, gossipdAgent]) {
          const result = await sandbox.run("backends.sh", { SERF_RPC_ADDR: agent.rpc });
          expect(result).toEqual({
            status: 0,
            stdout: `web1 ${web.ip} 8001\n`,
            stderr: "backends.sh: skipping invalid name, address or port: ??web2?\n",
          });
        }
      }
    });
  },
);
