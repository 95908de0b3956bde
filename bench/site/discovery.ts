import { AgentProcess } from "../../test/support/harness/agent-process.ts";
import { ManagedProcess } from "../../test/support/harness/managed-process.ts";
import type { Host } from "../../test/traffic/support/network.ts";
import { resolveCommand } from "../peers/kinds.ts";
import { applicationPort, type SiteServer } from "./site-server.ts";

export interface ClusterLayout {
  /** The host that all agents join. It runs Consul's server, or a plain gossipd agent. */
  readonly seed: Host;
  readonly balancer: Host;
  /** The working directory of the balancer's script. */
  readonly directory: string;
}

/** A program that checks the web servers, and has a script write the healthy ones to a file. */
export interface Discovery {
  readonly title: string;
  startSeed(layout: ClusterLayout): Promise<ManagedProcess>;
  startBalancer(layout: ClusterLayout): ManagedProcess;
  /** Starts an application and its agent, and returns the agent. */
  startServer(layout: ClusterLayout, server: SiteServer): ManagedProcess;
}

export const serverListFile = "servers";

const saveInput = `cat >new && mv new ${serverListFile}`;

export function createGossipdDiscovery(title: string, checkFlags: readonly string[]): Discovery {
  const command = [...resolveCommand("gossipd"), "agent"];
  return {
    title,
    startSeed: ({ seed }) =>
      new AgentProcess(command, { ...seed, name: "seed" }).waitUntilStarted(),
    startBalancer: ({ balancer, directory, seed }) =>
      new AgentProcess(command, {
        ...balancer,
        name: "lb",
        cwd: directory,
        args: [
          `-retry-join=${seed.ip}`,
          "-handler-pool=role=web",
          `-event-handler=member-join,member-leave,member-failed=echo "$SERF_POOL_SERVERS" | ${saveInput}`,
        ],
      }),
    startServer: ({ seed }, server) => server.startWithGossipd(seed, checkFlags),
  };
}

export function createConsulDiscovery(title: string, program: string): Discovery {
  const startAgent = (
    { directory, seed }: ClusterLayout,
    name: string,
    { ip, within }: Host,
    config: string,
  ): ManagedProcess => {
    const flags = [
      `-node=${name}`,
      `-bind=${ip}`,
      `-data-dir=${name}`,
      `-retry-join=${seed.ip}`,
      "-hcl=disable_update_check = true",
      `-hcl=${config}`,
    ];
    return new ManagedProcess(`Consul agent ${name}`, [program, "agent", ...flags], {
      cwd: directory,
      within,
    });
  };
  return {
    title,
    async startSeed(layout) {
      // This is Consul's fastest Raft timing. Its default is meant for small machines.
      const config = "server = true, bootstrap = true, performance { raft_multiplier = 1 }";
      const agent = startAgent(layout, "seed", layout.seed, config);
      await agent.waitFor("becomes the leader", () =>
        agent.combinedOutput.includes("cluster leadership acquired"),
      );
      return agent;
    },
    startBalancer(layout) {
      const watch = `type = "service", service = "web", passingonly = true, args = ["sh", "-c", "${saveInput}"]`;
      return startAgent(layout, "lb", layout.balancer, `watches = [{ ${watch} }]`);
    },
    startServer(layout, server) {
      // The interval and the timeout are gossipd's defaults.
      const check = `check { http = "${server.url}", interval = "1s", timeout = "1s" }`;
      const service = `service { name = "web", port = ${applicationPort}, ${check} }`;
      server.start();
      return startAgent(layout, server.name, server.host, service);
    },
  };
}
