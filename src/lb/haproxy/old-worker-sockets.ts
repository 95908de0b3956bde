import { OperatorError } from "../../base/errors.js";
import { readListeningSockets } from "../../system/listening-sockets.js";
import { filterConnectionsTo, listTcpConnections } from "../../system/tcp-connections.js";
import { destroyTcpConnections } from "../destroy-connections.js";
import type { OldWorker, OldWorkerActivity, OldWorkerServer } from "./old-worker.js";

/**
 * An old worker that is inspected through its TCP sockets, because there is no master CLI. Idle
 * connections to a server count as sessions until HAProxy closes them, which takes a few seconds.
 */
export class SocketOldWorker implements OldWorker {
  readonly pid: number;

  constructor(pid: number) {
    this.pid = pid;
  }

  async listServers(): Promise<undefined> {
    return undefined;
  }

  async readActivity(): Promise<OldWorkerActivity> {
    const { clients, outgoing } = await this.#listConnections();
    return {
      countSessions: (server) => filterConnectionsTo(outgoing, server).length,
      // A client whose request is in flight has an outgoing connection.
      hasWaitingClients: () => clients.length > outgoing.length,
      sessionCount: outgoing.length,
    };
  }

  async closeSessions(server: OldWorkerServer): Promise<void> {
    const { outgoing } = await this.#listConnections();
    await destroyTcpConnections(filterConnectionsTo(outgoing, server));
  }

  /** The sockets do not show which clients are waiting, unless all of them are. */
  async closeWaitingClients(): Promise<void> {
    const { clients, outgoing } = await this.#listConnections();
    if (outgoing.length === 0) await destroyTcpConnections(clients);
  }

  async isLocal(): Promise<boolean> {
    return true;
  }

  async #listConnections() {
    const connections = await listTcpConnections([this.pid]);
    if (connections === undefined)
      throw new OperatorError(`cannot list the connections of old HAProxy worker ${this.pid}`);
    const ports = new Set((await readListeningSockets(this.pid))?.map(({ port }) => port));
    return {
      // Connections without a PID may belong to the current worker.
      clients: connections.filter(({ local, pid }) => ports.has(local.port) && pid !== undefined),
      outgoing: connections.filter(({ local }) => !ports.has(local.port)),
    };
  }
}
