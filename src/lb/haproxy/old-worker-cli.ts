import { OperatorError } from "../../base/errors.js";
import type { ProcessEntry } from "../../system/processes.js";
import { listTcpConnections } from "../../system/tcp-connections.js";
import { destroyTcpConnections } from "../destroy-connections.js";
import type { OldWorker, OldWorkerActivity, OldWorkerServer } from "./old-worker.js";
import { getShowInfoField, parseServerAddresses, parseStatRows } from "./responses.js";
import { type MasterSocket, type RuntimeApi, WorkerNotFoundError } from "./sockets.js";

/** A line of `show sess`. */
interface Session {
  readonly id: string;
  readonly frontend: string;
  /** Undefined until the request has been routed to a backend. */
  readonly backend: string | undefined;
  readonly server: string | undefined;
  /** The client's file descriptor, which the streams of an HTTP/2 connection share. */
  readonly client: string;
}

/** Returns false if a frontend is known to send no requests to a backend. */
export type RouteTest = (frontend: string, backend: string) => boolean;

const activityCommands = ["show info", "show stat -1 1 -1", "show sess"];

/** An old worker that is reached through the master CLI. */
export class CliOldWorker implements OldWorker {
  readonly pid: number;
  readonly findProcess: () => Promise<ProcessEntry | undefined>;
  readonly #master: Pick<MasterSocket, "state">;
  readonly #socket: RuntimeApi;
  readonly #canRouteTo: RouteTest;
  /** The worker's servers, which no longer change once it is stopping. */
  #servers: readonly OldWorkerServer[] | undefined;

  constructor(
    pid: number,
    master: Pick<MasterSocket, "state" | "worker">,
    canRouteTo: RouteTest,
    findProcess: OldWorker["findProcess"],
  ) {
    this.findProcess = findProcess;
    this.pid = pid;
    this.#master = master;
    this.#socket = master.worker(pid);
    this.#canRouteTo = canRouteTo;
  }

  async listServers(): Promise<readonly OldWorkerServer[]> {
    if (this.#servers !== undefined) return this.#servers;
    const responses = await this.#query([...activityCommands, "show servers state"]);
    if (responses === undefined) return [];
    const activity = this.#parseActivity(responses);
    const servers = parseServerAddresses(responses.at(-1) ?? "");
    if (!isStopping(responses[0])) return servers;
    this.#servers = servers.filter(
      (server) => !server.isInMaintenance || activity.countSessions(server) > 0,
    );
    return this.#servers;
  }

  async readActivity(): Promise<OldWorkerActivity> {
    const responses = await this.#query(activityCommands);
    if (responses !== undefined) return this.#parseActivity(responses);
    return { countSessions: () => 0, hasWaitingClients: () => false, sessionCount: 0 };
  }

  async closeSessions({ backend, name }: OldWorkerServer): Promise<void> {
    const [response = ""] = await this.#socket.send(["show sess"]);
    const sessions = parseSessions(response).filter(
      (session) => session.backend === backend && session.server === name,
    );
    // Unlike `shutdown sessions server`, this command works on a stopped backend.
    await this.#socket.send(sessions.map(({ id }) => `shutdown session ${id}`));
  }

  /**
   * HAProxy has no command that closes a connection without a session, so reset it through the
   * kernel.
   */
  async closeWaitingClients(backend: string): Promise<void> {
    const entry = await this.findProcess();
    if (entry === undefined) return;
    const connections = (await listTcpConnections([entry.pid])) ?? [];
    const [files = "", sessions = ""] = await this.#socket.send(["show fd", "show sess"]);
    const busy = listBusyClients(parseSessions(sessions), backend);
    const clients = files.matchAll(/^\s*(\d+) :.* back=0 .* lport=(\d+) rport=(\d+) fe=(\S+)/gm);
    const waiting = new Set(
      [...clients]
        .filter(
          ([, fd = "", , , frontend = ""]) => !busy.has(fd) && this.#canRouteTo(frontend, backend),
        )
        .map(([, , localPort, remotePort]) => `${localPort} ${remotePort}`),
    );
    await destroyTcpConnections(
      connections.filter(({ local, remote }) => waiting.has(`${local.port} ${remote.port}`)),
    );
  }

  async isNewest(): Promise<boolean> {
    return (await this.#master.state()).worker === this.pid;
  }

  /** Returns undefined if the worker has exited. */
  async #query(commands: readonly string[]): Promise<readonly string[] | undefined> {
    try {
      return await this.#socket.send(commands);
    } catch (error) {
      if (error instanceof WorkerNotFoundError) return undefined;
      throw error;
    }
  }

  #parseActivity([info = "", stat = "", response = ""]: readonly string[]): OldWorkerActivity {
    const sessions = parseSessions(response);
    // The list always includes the session of the command itself.
    if (sessions.length === 0 || !stat.startsWith("# "))
      throw new OperatorError(`old HAProxy worker ${this.pid} did not list its sessions`);
    const frontends = parseStatRows(stat, ["pxname", "scur"]);
    const counts = new Map<string, number>();
    for (const { backend, server } of sessions) {
      const key = `${backend}/${server}`;
      counts.set(key, (counts.get(key) ?? 0) + 1);
    }
    const hasWaitingClients = (backend: string): boolean => {
      const busy = [...listBusyClients(sessions, backend).values()];
      return frontends.some(
        ({ pxname, scur }) =>
          Number(scur) > busy.filter((frontend) => frontend === pxname).length &&
          this.#canRouteTo(pxname, backend),
      );
    };
    return {
      countSessions: ({ backend, name }) => counts.get(`${backend}/${name}`) ?? 0,
      // A worker that is not stopping yet still accepts connections.
      hasWaitingClients: (backend) => !isStopping(info) || hasWaitingClients(backend),
      sessionCount: sessions.filter(({ frontend }) => frontend !== "GLOBAL").length,
    };
  }
}

function isStopping(info = ""): boolean {
  return getShowInfoField(info, "Stopping") === "1";
}

function parseSessions(response: string): readonly Session[] {
  const lines = response.matchAll(/^(0x[0-9a-f]+): .*? fe=(\S+) be=(\S+) srv=(\S+) (.*)$/gm);
  return [...lines].map(([, id = "", frontend = "", backend, server, rest = ""]) => ({
    id,
    frontend,
    backend: backend === "<NONE>" ? undefined : backend,
    server: server === "<none>" ? undefined : server,
    client: /\bfd=(\d+)/.exec(rest)?.[1] ?? id,
  }));
}

/**
 * Returns the frontend of each client connection whose request has a server or was routed to a
 * backend other than `backend`.
 */
function listBusyClients(
  sessions: readonly Session[],
  backend: string,
): ReadonlyMap<string, string> {
  const isRouted = (session: Session): boolean =>
    session.server !== undefined || (session.backend ?? backend) !== backend;
  return new Map(sessions.filter(isRouted).map(({ client, frontend }) => [client, frontend]));
}
