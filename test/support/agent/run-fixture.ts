import { test } from "vitest";
import { AgentProcess, gossipdBin } from "../harness/agent-process.ts";
import { freshIp } from "../harness/loopback.ts";
import { createTempDir, removeTempDir } from "../harness/temp-dir.ts";
import { eventually } from "../harness/waiting.ts";
import { Agent, type AgentOptions, type CliResult, fetchCliMembers, runCli } from "./agents.ts";

interface RunOptions {
  /** Flags for `gossipd run`. */
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  readonly input?: string;
  /** Whether to detach the agent from the terminal in which the tests may run. */
  readonly detached?: boolean;
}

/** A real `gossipd run` process with the member name `app` and its own loopback address. */
class RunProcess extends AgentProcess {
  constructor(
    app: readonly string[],
    { env = {}, flags = [], input = "", ...options }: RunOptions,
  ) {
    const args = ["-profile=local", ...flags, "--", ...app];
    super([process.execPath, gossipdBin, "run"], {
      name: "app",
      ip: freshIp(),
      args,
      env,
      ...options,
      stdin: "pipe",
    });
    this.endInput(input);
  }

  cli(...args: string[]): Promise<CliResult> {
    const [name = "", ...rest] = args;
    return runCli("gossipd", [name, `-rpc-addr=${this.ip}:7373`, ...rest]);
  }

  /** Returns the member's `state` tag, or undefined if the agent is not reachable. */
  async state(): Promise<string | undefined> {
    const members = await fetchCliMembers(this.ip).catch(() => []);
    return members.find(({ name }) => name === "app")?.tags.state;
  }

  async waitForState(state: string): Promise<void> {
    await eventually(`its state is ${state}`, async () => (await this.state()) === state, {
      last: () => this.stderr,
    });
  }

  /** Waits until `text` appears on stdout or stderr. */
  async waitForOutput(text: string): Promise<void> {
    await eventually(`it writes ${text}`, () => (this.stdout + this.stderr).includes(text), {
      interval: 20,
      last: () => this.stdout + this.stderr,
    });
  }
}

interface RunTest {
  /** Runs an application under `gossipd run` until the test ends. */
  readonly run: (app: readonly string[], options?: RunOptions) => RunProcess;
  /** Like `run`, with a shell script as the application. */
  readonly script: (commands: string, options?: RunOptions) => RunProcess;
  /** Starts a peer agent that is stopped when the test ends. */
  readonly peer: (args?: readonly string[], overrides?: Partial<AgentOptions>) => Promise<Agent>;
  /** A temporary directory for the test's files. */
  readonly directory: string;
}

export const runTest = test.extend<RunTest>({
  // biome-ignore lint/correctness/noEmptyPattern: vitest requires a destructuring pattern here
  directory: async ({}, use) => {
    const directory = createTempDir("run");
    await use(directory);
    removeTempDir(directory);
  },
  run: async ({ directory: _ }, use) => {
    const runs: RunProcess[] = [];
    await use((app, options = {}) => {
      const run = new RunProcess(app, options);
      runs.push(run);
      return run;
    });
    await Promise.all(runs.map((run) => run.end()));
  },
  script: async ({ run }, use) => {
    await use((commands, options) => run(["sh", "-c", commands], options));
  },
  peer: async ({ directory: _ }, use) => {
    const agents: Agent[] = [];
    await use(async (args = [], overrides = {}) => {
      const allArgs = ["-profile=local", ...args];
      const agent = await Agent.start({
        kind: "gossipd",
        name: "peer",
        ip: freshIp(),
        args: allArgs,
        ...overrides,
      });
      agents.push(agent);
      return agent;
    });
    await Promise.all(agents.map((agent) => agent.end()));
  },
});

/** Whether a process exists, including as a zombie. */
export function isProcessAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
