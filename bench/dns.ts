import { createSocket } from "node:dgram";
import { once } from "node:events";
import { encode } from "dns-packet";
import { freshNet } from "../test/support/harness/loopback.ts";
import { exitOnSignals } from "../test/support/harness/managed-process.ts";
import { pause } from "../test/support/harness/waiting.ts";
import { BenchAgent } from "./peers/bench-agent.ts";
import { FakeMembers } from "./peers/fake-members.ts";
import { readCpuMillis } from "./peers/proc.ts";

const port = 8_600;
const memberCount = 10;
const seconds = 20;

/** Query rates per second, just below the agent's rate limit and far above it. */
const cases = [
  { type: "A", rate: 9_000 },
  { type: "SRV", rate: 9_000 },
  { type: "A", rate: 40_000 },
] as const;

/**
 * Measures the agent's CPU usage and event loop delay while it serves DNS queries over loopback.
 */
export async function benchDns(): Promise<void> {
  exitOnSignals();
  process.stdout.write(
    "| Type | Queries/s | Responses/s | CPU, % of a core | Event loop delay, p99 ms |\n|---|---:|---:|---:|---:|\n",
  );
  for (const { rate, type } of cases) {
    const ip = freshNet();
    const args = [`-dns-addr=${ip(1)}:${port}`];
    const agent = await BenchAgent.start({ kind: "gossipd", name: "n1", ip: ip(1), args });
    const fakeMembers = new FakeMembers(
      Array.from({ length: memberCount }, (_, index) => ip(index + 2)),
      memberCount,
    );
    await fakeMembers.open();
    await fakeMembers.pushTo(agent.ip);
    const before = readCpuMillis(agent.pid);
    const responses = await sendQueries(
      agent.ip,
      encode({ questions: [{ name: "web.gossipd", type }] }),
      rate,
    );
    const percent = (readCpuMillis(agent.pid) - before) / (10 * seconds);
    const { p99 } = (await agent.client.ask("self", {})).loopDelayMillis;
    const cells = [type, rate, Math.round(responses / seconds), percent.toFixed(), p99];
    process.stdout.write(`| ${cells.join(" | ")} |\n`);
    fakeMembers.close();
    await agent.end();
  }
}

/**
 * Sends queries at `rate` per second. Resolves with the number of responses that listed all
 * members.
 */
async function sendQueries(ip: string, query: Buffer, rate: number): Promise<number> {
  let responses = 0;
  const socket = createSocket("udp4", (response) => {
    if (response.readUInt16BE(6) === memberCount) responses += 1;
  });
  socket.connect(port, ip);
  await once(socket, "connect");
  const startedAt = performance.now();
  for (let sent = 0; sent < rate * seconds; await pause(1)) {
    const due = Math.min((performance.now() - startedAt) / 1_000, seconds) * rate;
    for (; sent < due; sent += 1) socket.send(query);
  }
  socket.close();
  return responses;
}
