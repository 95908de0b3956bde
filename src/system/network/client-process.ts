import type { Socket } from "node:net";
import { formatIp, parseScopedIp } from "../../base/cluster/address.ts";
import {
  listChildProcessesSync,
  listProcesses,
  listProcessTree,
  type ProcessEntry,
} from "../processes/processes.ts";
import { isAmbiguousUid } from "../processes/user-namespace.ts";
import { findSocketHolder } from "./socket-holder.ts";
import {
  parseSocketTable,
  readSocketTable,
  type SocketAddress,
  type SocketTableRow,
  tcpStates,
} from "./socket-table.ts";

/** A client may close its sending side right after its request. */
const clientStates = [tcpStates.established, tcpStates.finWait1, tcpStates.finWait2];

/**
 * Returns the process that holds the other end of an accepted TCP connection, or undefined if /proc
 * does not show it, for example because it is in another network namespace. The host's processes are
 * listed only if it does not descend from one of `likelyAncestors`.
 *
 * Only a privileged user can see the sockets of another user's processes. Without that privilege,
 * the result is the newest process of the user that owns the socket, so it must not decide access.
 */
export async function findClientProcess(
  socket: Socket,
  likelyAncestors: readonly number[],
): Promise<ProcessEntry | undefined> {
  const row = await findClientSocket(socket);
  if (row === undefined) return undefined;
  const trees = likelyAncestors.map((pid) => listProcessTree(pid, listChildProcessesSync));
  const { holder } = await findSocketHolder(row, (await Promise.all(trees)).flat());
  if (holder !== undefined) return holder;
  const found = await findSocketHolder(row, await listProcesses());
  return found.holder ?? found.candidates[0];
}

/** Returns the user who holds the other end of an accepted TCP connection, if /proc shows it. */
export async function findClientUid(socket: Socket): Promise<number | undefined> {
  const row = await findClientSocket(socket);
  // The kernel lists a socket that its process has closed as root's.
  if (row === undefined || row.inode === "0") return undefined;
  return isAmbiguousUid(row.uid) ? undefined : row.uid;
}

async function findClientSocket(socket: Socket): Promise<SocketTableRow | undefined> {
  const { localAddress = "", localPort, remoteAddress = "", remotePort } = socket;
  if (remotePort === undefined) return undefined;
  // A proxy's host can have 100,000 sockets, so only the lines that mention the port are parsed.
  const port = `:${remotePort.toString(16).toUpperCase().padStart(4, "0")} `;
  const lines = (await readSocketTable("self"))?.split("\n").filter((line) => line.includes(port));
  return parseSocketTable(lines?.join("\n") ?? "", clientStates).find(
    ({ local, remote }) =>
      isAddress(local, remoteAddress, remotePort) && isAddress(remote, localAddress, localPort),
  );
}

function isAddress(address: SocketAddress, text: string, port: number | undefined): boolean {
  const ip = parseScopedIp(text);
  return address.port === port && ip !== undefined && address.ip === formatIp(ip);
}
