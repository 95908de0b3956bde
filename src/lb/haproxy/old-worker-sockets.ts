import { OperatorError } from "../../base/errors.js";
import { readListeningSockets } from "../../system/listening-sockets.js";
import {
  filterConnectionsTo,
  listTcpConnections,
  type TcpConnection,
} from "../../system/tcp-connections.js";
import { destroyTcpConnections } from "../destroy-connections.js";
import type { OldWorker, OldWorkerActivity, OldWorkerServer } from "./old-worker.js";
import { findProcessTree } from "./process-table.js";

const systemKernel = { listTcpConnections, destroyTcpConnections };

/**
 * An old worker that is inspected through its TCP sockets, because there is no master CLI. Idle
 * connections to a server count as sessions until HAProxy closes them, which takes a few seconds.
 */
export class SocketOldWorker implements OldWorker {
  readonly pid: number;
  readonly #kernel: typeof systemKernel;

  constructor(pid: number, kernel = systemKernel) {
    this.pid = pid;
    this.#kernel = kernel;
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
    await this.#kernel.destroyTcpConnections(
      filterConnectionsTo(outgoing, server).filter(isAttributed),
    );
  }

  /** The sockets do not show which clients are waiting, unless all of them are. */
  async closeWaitingClients(): Promise<void> {
    const { clients, outgoing } = await this.#listConnections();
    if (outgoing.length === 0) await this.#kernel.destroyTcpConnections(clients);
  }

  async isLocal(): Promise<boolean> {
    return true;
  }

  async isNewest(): Promise<boolean> {
    return (await findProcessTree(this.pid))?.workers[0] === this.pid;
  }

  async #listConnections() {
    const connections = await this.#kernel.listTcpConnections([this.pid]);
    if (connections === undefined)
      throw new OperatorError(`cannot list the connections of old HAProxy worker ${this.pid}`);
    const ports = new Set((await readListeningSockets(this.pid))?.map(({ port }) => port));
    return {
      clients: connections.filter(({ local }) => ports.has(local.port)).filter(isAttributed),
      outgoing: connections.filter(({ local }) => !ports.has(local.port)),
    };
  }
}

/** A connection without a PID may belong to the current worker, so it must never be closed. */
function isAttributed({ pid }: TcpConnection): boolean {
  return pid !== undefined;
}
