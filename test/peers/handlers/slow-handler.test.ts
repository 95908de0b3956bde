import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

/** Types for the parts of the node-serf package that this test uses. The package ships none. */
interface SerfClient {
  event(body: object, done: (error: Error | null) => void): void;
  setNoDelay(): void;
  end(): void;
}

const { connect } = createRequire(import.meta.url)("node-serf") as {
  connect(options: object, ready: (error: Error | null) => void): SerfClient;
};

const eventCount = 5_000;

/** Blocks until the test removes the file `hold`, so that the whole flood arrives during one run. */
const script = (directory: string): string => `#!/bin/sh
{
  echo "run $SERF_EVENT"
  cat
  echo end
} >> ${directory}/$SERF_EVENT.log
while [ -e ${directory}/hold ]; do sleep 0.1; done
`;

describe.skipIf(missingPrograms("serf").length > 0)("a blocked event handler", () => {
  const ip = freshNet();
  const directory = createTempDir("slow");
  const started: Agent[] = [];
  let slow: Agent;
  let peer: Agent;

  const start = async (options: Parameters<typeof Agent.start>[0]): Promise<Agent> => {
    const agent = await Agent.start(options);
    started.push(agent);
    return agent;
  };

  beforeAll(async () => {
    const path = join(directory, "slow.sh");
    writeFileSync(path, script(directory), { mode: 0o755 });
    writeFileSync(join(directory, "hold"), "");
    slow = await start({
      kind: "gossipd",
      name: "slow",
      ip: ip(1),
      args: ["-handler-timeout=1h", `-event-handler=member-join,member-update,user=${path}`],
    });
    peer = await start({
      kind: "serf",
      name: "peer",
      ip: ip(2),
      args: [`-join=${ip(1)}:7946`],
    });
  });

  afterAll(async () => {
    for (const agent of started) await agent.end();
    removeTempDir(directory);
  });

  /** Returns the members passed to the last handler run for `event`, by name. */
  function lastRun(event: string): Map<string, string> {
    const runs = readFileSync(join(directory, `${event}.log`), "utf8").split(`run ${event}\n`);
    const lines = (runs.at(-1) ?? "").split("\n").filter((line) => line.includes("\t"));
    return new Map(lines.map((line) => [line.split("\t")[0] as string, line]));
  }

  test("a blocked event handler does not delay gossip, joins or RPC, and eventually receives the final member state", async () => {
    await eventually("the handler runs", () => {
      try {
        return lastRun("member-join").size > 0;
      } catch {
        return false;
      }
    });

    const client = await new Promise<SerfClient>((resolve, reject) => {
      const connecting = connect({ host: slow.ip, port: 7373 }, (error) =>
        error ? reject(error) : resolve(connecting),
      );
    });
    // The client writes the header and body separately, so without this each event would wait for a
    // delayed ACK.
    client.setNoDelay();
    const send = (number: number): Promise<void> =>
      new Promise((resolve, reject) => {
        const body = { Name: `e${number % 7}`, Payload: `${number}`, Coalesce: false };
        client.event(body, (error) => (error ? reject(error) : resolve()));
      });
    for (let number = 0; number < eventCount; number += 1) {
      await send(number);
      if (number % 500 === 0) {
        expect((await slow.members()).map(({ name }) => name)).toContain("peer");
        await peer.cli(["tags", "-set", `round=${number}`]);
      }
    }
    client.end();
    await peer.cli(["tags", "-set", "round=final"]);

    const late = await start({
      kind: "gossipd",
      name: "late",
      ip: ip(3),
      args: [`-join=${ip(2)}:7946`],
    });
    await eventually("the newcomer is seen", async () => (await slow.statuses()).late === "alive");
    expect(await late.statuses()).toMatchObject({ slow: "alive", peer: "alive" });

    // All of the above happened while the first run was still blocked.
    expect(readFileSync(join(directory, "member-join.log"), "utf8").match(/^run /gm)).toHaveLength(
      1,
    );
    rmSync(join(directory, "hold"));

    await eventually("the last run for updates saw the final tags", () => {
      try {
        return /round=final/.test(lastRun("member-update").get("peer") ?? "");
      } catch {
        return false;
      }
    });
    await eventually("a run has received the new member", () => lastRun("member-join").has("late"));
    expect(slow.output).toMatch(/dropped|merged/i);
  });
});
