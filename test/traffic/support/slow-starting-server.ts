import { AgentProcess, agentCommands } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import type { Host } from "./network.ts";

export interface SlowServerOptions extends Host {
  readonly name: string;
  readonly seed: string;
  /** The command that runs gossipd, or "serf" for a Serf agent beside the application. */
  readonly program: readonly string[] | "serf";
  /** Whether gossipd runs as `gossipd agent` beside the application, as Serf always does. */
  readonly isSidecar?: boolean;
  /** Whether such an agent follows the containers guide: it has a readiness check, and stops first. */
  readonly hasCheck?: boolean;
  /** Whether the member has a `port` tag (default true). Serf's users rarely set one. */
  readonly hasPortTag?: boolean;
  /** Additional flags for `gossipd run`. */
  readonly args?: readonly string[];
}

/** Listens after two seconds, and exits on SIGTERM without finishing its requests. */
const application = `const [name, ip] = process.argv.slice(1);
  const server = require("node:http").createServer((request, response) => {
    response.setHeader("x-served-by", name);
    setTimeout(() => response.end(name), request.url.startsWith("/slow") ? 300 : 0);
  });
  console.log("application pid", process.pid);
  setTimeout(() => server.listen(8080, ip), 2000);`;

/** Returns the command of that application, which listens on port 8080 of `ip`. */
export function getApplicationCommand(name: string, ip: string): readonly string[] {
  return [process.execPath, "-e", application, name, ip];
}

/** A member with `role=web` whose application starts slowly. */
export class SlowStartingServer {
  readonly agent: AgentProcess;
  /** Undefined if the agent supervises the application. */
  readonly #application: ManagedProcess | undefined;
  readonly #hasCheck: boolean;

  constructor({
    args = [],
    isSidecar = false,
    hasCheck = false,
    hasPortTag = true,
    program,
    seed,
    ...host
  }: SlowServerOptions) {
    const command = getApplicationCommand(host.name, host.ip);
    const tags = { role: "web", ...(hasPortTag && { port: "8080" }) };
    const options = { ...host, tags, join: [seed] };
    const check = `-check-http=${host.ip}:8080/`;
    this.#hasCheck = hasCheck;
    if (program === "serf" || isSidecar) {
      const agent = program === "serf" ? agentCommands.serf : program;
      this.#application = new ManagedProcess(host.name, command, host);
      this.agent = new AgentProcess([...agent, "agent"], {
        ...options,
        args: hasCheck ? [check] : [],
      });
    } else {
      const flags = [check, ...args, "--", ...command];
      this.agent = new AgentProcess([...program, "run"], { ...options, args: flags });
    }
  }

  get isSidecar(): boolean {
    return this.#application !== undefined;
  }

  /** Without a check, signals all processes at once, as when a container stops. Serf leaves only on SIGINT. */
  async stop(): Promise<void> {
    const stopped = this.agent.stop(90_000, this.isSidecar ? "SIGINT" : "SIGTERM");
    if (this.#hasCheck) await stopped;
    await Promise.all([stopped, this.#application?.stop()]);
  }

  async kill(): Promise<void> {
    const [, pid] = /application pid (\d+)/.exec(this.agent.stdout) ?? [];
    // The agent must not get the chance to leave when its application exits.
    this.agent.freeze();
    if (pid !== undefined && this.agent.isRunning) process.kill(Number(pid), "SIGKILL");
    await Promise.all([this.agent.kill(), this.#application?.kill()]);
  }
}
