import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { shellQuote } from "../src/base/text/shell-words.ts";
import type { Millis } from "../src/base/units.ts";
import {
  AgentProcess,
  type AgentProcessOptions,
  packageRoot,
} from "../test/support/harness/agent-process.ts";
import { findFreePort } from "../test/support/harness/loopback.ts";
import type { ManagedProcess } from "../test/support/harness/managed-process.ts";
import { reportLogLine } from "./agent-monitor.ts";
import { type DemoEnvironment, startServer } from "./environment.ts";
import type { ClusterChange, DemoStep } from "./expectation.ts";
import type { DemoProxy } from "./load-balancer.ts";
import { printEvent, printLine } from "./screen.ts";

/** The balancer uses host number 10, and each web node that starts gets the next one. */
const balancerHost = 10;

/** Timeout for an agent to start and join. */
const agentStartTimeout: Millis = 15_000;
/** Timeouts for an agent to leave and for a web server to finish its in-flight requests. */
const agentStopTimeout: Millis = 10_000;
const serverStopTimeout: Millis = 7_000;

/** Manages the processes of the demo's nodes. */
export class DemoCluster {
  /** Web nodes that were stopped and can be restarted, most recent last. */
  stopped: readonly string[] = [];
  readonly #environment: DemoEnvironment;
  readonly #useDistinctIps: boolean;
  /** The web server and agent of each running node. */
  readonly #running = new Map<string, { server: ManagedProcess; agent: ManagedProcess }>();
  /** Gossip address of the balancer's agent, which all other agents join. */
  #seed = "";
  #balancerRpcAddress = "";
  #nextHost = balancerHost;

  constructor(environment: DemoEnvironment, useDistinctIps: boolean) {
    this.#environment = environment;
    this.#useDistinctIps = useDistinctIps;
  }

  /** Names of the running web nodes in natural order (web2 before web10). */
  get running(): string[] {
    const names = [...this.#running.keys()];
    return names.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  }

  /** Starts the agent that keeps `proxy` in sync, and prints how it is configured. */
  async startBalancerAgent(proxy: DemoProxy): Promise<void> {
    const ip = this.#nextIp();
    const args =
      this.#environment.mode === "lb" ? this.#configureLb(proxy) : this.#configureHandler(proxy);
    if (this.#environment.usesGossipd) {
      const address = `127.0.0.1:${await findFreePort("127.0.0.1")}`;
      args.push("-http-addr", address);
      printEvent("agent", `status page on http://${address}`);
    }
    const tags = { role: "balancer" };
    const agent = await this.#startAgent({
      name: "balancer",
      ip,
      tags,
      args,
      env: { ...proxy.env, HANDLER_TRACE: this.#environment.traceFile },
      onLine: reportLogLine,
    });
    this.#seed = agent.gossip;
    this.#balancerRpcAddress = agent.rpc;
  }

  /** Runs `gossipd members` on the balancer's agent and prints its output. */
  async printMembers(): Promise<void> {
    const args = ["members", `-rpc-addr=${this.#balancerRpcAddress}`];
    const { stdout } = await promisify(execFile)(this.#environment.gossipd, args);
    printEvent("members", "$ gossipd members");
    for (const line of stdout.trimEnd().split("\n")) printLine(`        ${line.trimEnd()}`);
  }

  /** Returns the agent flags that run the proxy's handler. Its output is logged at debug level. */
  #configureHandler({ handler }: DemoProxy): string[] {
    const pool = this.#environment.usesGossipd ? ["-handler-pool", "role=web"] : [];
    printEvent("agent", ["$ gossipd agent", ...pool, "\\"].join(" "));
    printEvent("", `    -event-handler ${handler}`);
    const command = ["demo/trace.sh", handler].map((path) => shellQuote(join(packageRoot, path)));
    return [...pool, "-event-handler", `*=${command.join(" ")}`, "-log-level", "debug"];
  }

  /** Writes `lb.json` and returns the agent flags that load it. */
  #configureLb({ balancer, configFile }: DemoProxy): string[] {
    const file = this.#environment.file("lb.json");
    const pools = [{ name: "web", members: "role=web" }];
    const config = {
      state_dir: this.#environment.file("lb-state"),
      balancers: [{ ...balancer, config: configFile, pools }],
    };
    writeFileSync(file, `${JSON.stringify(config, null, 2)}\n`);
    printEvent("agent", `$ gossipd agent -lb ${file}`);
    return ["-lb", file];
  }

  /** Turns a step into a change, allocating a new address if the step starts a node. */
  async plan(step: DemoStep): Promise<ClusterChange> {
    if (step.kind === "stop" || step.kind === "kill") return step;
    const ip = this.#nextIp();
    return { ...step, address: `${ip}:${await findFreePort(ip)}` };
  }

  apply({ address, kind, name }: ClusterChange): Promise<void> {
    if (address !== undefined) return this.#start(name, address);
    return kind === "kill" ? this.#kill(name) : this.#leave(name);
  }

  async #start(name: string, address: string): Promise<void> {
    const [ip = "", port = ""] = address.split(":");
    // Start the web server first, so that the node can serve as soon as it joins.
    const server = await startServer(`web server ${name}`, ["web-server", name, ip, port]);
    const tags = { role: "web", port };
    const agent = await this.#startAgent({ name, ip, tags, join: [this.#seed] });
    this.#running.set(name, { server, agent });
    this.stopped = this.stopped.filter((stoppedName) => stoppedName !== name);
  }

  /**
   * Kills a node as if its host had lost power. With Serf, its name cannot be reused at another
   * address for a while.
   */
  async #kill(name: string): Promise<void> {
    const node = this.#running.get(name);
    this.#running.delete(name);
    printEvent(name, "sending SIGKILL to the agent and the web server");
    await Promise.all([node?.agent.kill(), node?.server.kill()]);
    if (this.#environment.usesGossipd) this.stopped = [...this.stopped, name];
  }

  async #leave(name: string): Promise<void> {
    printEvent(name, "leaving the cluster; the web server is still running");
    const signal = this.#environment.usesGossipd ? "SIGTERM" : "SIGINT";
    await this.#running.get(name)?.agent.stop(agentStopTimeout, signal);
  }

  /** Stops a node's web server after its leave, once the balancer no longer sends it requests. */
  async stopServer(name: string): Promise<void> {
    const node = this.#running.get(name);
    this.#running.delete(name);
    this.stopped = [...this.stopped, name];
    await node?.server.stop(serverStopTimeout);
    printEvent(name, "web server stopped");
  }

  #nextIp(): string {
    return `127.0.0.${this.#useDistinctIps ? this.#nextHost++ : 1}`;
  }

  async #startAgent(options: AgentProcessOptions): Promise<AgentProcess> {
    const { gossipd, path } = this.#environment;
    const [port, rpcPort] = [await findFreePort(options.ip), await findFreePort(options.ip)];
    const env = { PATH: path, SERF_RPC_ADDR: `${options.ip}:${rpcPort}`, ...options.env };
    const agentOptions = { ...options, port, rpcPort, env, detached: true };
    return new AgentProcess([gossipd, "agent"], agentOptions).waitUntilStarted(agentStartTimeout);
  }
}
