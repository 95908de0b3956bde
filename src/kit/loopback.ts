import { createSocket } from "node:dgram";
import { type EventEmitter, once } from "node:events";
import { createServer } from "node:net";
import { OperatorError } from "../base/errors.js";

/**
 * Ports are drawn from here: below the range that systems take for outgoing connections, so that a
 * port that was free is not lost to a client before its server starts.
 */
const firstPort = 20_000;
const portCount = 12_000;

/** At most this many ports are tried for one that is free. */
const portAttempts = 200;

const takenPorts = new Set<number>();

let nextNet = Math.floor(Math.random() * 250);

/**
 * A loopback net that this process has not had lately, and that no other run on this machine is likely to
 * use: the address of host 1 to 254.
 */
export function freshNet(): (host: number) => string {
  const net = `127.${16 + (process.pid % 200)}.${nextNet++ % 250}`;
  return (host) => `${net}.${host}`;
}

const addresses = (function* (): Generator<string, never> {
  for (;;) {
    const net = freshNet();
    for (let host = 2; host < 255; host += 1) yield net(host);
  }
})();

/** A single address of such a net. */
export function freshIp(): string {
  return addresses.next().value;
}

/** Whether this system answers on all of 127.0.0.0/8, as Linux does; macOS has only 127.0.0.1. */
export function hasManyAddresses(): Promise<boolean> {
  return isFree("127.0.0.2", 0);
}

/** A port that is free at `ip` for TCP and UDP. Every port is handed out once, whatever the address. */
export async function freePort(ip: string): Promise<number> {
  for (let attempt = 0; attempt < portAttempts; attempt += 1) {
    const port = firstPort + Math.floor(Math.random() * portCount);
    if (takenPorts.has(port)) continue;
    takenPorts.add(port);
    if (await isFree(ip, port)) return port;
  }
  throw new OperatorError(`no free port on ${ip} among ${portAttempts} tried`);
}

async function isFree(ip: string, port: number): Promise<boolean> {
  if (!(await binds(createServer().listen(port, ip)))) return false;
  return binds(createSocket("udp4").bind(port, ip));
}

async function binds(server: EventEmitter & { close(): unknown }): Promise<boolean> {
  try {
    await once(server, "listening");
  } catch {
    return false;
  }
  server.close();
  await once(server, "close");
  return true;
}
