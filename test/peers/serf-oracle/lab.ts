import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runCli } from "../../support/agent/agents.ts";
import { type AgentKind, AgentProcess, gossipdBin } from "../../support/harness/agent-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { Network } from "../../traffic/support/network.ts";

/** A handler that appends one `KIND SUBJECT` line per member or user event to `SELF.events`. */
export const recorder = `while read -r subject _; do echo "\${SERF_EVENT#member-} $subject"; done >>"$SERF_SELF_NAME.events"`;

interface StartOptions {
  /** The name of the agent whose host to use. Default: its own. */
  readonly host?: string;
  readonly args?: readonly string[];
  /** Default: {@link recorder} for every event. */
  readonly handlers?: readonly string[];
  /** Shell commands that set up the agent's process, as an init script does. */
  readonly setUp?: string;
}

/**
 * Agents of one kind on hosts named `a`, `b` and so on, with a shared working directory. They are
 * controlled only with signals and Serf's CLI, and observed only through the files that their
 * handlers write.
 */
export class Lab {
  readonly directory = createTempDir("oracle");
  readonly network: Network;
  readonly #kind: AgentKind;
  readonly #agents: { agent: AgentProcess; within: readonly string[] }[] = [];

  constructor(kind: AgentKind, hosts: number) {
    this.#kind = kind;
    this.network = new Network(hosts, { net: "10.79.0" });
  }

  host(name: string) {
    return this.network.host(name.charCodeAt(0) - "a".charCodeAt(0));
  }

  /** Returns the last agent that was started with this name. */
  agent(name: string): AgentProcess {
    return this.#find(name).agent;
  }

  /** Returns flags that only gossipd understands, and none for Serf. */
  extraFlags(...flags: string[]): string[] {
    return this.#kind === "gossipd" ? flags : [];
  }

  start(name: string, options: StartOptions = {}): Promise<AgentProcess> {
    const { args = [], handlers = [`*=${recorder}`], host = name, setUp = "" } = options;
    const { ip, within } = this.host(host);
    const program = this.#kind === "serf" ? "serf" : gossipdBin;
    const agent = new AgentProcess(["sh", "-c", `${setUp}\nexec "$0" "$@"`, program, "agent"], {
      name,
      ip,
      within,
      cwd: this.directory,
      args: [...handlers.map((handler) => `-event-handler=${handler}`), ...args],
    });
    this.#agents.push({ agent, within });
    return agent.waitUntilStarted();
  }

  /** Starts an agent with `a` as its seed. */
  join(name: string, { args = [], ...options }: StartOptions = {}): Promise<AgentProcess> {
    return this.start(name, { ...options, args: [`-join=${this.host("a").ip}`, ...args] });
  }

  /** Starts one agent per letter, and waits until each has handled the join of every other. */
  async startCluster(names: string, options: StartOptions = {}): Promise<void> {
    for (const name of names)
      await (name === "a" ? this.start(name, options) : this.join(name, options));
    for (const name of names) await this.waitForEvents(name, ...[...names].map((n) => `join ${n}`));
  }

  async cli(name: string, command: string, ...args: string[]): Promise<string> {
    const { agent, within } = this.#find(name);
    const result = await runCli("serf", [command, `-rpc-addr=${agent.rpc}`, ...args], { within });
    if (result.code !== 0) throw new Error(`${command}: ${result.stdout}${result.stderr}`);
    return result.stdout;
  }

  /** Sends a user event, which the recorder lists as `user PAYLOAD`. */
  async send(name: string, payload: string): Promise<void> {
    await this.cli(name, "event", "-coalesce=false", "deploy", payload);
  }

  write(file: string, text = ""): void {
    writeFileSync(join(this.directory, file), text);
  }

  read(file: string): string[] {
    const path = join(this.directory, file);
    return existsSync(path) ? readFileSync(path, "utf8").split("\n").filter(Boolean) : [];
  }

  /** Waits until a file has content, and returns its lines. */
  waitForFile(file: string): Promise<string[]> {
    return eventually(`${file} is written`, () => this.read(file).length > 0 && this.read(file));
  }

  /** Returns the recorded events that match `pattern`, in order. */
  events(name: string, pattern = /./): string[] {
    return this.read(`${name}.events`).filter((line) => pattern.test(line));
  }

  /** Waits until an agent has handled each event, as many times as it is listed. */
  async waitForEvents(name: string, ...events: string[]): Promise<void> {
    const count = (lines: string[], event: string) => lines.filter((line) => line === event).length;
    await eventually(
      `${this.#kind} agent ${name} handles ${events.join(", ")}`,
      () => events.every((event) => count(this.events(name), event) >= count(events, event)),
      { timeout: 200_000, last: () => this.events(name) },
    );
  }

  async waitForLog(name: string, text: string, count = 1): Promise<void> {
    const agent = this.agent(name);
    await agent.waitFor(`logs "${text}"`, () => agent.stdout.split(text).length > count);
  }

  async close(): Promise<void> {
    await Promise.all(this.#agents.map(({ agent }) => agent.kill()));
    this.network.remove();
    removeTempDir(this.directory);
  }

  #find(name: string) {
    const found = this.#agents.findLast(({ agent }) => agent.name === name);
    if (found === undefined) throw new Error(`no agent is named ${name}`);
    return found;
  }
}

/** A shell command that waits for a file, or until the lab is gone. */
export function waitForFileCommand(file: string): string {
  return `while [ ! -e ${file} ] && [ -d "$PWD" ]; do sleep 0.05; done`;
}
