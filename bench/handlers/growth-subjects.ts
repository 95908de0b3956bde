import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { freshIp } from "../../test/support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../test/support/harness/temp-dir.ts";
import { Haproxy, recommendedConfig } from "../../test/traffic/support/haproxy.ts";
import { lbConfig } from "../../test/traffic/support/testbed.ts";
import { BenchAgent } from "../peers/bench-agent.ts";

/** An agent that maintains a list of servers. */
export interface GrowthSubject {
  readonly title: string;
  readonly agent: BenchAgent;
  /** Returns the number of servers in rotation. */
  countServers(): Promise<number>;
  stop(): Promise<void>;
}

export const growthSubjects: ReadonlyMap<string, () => Promise<GrowthSubject>> = new Map([
  ["serf", () => startWithScripts("Serf", "serf", [])],
  ["pool", () => startWithScripts("`-handler-pool`", "gossipd", ["-handler-pool=role=web"])],
  ["lb", startWithHaproxy],
]);

/** The scripts append one byte to a file for each server, so that polling them costs little. */
async function startWithScripts(
  title: string,
  kind: AgentKind,
  flags: readonly string[],
): Promise<GrowthSubject> {
  const directory = createTempDir("pool-growth");
  const [added, removed] = [join(directory, "added"), join(directory, "removed")];
  const script = "sed -n 's/.*role=web.*//p'";
  const args = [
    ...flags,
    `-event-handler=member-join=${script} >>${added}`,
    `-event-handler=member-leave,member-failed=${script} >>${removed}`,
  ];
  const agent = await BenchAgent.start({ kind, name: "edge", ip: freshIp(), args });
  const count = (file: string): number => statSync(file, { throwIfNoEntry: false })?.size ?? 0;
  return {
    title,
    agent,
    countServers: async () => count(added) - count(removed),
    stop: () => agent.end().finally(() => removeTempDir(directory)),
  };
}

async function startWithHaproxy(): Promise<GrowthSubject> {
  const ip = freshIp();
  // One process plays all servers, and could not keep up with a check per second for each.
  const haproxy = await Haproxy.start({
    ip,
    processes: "master",
    renderConfig: (layout) => recommendedConfig(layout).replace("inter 1s", "inter 30s"),
  });
  const file = join(haproxy.layout.directory, "lb.json");
  writeFileSync(file, JSON.stringify(lbConfig(haproxy.layout, { pool: { max_servers: 10_000 } })));
  const agent = await BenchAgent.start({
    kind: "gossipd",
    name: "edge",
    ip,
    args: [`-lb=${file}`],
  });
  return {
    title: "`-lb`",
    agent,
    countServers: async () =>
      (await haproxy.servers()).filter(({ state }) => state === "ready").length,
    stop: () => agent.end().finally(() => haproxy.stop()),
  };
}
