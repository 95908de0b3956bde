import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { type AgentKind, rpcPort } from "#kit/agent-program.js";
import { freshNet } from "#kit/loopback.js";
import { eventually } from "#kit/waiting.js";
import { BenchAgent } from "../bench-agent.js";
import { commandOf, kinds } from "../kinds.js";
import type { LoneScenario } from "../scenario.js";

const runs = 8;

/** Measures the time until an agent accepts RPC connections. The baseline is `node -e 0`. */
export const start: LoneScenario = {
  name: "start",
  limit: 120_000,
  async run(rounds, note) {
    const ip = freshNet();
    for (let run = 0; run < runs * rounds; run += 1) {
      note("floor", [{ figure: "start", value: bareNode() }]);
      for (const kind of kinds) {
        const value = await startMillis(kind, ip(1 + (run % 250)));
        note(kind, [{ figure: "start", value }]);
      }
    }
  },
};

/** Measures the run time of the `members` command. The baseline is `node -e 0`. */
export const cli: LoneScenario = {
  name: "cli",
  limit: 60_000,
  async run(rounds, note) {
    const agent = await BenchAgent.start({ kind: "serf", name: "n1", ip: freshNet()(1) });
    try {
      const args = ["members", `-rpc-addr=${agent.ip}:${rpcPort}`];
      for (let run = 0; run < runs * rounds; run += 1) {
        note("floor", [{ figure: "cli", value: bareNode() }]);
        for (const kind of kinds) {
          note(kind, [{ figure: "cli", value: runMillis([...commandOf(kind), ...args]) }]);
        }
      }
    } finally {
      await agent.end();
    }
  },
};

function bareNode(): number {
  return runMillis([process.execPath, "-e", "0"]);
}

function runMillis([program, ...args]: readonly string[]): number {
  const begin = performance.now();
  const { error, status } = spawnSync(program as string, args, { stdio: "ignore" });
  const took = performance.now() - begin;
  if (error !== undefined) throw error;
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} ended with ${status}`);
  return took;
}

async function startMillis(kind: AgentKind, ip: string): Promise<number> {
  const begin = performance.now();
  const child = new BenchAgent({ kind, name: "n1", ip });
  try {
    await eventually(`${kind} listens at ${ip}`, () => accepts(ip), {
      timeout: 20_000,
      interval: 1,
    });
    return performance.now() - begin;
  } finally {
    await child.kill();
  }
}

async function accepts(ip: string): Promise<boolean> {
  const socket = connect(rpcPort, ip);
  const accepted = await once(socket, "connect").then(
    () => true,
    () => false,
  );
  socket.destroy();
  return accepted;
}
