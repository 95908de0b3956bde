import { parseArgs } from "node:util";
import type { Millis } from "../../../src/base/units.ts";
import { exitOnSignals, ManagedProcess } from "../../../test/support/harness/managed-process.ts";
import { pause } from "../../../test/support/harness/waiting.ts";
import { BalancerPair } from "../../../test/traffic/support/balancer-pair.ts";
import type { Network } from "../../../test/traffic/support/network.ts";
import { withNetwork } from "../../failover/network.ts";
import { readVersion } from "../../peers/kinds.ts";
import { parseInteger } from "../../peers/options.ts";
import { SampleTable } from "../../site/sample-table.ts";
import { select } from "../select.ts";
import { type Incident, incidents, maxconn } from "./incidents.ts";
import { type Setup, setups } from "./setups.ts";

export const virtualIpUsage = `  virtual-ip [--rounds 3] [--only ${Object.keys(incidents).join(",")}]
      Count the moves of a virtual IP in a traffic peak and a pause, and time its failover, with
      gossipd and with keepalived. Needs root.
`;

const settleTime: Millis = 3_000;

/** Incidents begin at a random point of the longest check interval. */
const maxJitter: Millis = 2_000;

export async function benchVirtualIp(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: "string", default: "3" }, only: { type: "string" } },
  });
  const rounds = parseInteger("rounds", values.rounds, 1, 25);
  const selected = select(incidents, values.only);
  exitOnSignals();
  process.stdout.write(
    `gossipd ${readVersion("gossipd")}, Node.js ${process.version}, ${rounds} rounds\n\n`,
  );
  const table = new SampleTable(setups.map(({ title }) => title));
  const measure = async (incident: Incident, setup: Setup): Promise<void> => {
    const samples = await withNetwork(3, (network) => playIncident(incident, setup, network));
    for (const [row, value] of Object.entries(samples)) table.record(row, setup.title, value);
  };
  for (let round = 0; round < rounds; round += 1) {
    // The set-ups mostly wait for timers, so they can run side by side.
    for (const [, incident] of selected)
      await Promise.all(setups.map((setup) => measure(incident, setup)));
  }
  process.stdout.write(table.format().replaceAll("Infinity", "no move"));
}

async function playIncident(
  incident: Incident,
  setup: Setup,
  network: Network,
): ReturnType<Incident> {
  const seed = network.host(2);
  await setup.prepare?.(seed);
  const pair = await BalancerPair.start(network, {
    maxconn,
    startManager: (context) => setup.startManager(context, seed),
  });
  try {
    const moves = watchMoves(pair);
    await pause(settleTime + Math.random() * maxJitter);
    const holder = await pair.findHolder();
    moves.length = 0;
    return await incident({ pair, holder, moves });
  } finally {
    // A graceful stop would wait for a handover, or for a process that the incident has frozen.
    for (const host of network.hosts) network.killProcesses(host);
    await pair.stop();
  }
}

/**
 * Returns a list that receives the time of each move. The timestamps come from `ip`, because this
 * process may be busy with another set-up.
 */
function watchMoves({ address, balancers }: BalancerPair): number[] {
  const moves: number[] = [];
  const onLine = (line: string): void => {
    const [, timestamp] = /^\[(.*?)\] \d+:/.exec(line) ?? [];
    if (timestamp !== undefined && line.includes(address)) moves.push(Date.parse(timestamp));
  };
  const command = ["ip", "-oneline", "-tshort", "monitor", "address"];
  for (const { host } of balancers)
    new ManagedProcess("ip monitor", command, { within: host.within, onLine });
  return moves;
}
