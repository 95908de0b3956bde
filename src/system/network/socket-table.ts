import { readdirSync, readlinkSync } from "node:fs";
import { formatIp } from "../../base/cluster/address.ts";
import { getErrnoCode } from "../../base/system-errors.ts";
import { trySyscall } from "../paths.ts";
import { mapInSlices, readProcFileSync, readProcTable } from "../processes/processes.ts";

export interface SocketAddress {
  /** IP address in canonical form. IPv4-mapped addresses are given as IPv4. */
  readonly ip: string;
  readonly port: number;
}

/** One row of `/proc/net/tcp` or `/proc/net/tcp6` (see proc(5)). */
export interface SocketTableRow {
  readonly local: SocketAddress;
  readonly remote: SocketAddress;
  /** The kernel's number for the TCP state; see {@link tcpStates}. */
  readonly state: number;
  /** Bytes that were written to the socket and that the peer has not acknowledged yet. */
  readonly unsentBytes: number;
  /** The user that created the socket. */
  readonly uid: number;
  /** Inode of the socket, or "0" if no process has it open. */
  readonly inode: string;
}

/** TCP states, numbered as in Linux's include/net/tcp_states.h. */
export const tcpStates = { established: 1, synSent: 2, finWait1: 4, finWait2: 5, listen: 10 };

/**
 * Returns the IPv4 and IPv6 TCP socket tables of the network namespace of `pid` as one text, or
 * undefined if they cannot be read.
 */
export async function readSocketTable(pid: number | "self"): Promise<string | undefined> {
  const ipv4 = await readProcTable(`${pid}/net/tcp`);
  // Even an empty table takes milliseconds, because the kernel walks the buckets of the whole host.
  if (ipv4 === undefined || readProcFileSync(pid, "net/sockstat6")?.startsWith("TCP6: inuse 0\n"))
    return ipv4;
  return `${ipv4}\n${(await readProcTable(`${pid}/net/tcp6`)) ?? ""}`;
}

/** Parses a socket table and returns the rows that are in one of `states`. */
export function parseSocketTable(
  text: string,
  states: readonly number[],
): readonly SocketTableRow[] {
  // Most rows of a proxy's table are in TIME_WAIT. The pattern skips them without allocating, and
  // looks back at the addresses only after it has found a wanted state.
  const address = "([0-9A-F]{8}|[0-9A-F]{32}):(\\w+)";
  const state = states.map((it) => it.toString(16).toUpperCase().padStart(2, "0")).join("|");
  const row = ` (${state}) (?<=: ${address} ${address} .. )(\\w+):\\w+ \\S+ \\w+ +(\\d+) +\\S+ +(\\d+)`;
  return Array.from(text.matchAll(new RegExp(row, "g")), (match) => {
    const [, stateHex, localIp, localPort, remoteIp, remotePort, unsentHex, uid, inode = ""] =
      match;
    return {
      local: parseSocketAddress(localIp, localPort),
      remote: parseSocketAddress(remoteIp, remotePort),
      state: Number(`0x${stateHex}`),
      unsentBytes: Number(`0x${unsentHex}`),
      uid: Number(uid),
      inode,
    };
  });
}

function parseSocketAddress(ipHex = "", portHex = ""): SocketAddress {
  // The address consists of 32-bit words in host byte order, which is assumed to be little-endian.
  return { ip: formatIp(Buffer.from(ipHex, "hex").swap32()), port: Number(`0x${portHex}`) };
}

/**
 * Returns the inodes of the process's open sockets, or undefined if this user cannot inspect them.
 */
export async function readSocketInodes(pid: number): Promise<ReadonlySet<string> | undefined> {
  const files = trySyscall(() => readdirSync(`/proc/${pid}/fd`));
  if (files === undefined) return undefined;
  const links = await mapInSlices(files, (file) => readDescriptorLink(pid, file));
  if (links.includes(undefined)) return undefined;
  return new Set(links.flatMap((link = "") => /^socket:\[(\d+)\]$/.exec(link)?.[1] ?? []));
}

/**
 * Returns an empty string if the descriptor has been closed, and undefined if it is hidden. In a
 * container, root may be able to list the descriptors of another user's process but not to resolve them.
 */
export function readDescriptorLink(pid: number, file: string): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/fd/${file}`);
  } catch (error) {
    return getErrnoCode(error) === "ENOENT" ? "" : undefined;
  }
}
