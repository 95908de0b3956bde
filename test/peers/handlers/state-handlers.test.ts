import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

describe.skipIf(missingPrograms("serf").length > 0)(
  "state handler in a cluster with Serf agents",
  () => {
    const ip = freshNet();
    const directory = createTempDir("state");
    const config = join(directory, "agent.json");
    const started: Agent[] = [];
    let balancer: Agent;
    const web = new Map<string, Agent>();

    /**
     * A handler that atomically writes its input to a file, and fails while the file `broken` exists.
     */
    const script = (file: string): string =>
      `cd ${directory} && echo run >>${file}.runs && [ ! -e broken ] && cat >${file}.new && mv ${file}.new ${file}`;

    const start = async (options: Parameters<typeof Agent.start>[0]): Promise<Agent> => {
      const agent = await Agent.start(options);
      started.push(agent);
      return agent;
    };

    const startWeb = async (kind: Agent["kind"], name: string, host: number): Promise<void> => {
      const args = ["-tag=role=web", "-tag=port=80", `-join=${balancer.gossip}`];
      web.set(name, await start({ kind, name, ip: ip(host), args }));
    };

    const readLines = (file: string): string[] => {
      const path = join(directory, file);
      if (!existsSync(path)) return ["no file"];
      return readFileSync(path, "utf8").split("\n").filter(Boolean);
    };

    const waitForLines = async (file: string, ...lines: string[]): Promise<void> => {
      await eventually(
        `${file} has ${lines.length} lines`,
        () => JSON.stringify(readLines(file)) === JSON.stringify(lines),
        { interval: 20, last: () => readLines(file) },
      );
    };

    const line = (name: string, host: number, tags = "port=80,role=web"): string =>
      `${name}\t${ip(host)}\tweb\t${tags}`;

    beforeAll(async () => {
      writeFileSync(
        config,
        JSON.stringify({ event_handlers: [`state:role=web=${script("web")}`] }),
      );
      balancer = await start({
        kind: "gossipd",
        name: "lb1",
        ip: ip(1),
        args: [`-config-file=${config}`],
      });
    });

    afterAll(async () => {
      for (const agent of started) await agent.end();
      removeTempDir(directory);
    });

    test("runs the state handler with an empty member list at startup", async () => {
      await waitForLines("web");
    });

    test("passes only matching gossipd and Serf members to the state handler", async () => {
      await startWeb("serf", "web1", 2);
      await startWeb("gossipd", "web2", 3);
      await start({ kind: "serf", name: "db1", ip: ip(4), args: [`-join=${balancer.gossip}`] });
      await waitForLines("web", line("web1", 2), line("web2", 3));
    });

    test("passes a Serf agent that joins later to the state handler", async () => {
      const startedAt = performance.now();
      await startWeb("serf", "web3", 5);
      const joinedAt = performance.now();
      await waitForLines("web", line("web1", 2), line("web2", 3), line("web3", 5));
      const elapsed = performance.now() - joinedAt;
      process.stdout.write(
        `a Serf agent took ${(joinedAt - startedAt).toFixed(0)} ms to start, its join ${elapsed.toFixed(0)} ms to the file\n`,
      );
    });

    test("passes a Serf agent's tag changes to the state handler", async () => {
      await web.get("web1")?.cli(["tags", "-set", "state=draining"]);
      const draining = line("web1", 2, "port=80,role=web,state=draining");
      await waitForLines("web", draining, line("web2", 3), line("web3", 5));
      await web.get("web1")?.cli(["tags", "-delete", "role"]);
      await waitForLines("web", line("web2", 3), line("web3", 5));
      await web.get("web1")?.cli(["tags", "-delete", "state", "-set", "role=web"]);
      await waitForLines("web", line("web1", 2), line("web2", 3), line("web3", 5));
    });

    test("omits left and failed members from the state handler's input", async () => {
      await web.get("web2")?.cli(["leave"]);
      await waitForLines("web", line("web1", 2), line("web3", 5));
      web.get("web3")?.signal("SIGKILL");
      await waitForLines("web", line("web1", 2));
    });

    test("retries a failed state handler until it has applied the latest state", async () => {
      writeFileSync(join(directory, "broken"), "");
      const runs = readLines("web.runs").length;
      await web.get("web1")?.cli(["tags", "-set", "port=81"]);
      await eventually(
        "the handler has failed twice",
        () => readLines("web.runs").length >= runs + 2,
      );
      await waitForLines("web", line("web1", 2));
      rmSync(join(directory, "broken"));
      await waitForLines("web", line("web1", 2, "port=81,role=web"));
    });

    test("a reload runs a newly added handler immediately and does not rerun an unchanged one", async () => {
      const runs = readLines("web.runs").length;
      const handlers = [`state:role=web=${script("web")}`, `state+json=${script("all")}`];
      writeFileSync(config, JSON.stringify({ event_handlers: handlers }));
      balancer.signal("SIGHUP");
      const all = await eventually("the second one was run", () => {
        const text = readLines("all").join("");
        return text.startsWith("{") ? (JSON.parse(text) as { members: { name: string }[] }) : false;
      });
      expect(all.members.map(({ name }) => name)).toEqual(["db1", "lb1", "web1"]);
      expect(readLines("web.runs")).toHaveLength(runs);
    });
  },
);
