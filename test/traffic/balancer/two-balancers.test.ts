import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { agentCommands } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { timeUntil } from "../../support/harness/waiting.ts";
import { findProgram, missingPrograms } from "../../support/system/programs.ts";
import { ClusterAgent } from "../support/cluster-agent.ts";
import { Haproxy, waitForServers } from "../support/haproxy.ts";
import { lbConfig } from "../support/testbed.ts";
import { WebProcess } from "../support/web-process.ts";

/**
 * A proxy and its agent. The balancer uses reload mode, because the test checks that reloads are
 * staggered.
 */
interface Edge {
  readonly haproxy: Haproxy;
  readonly agent: ClusterAgent;
}

async function startEdge(
  name: string,
  ip: string,
  join: readonly string[],
  delay: number,
): Promise<Edge> {
  const haproxy = await Haproxy.start({ ip });
  onTestFinished(() => haproxy.stop());
  const { layout } = haproxy;
  const config = `${layout.directory}/lb.json`;
  const balancer = {
    mode: "reload",
    binary: writeSlowValidator(layout.directory, delay),
    governor: { reload_gap: "1s" },
  };
  writeFileSync(config, JSON.stringify(lbConfig(layout, { balancer })));
  const args = ["-profile=local", `-lb=${config}`];
  const agent = await ClusterAgent.start({ kind: "gossipd", name, ip, join, args });
  onTestFinished(() => agent.kill());
  return { haproxy, agent };
}

/** Writes a wrapper that delays each HAProxy invocation by `delay` seconds. */
function writeSlowValidator(directory: string, delay: number): string {
  const path = join(directory, "checker");
  writeFileSync(path, `#!/bin/sh\nsleep ${delay}\nexec '${findProgram("haproxy")}' "$@"\n`);
  chmodSync(path, 0o755);
  return path;
}

/** Returns the time of each reload in the audit log, in epoch ms. */
function readReloadTimes({ haproxy }: Edge): number[] {
  const text = readFileSync(join(haproxy.layout.directory, "lb", "audit.jsonl"), "utf8");
  return text
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as { time: string; way: string })
    .flatMap(({ time, way }) => (way === "reload" ? [Date.parse(time)] : []));
}

test.skipIf(missingPrograms("haproxy").length > 0).for([
  { speed: "equally fast", delay: 0 },
  { speed: "one slow", delay: 1 },
])(
  "two balancers converge after each membership change and stagger their reloads ($speed)",
  async ({ delay }) => {
    const net = freshNet();
    const first = await startEdge("edge1", net(1), [], 0);
    const second = await startEdge("edge2", net(2), [first.agent.gossip], delay);
    const nodes = await Promise.all(
      ["web1", "web2"].map(async (name, index) => {
        const ip = net(3 + index);
        const web = await WebProcess.start({ name, ip });
        onTestFinished(() => web.child.kill());
        const tags = { role: "web", port: String(web.port) };
        const join = [first.agent.gossip];
        const args = ["-profile=local"];
        const agent = await ClusterAgent.start({ kind: "gossipd", name, ip, tags, join, args });
        onTestFinished(() => agent.kill());
        return { web, agent };
      }),
    );
    const addresses = nodes.map(({ web }) => web.address);
    await Promise.all([first, second].map(({ haproxy }) => waitForServers(haproxy, addresses)));
    const agree = async (): Promise<boolean> => {
      const rpc = `-rpc-addr=${first.agent.ip}:7373`;
      const status = new ManagedProcess("lb status", [
        ...agentCommands.gossipd,
        "lb",
        "status",
        "-all",
        rpc,
      ]);
      return (
        (await status.ended) === "exit status 0" &&
        /edge: agree, 2 of 2/.test(status.combinedOutput)
      );
    };
    await timeUntil("they agree", agree);
    const startedAt = Date.now();
    const times: number[] = [];
    const changes: number[] = [];
    for (const weight of ["10", "20", "30"]) {
      changes.push(Date.now());
      await nodes[0]?.agent.setTags({ weight });
      const hasWeight = async (): Promise<boolean> => {
        const servers = await Promise.all([first, second].map(({ haproxy }) => haproxy.servers()));
        return servers.every((pool) => pool.some((server) => String(server.weight) === weight));
      };
      const changed = timeUntil(`both serve the weight ${weight}`, hasWeight);
      times.push(await changed);
      await timeUntil("they say that they agree", agree);
    }
    const [firstReloads = [], secondReloads = []] = [first, second].map((edge) =>
      readReloadTimes(edge).filter((time) => time > startedAt),
    );
    expect(Math.min(firstReloads.length, secondReloads.length)).toBeGreaterThanOrEqual(3);
    const gaps = firstReloads.flatMap((time) =>
      secondReloads.map((otherTime) => Math.abs(time - otherTime)),
    );
    process.stderr.write(
      `two balancers: agreed after ${times.map((time) => time.toFixed(0)).join(", ")} ms, reloads ${Math.min(...gaps).toFixed(0)} ms apart\n`,
    );
    // The second gives the first a head start of 500 ms. A slow machine can only lengthen this wait.
    for (const changedAt of changes) {
      const reloadedAt = secondReloads.find((time) => time > changedAt) ?? Number.NaN;
      expect(reloadedAt - changedAt).toBeGreaterThanOrEqual(500);
    }
  },
);
