import { createSocket } from "node:dgram";
import { type EventEmitter, once } from "node:events";
import { createServer } from "node:net";
import { OperatorError } from "../../../src/base/errors.ts";

/**
 * Start of the range from which ports are picked. It lies below the ephemeral range, so an outgoing
 * connection cannot take a port before its server binds it.
 */
const firstPort = 20_000;
const portCount = 12_000;

/** Maximum number of ports to try before giving up. */
const portAttempts = 200;

const takenPorts = new Set<number>();

/** Each process takes its subnets from one of the blocks 127.16.0.0/16 to 127.215.0.0/16. */
const firstBlock = 16;
const blockCount = 200;
const subnetsPerBlock = 250;

let ownBlock: number | undefined;

/** Starts at random, to avoid processes that the block's previous owner may have left running. */
let nextSubnet = Math.floor(Math.random() * subnetsPerBlock);

let onRangeRequired: (() => void) | undefined;

/** Sets what {@link requireLoopbackRange} does. The demo uses this module, so it cannot import Vitest. */
export function setLoopbackRangeHook(hook: () => void): void {
  onRangeRequired = hook;
}

/** Skips the running test on a system whose only IPv4 loopback address is 127.0.0.1. */
export function requireLoopbackRange(): void {
  onRangeRequired?.();
}

/**
 * Returns a function that gives the address of host 1 to 254 in a loopback /24 that no other process
 * is given. Every port is free on these addresses, unless a program has bound it on 0.0.0.0.
 * A process gets the same subnet again after `subnetsPerBlock` calls.
 */
export function freshNet(): (host: number) => string {
  requireLoopbackRange();
  ownBlock ??= claimBlock();
  const subnet = `127.${ownBlock}.${nextSubnet++ % subnetsPerBlock}`;
  return (host) => `${subnet}.${host}`;
}

/**
 * Reserves a block until this process exits. The lock is an abstract Unix socket: binding it is atomic,
 * it has the same scope as the addresses (the network namespace), and the kernel releases it on exit.
 */
function claimBlock(): number {
  for (let offset = 0; offset < blockCount; offset += 1) {
    const block = firstBlock + ((process.pid + offset) % blockCount);
    // Only Linux has abstract sockets.
    if (process.platform !== "linux") return block;
    const lock = createServer().unref();
    // A Unix socket is bound synchronously, so `listening` has the result before any error event.
    lock.on("error", () => {}).listen(`\0gossipd-loopback-${block}`);
    if (lock.listening) return block;
  }
  throw new OperatorError(`all ${blockCount} loopback address blocks are used by other processes`);
}

const unusedAddresses: string[] = [];

/** Returns a single unused address from a subnet of {@link freshNet}. */
export function freshIp(): string {
  requireLoopbackRange();
  if (unusedAddresses.length === 0) {
    const net = freshNet();
    for (let host = 2; host < 255; host += 1) unusedAddresses.push(net(host));
  }
  return unusedAddresses.shift() as string;
}

/**
 * Returns true if the system accepts all of 127.0.0.0/8, as Linux does. macOS has only 127.0.0.1.
 */
export function hasFullLoopbackRange(): Promise<boolean> {
  return isPortFree("127.0.0.2", 0);
}

/**
 * Returns a port that is free at `ip` for TCP and UDP, and never the same port twice. On a shared
 * address another process can take the port before the caller binds it, so tests pass an address
 * from {@link freshNet}. The demo accepts that risk because it also runs where 127.0.0.1 is the
 * only address.
 */
export async function findFreePort(ip: string): Promise<number> {
  for (let attempt = 0; attempt < portAttempts; attempt += 1) {
    const port = firstPort + Math.floor(Math.random() * portCount);
    if (takenPorts.has(port)) continue;
    takenPorts.add(port);
    if (await isPortFree(ip, port)) return port;
  }
  throw new OperatorError(`no free port on ${ip} among ${portAttempts} tried`);
}

async function isPortFree(ip: string, port: number): Promise<boolean> {
  if (!(await canBind(createServer().listen(port, ip)))) return false;
  return canBind(createSocket("udp4").bind(port, ip));
}

async function canBind(server: EventEmitter & { close(): unknown }): Promise<boolean> {
  try {
    await once(server, "listening");
  } catch {
    return false;
  }
  server.close();
  await once(server, "close");
  return true;
}
