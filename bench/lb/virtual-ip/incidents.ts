import { execFileSync } from "node:child_process";
import type { Millis } from "../../../src/base/units.ts";
import { pause, pollUntil } from "../../../test/support/harness/waiting.ts";
import type { BalancerHost, BalancerPair } from "../../../test/traffic/support/balancer-pair.ts";
import { LoadGenerator } from "../../../test/traffic/support/load-client.ts";

interface Site {
  readonly pair: BalancerPair;
  readonly holder: BalancerHost;
  /** The epoch times at which a balancer has added the virtual IP. It grows during the incident. */
  readonly moves: readonly number[];
}

/** Plays an incident, and resolves with one sample for each of its rows in the table. */
export type Incident = (site: Site) => Promise<Readonly<Record<string, number>>>;

/** HAProxy's connection limit, which the peak exceeds by half. */
export const maxconn = 100;

const peakTime: Millis = 15_000;
const pauseTime: Millis = 1_500;

/** How long a pause may take to cause a move after it has ended. */
const pauseAftermath: Millis = 4_000;

/** A failure that has not moved the address within this time counts as never moving it. */
const failoverLimit: Millis = 15_000;

export const incidents: Readonly<Record<string, Incident>> = {
  peak: playPeak,
  pause: playPause,
  killed: (site) => timeFailover("HAProxy is killed", site, () => signalProxy(site, "SIGKILL")),
  lost: (site) => timeFailover("Host is lost", site, () => loseHost(site)),
  hung: (site) => timeFailover("HAProxy hangs", site, () => signalProxy(site, "SIGSTOP")),
  blocked: (site) => timeFailover("Firewall drops the port", site, () => blockPort(site)),
};

async function playPeak({ moves, pair }: Site): ReturnType<Incident> {
  const clients = 1.5 * maxconn;
  const load = LoadGenerator.start({
    target: pair.target,
    clients: { report: clients },
    rate: clients,
    requestTimeout: 10_000,
  });
  await pause(peakTime);
  const { lost } = await load.stop();
  return { "Traffic peak, moves": moves.length, "Traffic peak, requests lost": lost.length };
}

/** Stops the holder as a hypervisor would: its processes do not run, and its kernel is silent. */
async function playPause({ holder, moves, pair: { network } }: Site): ReturnType<Incident> {
  const reconnect = network.isolate(holder.host);
  network.signalProcesses(holder.host, "STOP");
  await pause(pauseTime);
  reconnect();
  network.signalProcesses(holder.host, "CONT");
  await pause(pauseAftermath);
  return { [`Host pauses for ${pauseTime / 1_000} s, moves`]: moves.length };
}

/** The sample is infinite if the address does not move. */
async function timeFailover(
  title: string,
  { moves }: Site,
  fail: () => void,
): ReturnType<Incident> {
  const failedAt = Date.now();
  fail();
  await pollUntil(() => moves.length > 0, failoverLimit);
  const [movedAt = Number.POSITIVE_INFINITY] = moves;
  if (movedAt < failedAt) throw new Error(`${title}: the virtual IP moved before the failure`);
  return { [`${title}, s`]: (movedAt - failedAt) / 1_000 };
}

function signalProxy({ holder }: Site, signal: NodeJS.Signals): void {
  const { childPids, pid } = holder.haproxy.child;
  for (const each of [pid, ...childPids]) process.kill(Number(each), signal);
}

/** The link goes first, so that the peers do not see the connections close. */
function loseHost({ holder, pair: { network } }: Site): void {
  network.setLink(holder.host, false);
  network.killProcesses(holder.host);
}

function blockPort({ holder, pair }: Site): void {
  const [program = "", ...args] = [...holder.host.within, "nft", "-f", "-"];
  const input = `table ip bench {
    chain input { type filter hook input priority 0; tcp dport ${pair.target.port} drop; }
  }\n`;
  const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` };
  execFileSync(program, args, { env, input });
}
