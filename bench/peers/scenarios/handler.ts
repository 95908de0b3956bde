import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freshNet } from "#kit/loopback.js";
import { pause, withDeadline } from "#kit/waiting.js";
import { BenchAgent } from "../bench-agent.js";
import { kinds } from "../kinds.js";
import type { LoneScenario } from "../scenario.js";

const events = 20;

/**
 * Measures the time from sending a user event until its handler starts. The baseline spawns the
 * script directly.
 */
export const handler: LoneScenario = {
  name: "handler",
  limit: 120_000,
  async run(rounds, note) {
    const folder = mkdtempSync(join(tmpdir(), "gossipd-bench-"));
    const bell = new Bell();
    const agents: BenchAgent[] = [];
    try {
      const port = await bell.listen();
      const script = join(folder, "ring.sh");
      // Bash opens the connection itself, so no other process adds to the measurement.
      writeFileSync(script, `#!/bin/bash\n: > /dev/tcp/127.0.0.1/${port}\n`, { mode: 0o755 });
      const ip = freshNet();
      for (const kind of kinds) {
        const args = [`-event-handler=user:ring=${script}`];
        agents.push(await BenchAgent.start({ kind, name: "n1", ip: ip(1 + agents.length), args }));
      }
      await pause(1_000);
      for (let event = 0; event < events * rounds; event += 1) {
        const floor = await bell.after(async () => {
          spawn(script, { stdio: "ignore" });
        });
        note("floor", [{ figure: "handler", value: floor }]);
        for (const { kind, client } of agents) {
          const value = await bell.after(() => client.userEvent("ring", new Uint8Array(0), false));
          note(kind, [{ figure: "handler", value }]);
        }
      }
    } finally {
      for (const agent of agents) await agent.end();
      bell.close();
      rmSync(folder, { recursive: true });
    }
  },
};

/** A TCP server that times how long it takes for a client to connect. */
class Bell {
  readonly #server: Server = createServer((socket) => socket.destroy());

  async listen(): Promise<number> {
    this.#server.listen(0, "127.0.0.1");
    await once(this.#server, "listening");
    const address = this.#server.address();
    if (typeof address !== "object" || address === null) throw new Error("no port");
    return address.port;
  }

  /** Returns the time in ms from calling `action` until the next connection. */
  async after(act: () => Promise<void>): Promise<number> {
    const rung = once(this.#server, "connection").then(() => performance.now());
    const begin = performance.now();
    await act();
    const value = (await withDeadline("the handler", 10_000, rung)) - begin;
    // Let the CPU go idle before the next sample.
    await pause(30);
    return value;
  }

  close(): void {
    this.#server.close();
  }
}
