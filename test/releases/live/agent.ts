import { execFile, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";

export type Environment = Readonly<Record<string, string>>;

interface CommandResult {
  readonly code: number;
  readonly stdout: string;
}

/** A single agent of a built release, with event handlers, a load balancer and the HTTP API. */
export interface RunningAgent {
  readonly ip: string;
  /** A loopback address on which nothing listens. */
  readonly unusedIp: string;
  readonly directory: string;
  /** The variables with which a command connects to the agent. */
  readonly clientEnv: Environment;
  /** Runs the CLI of the same release. */
  run(args: readonly string[], env?: Environment): Promise<CommandResult>;
  /** Returns the body of an HTTP response. */
  get(path: string): Promise<string>;
}

export const rpcToken = "secret";

/** Starts the release that is built in `root`, passes it to `use` and stops it. */
export async function withAgent<Result>(
  root: string,
  use: (agent: RunningAgent) => Promise<Result>,
): Promise<Result> {
  const program = join(root, "bin/gossipd.js");
  const directory = createTempDir("surface");
  const net = freshNet();
  const ip = net(1);
  const child = spawn(process.execPath, [program, "agent", ...prepareAgent(ip, directory)], {
    env: { ...process.env, GOSSIPD_RPC_AUTH: rpcToken },
    stdio: ["ignore", "pipe", "inherit"],
  });
  let output = "";
  child.stdout.on("data", (chunk) => {
    output += chunk;
  });
  try {
    await eventually(
      "the agent has started",
      () => output.includes("Log data will now stream in"),
      {
        last: () => output,
      },
    );
    return await use({
      ip,
      unusedIp: net(2),
      directory,
      clientEnv: { SERF_RPC_ADDR: `${ip}:7373`, SERF_RPC_AUTH: rpcToken },
      run: (args, env = {}) => run(program, args, env),
      get: async (path) => await (await fetch(`http://${ip}:7380${path}`)).text(),
    });
  } finally {
    child.kill("SIGKILL");
    // A handler can outlive the agent and still write to the directory.
    await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** Writes the agent's files and returns its flags. */
function prepareAgent(ip: string, directory: string): readonly string[] {
  const config = join(directory, "servers");
  const balancers = [
    {
      config,
      reload: ["true"],
      pools: [{ members: "role=web", include_self: true, probe: false }],
    },
  ];
  writeFileSync(config, "# gossipd begin web\n# gossipd end web\n");
  writeFileSync(
    join(directory, "lb.json"),
    JSON.stringify({ state_dir: join(directory, "lb"), settle_time: "0s", balancers }),
  );
  // The handler renames its output into place, so a reader never sees a partial file.
  const handler = `f=${directory}/handler-$SERF_EVENT; { env; echo; cat; } >$f.new; mv $f.new $f`;
  const script = `sh ${join(directory, "handler.sh")}`;
  writeFileSync(join(directory, "handler.sh"), handler);
  return [
    "-node=a",
    `-bind=${ip}:${gossipPort}`,
    `-rpc-addr=${ip}:7373`,
    `-http-addr=${ip}:7380`,
    "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=",
    "-tag=role=web",
    "-tag=port=80",
    "-tag=lb_addr=127.0.0.1",
    `-event-handler=${script}`,
    `-event-handler=state:role=web=${script}`,
    `-lb=${join(directory, "lb.json")}`,
  ];
}

function run(program: string, args: readonly string[], env: Environment): Promise<CommandResult> {
  return new Promise((resolve) => {
    const options = { env: { PATH: process.env.PATH ?? "", ...env } };
    execFile(process.execPath, [program, ...args], options, (error, stdout) => {
      resolve({ code: error === null ? 0 : Number(error.code), stdout });
    });
  });
}
