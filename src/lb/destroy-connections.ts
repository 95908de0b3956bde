import { formatHostPort } from "../base/address.js";
import { type Millis, seconds } from "../base/units.js";
import type { SocketTableRow } from "../system/socket-table.js";
import { listNamespaceConnections } from "../system/tcp-connections.js";
import { runProgram } from "./run-program.js";

/** Maximum number of connections per run of `ss`, which limits the size of its filter. */
const batchSize = 100;

const timeout: Millis = seconds(2);

/**
 * Asks the kernel to reset individual TCP connections of another process, using `ss --kill`.
 *
 * This needs iproute2, CAP_NET_ADMIN and a kernel with CONFIG_INET_DIAG_DESTROY, and it only
 * reaches the network namespace of this process. `ss` exits with status 0 even if it closed
 * nothing, so the caller must list the connections again to learn the result.
 */
export async function destroyTcpConnections(targets: readonly SocketTableRow[]): Promise<void> {
  // The addresses of a connection in another namespace may match an unrelated one in ours.
  const local = new Set((await listNamespaceConnections("self"))?.map(({ inode }) => inode));
  const connections = targets.filter(({ inode }) => local.has(inode));
  for (let start = 0; start < connections.length; start += batchSize) {
    const filter = connections
      .slice(start, start + batchSize)
      .map(({ local, remote }) => {
        const [from, to] = [local, remote].map(({ ip, port }) => formatHostPort(ip, port));
        return `( src ${from} and dst ${to} )`;
      })
      .join(" or ");
    const argv = ["ss", "--kill", "--tcp", "--numeric", ...filter.split(" ")];
    const { failure } = await runProgram(argv, { timeout });
    if (failure !== undefined) return;
  }
}
