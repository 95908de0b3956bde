import { toMemberJson } from "../../../src/cli/members/list.ts";
import { RpcClient } from "../../../src/rpc/client.ts";
import {
  type AgentKind,
  AgentProcess,
  type AgentProcessOptions,
  agentCommands,
  rpcPort,
} from "../harness/agent-process.ts";
import { ManagedProcess } from "../harness/managed-process.ts";
import { defaultWaitTimeout, eventually } from "../harness/waiting.ts";

export interface CliResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** One entry in the output of `members -format=json`. */
export interface CliMember {
  readonly name: string;
  readonly addr: string;
  readonly port: number;
  readonly tags: Readonly<Record<string, string>>;
  readonly status: string;
  readonly protocol: { readonly max: number; readonly min: number; readonly version: number };
}

/** Runs a CLI command to completion. The process is killed after `timeout` ms. */
export async function runCli(
  kind: AgentKind,
  args: readonly string[],
  {
    env = {},
    timeout = defaultWaitTimeout,
    within = [],
  }: {
    env?: Record<string, string>;
    timeout?: number;
    /** See {@link AgentOptions}. */
    within?: readonly string[];
  } = {},
): Promise<CliResult> {
  const client = new ManagedProcess(kind, [...agentCommands[kind], ...args], {
    cwd: process.cwd(),
    env,
    within,
  });
  const timer = setTimeout(() => client.signal("SIGKILL"), timeout);
  const code = await client.exited;
  clearTimeout(timer);
  return { code, stdout: client.stdout, stderr: client.stderr };
}

/**
 * Returns the member list of the agent at `ip` in `members -format=json` form. Uses RPC directly to
 * avoid spawning a process on every poll.
 */
export async function fetchCliMembers(ip: string): Promise<CliMember[]> {
  const client = await RpcClient.connect({ host: ip, port: rpcPort, authKey: "" });
  try {
    const members = await client.members();
    return members.map((member) => toMemberJson(member, { held: new Map() }) as CliMember);
  } finally {
    client.close();
  }
}

export interface AgentOptions extends AgentProcessOptions {
  readonly kind: AgentKind;
}

/** A Serf or gossipd agent process bound to its own loopback address. */
export class Agent extends AgentProcess {
  readonly kind: AgentKind;
  readonly #within: readonly string[];

  private constructor(options: AgentOptions) {
    super([...agentCommands[options.kind], "agent", "-log-level=debug"], options);
    this.kind = options.kind;
    this.#within = options.within ?? [];
    void this.exited.then(() => {
      if (this.stderr !== "") process.stderr.write(`${this.name}: ${this.stderr}\n`);
    });
  }

  static start(options: AgentOptions): Promise<Agent> {
    return new Agent(options).waitUntilStarted();
  }

  get output(): string {
    return this.stdout;
  }

  get errors(): string {
    return this.stderr;
  }

  /**
   * Runs a CLI command against this agent. `kind` selects the client binary and defaults to the
   * agent's own.
   */
  cli(args: readonly string[], kind: AgentKind = this.kind): Promise<CliResult> {
    const [name, ...rest] = args;
    const within = this.#within;
    return runCli(kind, [name as string, `-rpc-addr=${this.rpc}`, ...rest], { within });
  }

  /**
   * Returns the agent's member list, sorted by name. If `kind` is set, the list is fetched with
   * that CLI.
   */
  async members(kind?: AgentKind): Promise<CliMember[]> {
    const members =
      kind === undefined && this.#within.length === 0
        ? await fetchCliMembers(this.ip)
        : await this.#membersViaCli(kind);
    return members.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async #membersViaCli(kind?: AgentKind): Promise<CliMember[]> {
    const { stdout, code } = await this.cli(["members", "-format=json"], kind);
    if (code !== 0) throw new Error(`members of ${this.name}: ${stdout}`);
    const { members } = JSON.parse(stdout) as { members: CliMember[] | null };
    return members ?? [];
  }

  async statuses(): Promise<Record<string, string>> {
    return Object.fromEntries((await this.members()).map(({ name, status }) => [name, status]));
  }
}

/** Waits until every agent reports the `expected` status for each named member. */
export async function waitForMemberStatuses(
  agents: Iterable<Pick<Agent, "name" | "statuses">>,
  expected: Readonly<Record<string, string>>,
  timeout = 90_000,
): Promise<void> {
  for (const agent of agents) {
    let actual: Record<string, string> = {};
    await eventually(
      `${agent.name} shows ${JSON.stringify(expected)}`,
      async () => {
        actual = await agent.statuses();
        return Object.entries(expected).every(([name, status]) => actual[name] === status);
      },
      { timeout, interval: 200, last: () => actual },
    );
  }
}
