import type { Millis } from "../../src/base/units.ts";
import type { AgentKind } from "../../test/support/harness/agent-process.ts";
import { freshIp } from "../../test/support/harness/loopback.ts";
import { pause } from "../../test/support/harness/waiting.ts";
import { BenchAgent } from "../peers/bench-agent.ts";
import { readCpuMillis } from "../peers/proc.ts";
import { median } from "../statistics.ts";
import { type Row, settleTime } from "./row.ts";

const events = 2_000;

/** A burst is rare, so it meets code that is not yet optimised. Each round therefore has new agents. */
const rounds = 3;

/** Each event is logged, and a container's log is a pipe. */
const withLogPipe = ["bash", "-c", 'exec "$@" > >(cat)', "bash"];

/** Sends user events over one RPC connection to an agent without handlers that has one peer. */
export async function measureBurst(): Promise<readonly Row[]> {
  const [gossipd, serf] = [await startPairs("gossipd"), await startPairs("serf")];
  await pause(settleTime);
  const rows: Row[] = [];
  for (const [title, inFlight] of [
    ["at once", events],
    ["one after the other", 1],
  ] as const) {
    const samples = { gossipd: [] as Millis[], serf: [] as Millis[] };
    for (let round = 0; round < rounds; round += 1) {
      samples.gossipd.push(await measure(gossipd.splice(0, 2), inFlight));
      samples.serf.push(await measure(serf.splice(0, 2), inFlight));
    }
    rows.push({
      title: `CPU time for 2,000 events ${title}, ms`,
      gossipd: median(samples.gossipd),
      serf: median(samples.serf),
    });
  }
  return rows;
}

/** Returns an agent and its peer for each round of both rows. */
async function startPairs(kind: AgentKind): Promise<BenchAgent[]> {
  const agents: BenchAgent[] = [];
  while (agents.length < 4 * rounds) {
    const peer = await BenchAgent.start({ kind: "serf", name: "peer", ip: freshIp() });
    const args = [`-join=${peer.gossip}`];
    const options = { kind, name: "subject", ip: freshIp(), args, within: withLogPipe };
    agents.push(await BenchAgent.start(options), peer);
  }
  return agents;
}

async function measure(pair: readonly BenchAgent[], inFlight: number): Promise<Millis> {
  const { client, pid } = pair[0] as BenchAgent;
  const send = (index: number) => client.userEvent("deploy", Buffer.from(`v${index}`), false);
  const before = readCpuMillis(pid);
  for (let sent = 0; sent < events; sent += inFlight)
    await Promise.all(Array.from({ length: inFlight }, (_, offset) => send(sent + offset)));
  // The log and the garbage collector may lag behind the replies.
  await pause(300);
  const cpu = readCpuMillis(pid) - before;
  await Promise.all(pair.map((agent) => agent.end()));
  return cpu;
}
