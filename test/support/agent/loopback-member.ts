import { onTestFinished } from "vitest";
import { SerfDriver } from "../../../src/agent/net/sockets/driver.ts";
import { generateNonce } from "../../../src/agent/net/sockets/nonce.ts";
import { type GossipSockets, openGossipSockets } from "../../../src/agent/net/sockets/sockets.ts";
import type { TcpLimits } from "../../../src/agent/net/sockets/tcp-streams.ts";
import { type Address, parseIp, unmapIpv4 } from "../../../src/base/cluster/address.ts";
import type { Bytes, Millis } from "../../../src/base/units.ts";
import { type SerfConfig, serfDefaults } from "../../../src/serf/config.ts";
import type { SerfEvent } from "../../../src/serf/events.ts";
import { Serf } from "../../../src/serf/serf.ts";
import { timingProfiles } from "../../../src/swim/config.ts";
import type { JoinResult } from "../../../src/swim/join.ts";
import { requireLoopbackRange } from "../harness/loopback.ts";
import { RecordedLog } from "../recorded-log.ts";

/** A real Serf member on a loopback address and an ephemeral port. */
export interface LoopbackMember {
  readonly serf: Serf;
  readonly driver: SerfDriver;
  readonly sockets: GossipSockets;
  readonly address: Address;
  readonly events: readonly SerfEvent[];
  /** How late the timer was, each time that it fired. */
  readonly timerDelays: readonly Millis[];
  readonly log: RecordedLog;
  join(...peers: Address[]): Promise<JoinResult>;
  leave(): Promise<void>;
  statuses(): Record<string, string>;
}

export function parseTestIp(text: string): Bytes {
  const ip = parseIp(text);
  if (ip === undefined) throw new Error(`no address: ${text}`);
  return ip;
}

/** Connection limits that are high enough for any test. */
export const tcpLimits: TcpLimits = { gossip: 64, dialled: 64 };

/** Starts a member that is stopped when the test finishes. */
export async function startMember(
  name: string,
  bindTo: string,
  overrides: Partial<SerfConfig> = {},
): Promise<LoopbackMember> {
  if (bindTo.startsWith("127.") && bindTo !== "127.0.0.1") requireLoopbackRange();
  const log = new RecordedLog();
  const ip = parseTestIp(bindTo);
  const sockets = await openGossipSockets({ ip, port: 0 }, tcpLimits, log);
  const { port } = sockets.tcp.bound;
  const address =
    overrides.advertise === undefined ? { ip, port } : { ip: overrides.advertise.ip, port };
  const serf = new Serf(
    {
      ...serfDefaults,
      name,
      tags: new Map([["on", bindTo]]),
      bindPort: port,
      timing: timingProfiles.local,
      keyring: undefined,
      leavePropagateDelay: 100,
      coalescePeriod: 0,
      ...overrides,
      advertise: address,
    },
    {
      random: { next: Math.random },
      logs: { serf: log, swim: log },
      nonce: generateNonce,
    },
  );
  const events: SerfEvent[] = [];
  const timerDelays: Millis[] = [];
  const driver = new SerfDriver(serf, {
    ...sockets,
    onEvent: (event) => events.push(event),
    onTimer: (_, delay) => timerDelays.push(delay),
    onStop: (reason) => {
      throw new Error(reason);
    },
  });
  driver.start();
  onTestFinished(() => driver.stop());
  const runCommand = <T>(input: (now: number, done: (value: T) => void) => void): Promise<T> =>
    new Promise((resolve) => driver.dispatch((now) => input(now, resolve)));
  return {
    serf,
    driver,
    sockets,
    address: { ip: unmapIpv4(address.ip), port },
    events,
    timerDelays,
    log,
    join: (...peers) => {
      const targets = peers;
      return runCommand((now, done) => serf.join(now, targets, false, done));
    },
    leave: () => runCommand<void>((now, done) => serf.leave(now, done)),
    statuses: () => Object.fromEntries(serf.members().map(({ name, status }) => [name, status])),
  };
}
