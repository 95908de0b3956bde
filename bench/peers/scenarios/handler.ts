import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freshNet } from "../../../test/support/harness/loopback.ts";
import { pause, withDeadline } from "../../../test/support/harness/waiting.ts";
import { BenchAgent } from "../bench-agent.ts";
import { kinds } from "../kinds.ts";
import type { SingleAgentScenario } from "../scenario.ts";

const eventsPerRound = 20;

/**
 * Measures the time from sending a user event until its handler starts. The baseline spawns the
 * script directly.
 */
export const handlerScenario: SingleAgentScenario = {
  name: "handler",
  timeout: 120_000,
  async run(rounds, record) {
    const directory = mkdtempSync(join(tmpdir(), "gossipd-bench-"));
    const listener = new ConnectionTimer();
    const agents: BenchAgent[] = [];
    try {
      const port = await listener.listen();
      const script = join(directory, "ring.sh");
      // Bash opens the connection itself, so no other process adds to the measurement.
      writeFileSync(script, `#!/bin/bash\n: > /dev/tcp/127.0.0.1/${port}\n`, { mode: 0o755 });
      const ip = freshNet();
      for (const kind of kinds) {
        const args = [`-event-handler=user:ring=${script}`];
        agents.push(await BenchAgent.start({ kind, name: "n1", ip: ip(1 + agents.length), args }));
      }
      await pause(1_000);
      for (let event = 0; event < eventsPerRound * rounds; event += 1) {
        const floor = await listener.measure(async () => {
          spawn(script, { stdio: "ignore" });
        });
        record("floor", [{ metric: "handler", value: floor }]);
        for (const { kind, client } of agents) {
          const value = await listener.measure(() =>
            client.userEvent("ring", new Uint8Array(0), false),
          );
          record(kind, [{ metric: "handler", value }]);
        }
      }
    } finally {
      for (const agent of agents) await agent.end();
      listener.close();
      rmSync(directory, { recursive: true });
    }
  },
};

/** A TCP server that times how long it takes for a client to connect. */
class ConnectionTimer {
  readonly #server: Server = createServer((socket) => socket.destroy());

  async listen(): Promise<number> {
    this.#server.listen(0, "127.0.0.1");
    await once(this.#server, "listening");
    const address = this.#server.address();
    if (typeof address !== "object" || address === null) throw new Error("no port");
    return address.port;
  }

  /** Returns the time in ms from calling `action` until the next connection. */
  async measure(action: () => Promise<void>): Promise<number> {
    const connected = once(this.#server, "connection").then(() => performance.now());
    const startedAt = performance.now();
    await action();
    const value = (await withDeadline("the handler", 10_000, connected)) - startedAt;
    // Let the CPU go idle before the next sample.
    await pause(30);
    return value;
  }

  close(): void {
    this.#server.close();
  }
}
