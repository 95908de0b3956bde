import { OperatorError } from "../../base/errors.js";
import { readListeningSockets } from "../../system/listening-sockets.js";
import { readInnerPid } from "../../system/namespaces.js";
import type { ProcessEntry } from "../../system/processes.js";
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
  readonly #process: ProcessEntry;
  readonly #kernel: typeof systemKernel;

  constructor(process: ProcessEntry, kernel = systemKernel) {
    this.pid = readInnerPid(process.pid);
    this.#process = process;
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

  async findProcess(): Promise<ProcessEntry> {
    return this.#process;
  }

  async isNewest(): Promise<boolean> {
    const { pid } = this.#process;
    return (await findProcessTree(pid))?.workers[0] === pid;
  }

  async #listConnections() {
    const { pid } = this.#process;
    const connections = await this.#kernel.listTcpConnections([pid]);
    if (connections === undefined)
      throw new OperatorError(`cannot list the connections of old HAProxy worker ${this.pid}`);
    const ports = new Set((await readListeningSockets(pid))?.map(({ port }) => port));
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
