import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { type AgentKind, rpcPort } from "../../../test/support/harness/agent-process.ts";
import { freshNet } from "../../../test/support/harness/loopback.ts";
import { eventually } from "../../../test/support/harness/waiting.ts";
import { BenchAgent } from "../bench-agent.ts";
import { kinds, resolveCommand } from "../kinds.ts";
import type { SingleAgentScenario } from "../scenario.ts";

const runsPerRound = 8;

/** Measures the time until an agent accepts RPC connections. The baseline is `node -e 0`. */
export const startScenario: SingleAgentScenario = {
  name: "start",
  timeout: 120_000,
  async run(rounds, record) {
    const ip = freshNet();
    for (let run = 0; run < runsPerRound * rounds; run += 1) {
      record("floor", [{ metric: "start", value: bareNodeMillis() }]);
      for (const kind of kinds) {
        const value = await startMillis(kind, ip(1 + (run % 250)));
        record(kind, [{ metric: "start", value }]);
      }
    }
  },
};

/** Measures the run time of the `members` command. The baseline is `node -e 0`. */
export const cliScenario: SingleAgentScenario = {
  name: "cli",
  timeout: 60_000,
  async run(rounds, record) {
    const agent = await BenchAgent.start({ kind: "serf", name: "n1", ip: freshNet()(1) });
    try {
      const args = ["members", `-rpc-addr=${agent.ip}:${rpcPort}`];
      for (let run = 0; run < runsPerRound * rounds; run += 1) {
        record("floor", [{ metric: "cli", value: bareNodeMillis() }]);
        for (const kind of kinds) {
          record(kind, [{ metric: "cli", value: runMillis([...resolveCommand(kind), ...args]) }]);
        }
      }
    } finally {
      await agent.end();
    }
  },
};

function bareNodeMillis(): number {
  return runMillis([process.execPath, "-e", "0"]);
}

function runMillis([program, ...args]: readonly string[]): number {
  const startedAt = performance.now();
  const { error, status } = spawnSync(program as string, args, { stdio: "ignore" });
  const elapsed = performance.now() - startedAt;
  if (error !== undefined) throw error;
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} exited with status ${status}`);
  return elapsed;
}

async function startMillis(kind: AgentKind, ip: string): Promise<number> {
  const startedAt = performance.now();
  const child = new BenchAgent({ kind, name: "n1", ip });
  try {
    await eventually(`${kind} listens at ${ip}`, () => isListening(ip), {
      timeout: 20_000,
      interval: 1,
    });
    return performance.now() - startedAt;
  } finally {
    await child.kill();
  }
}

async function isListening(ip: string): Promise<boolean> {
  const socket = connect(rpcPort, ip);
  const accepted = await once(socket, "connect").then(
    () => true,
    () => false,
  );
  socket.destroy();
  return accepted;
}
