import { readdir, readlink } from "node:fs/promises";
import { connect, createServer, type ListenOptions, type NetConnectOpts } from "node:net";
import { formatIp } from "../base/address.js";
import { longestTimer } from "../base/units.js";
import { familyOf, procText } from "./processes.js";
import { schedule } from "./timers.js";

/** A TCP socket that waits for connections. */
export interface ListeningSocket {
  /** As text; `0.0.0.0` and `::` are all addresses. */
  readonly ip: string;
  readonly port: number;
  /** Of the socket: by it the process is found. */
  readonly inode: string;
}

export type PortListening = "yes" | "loopback" | "no" | "unknown";

/** A longer list of ports would not help the operator. */
const maxOthers = 16;

/** What listens on this machine, as the network namespace of a process shows it; undefined where that cannot be told. */
export async function readListeners(
  pid: number | "self" = "self",
): Promise<readonly ListeningSocket[] | undefined> {
  const tables = ["tcp", "tcp6"].map((name) => procText(`${pid}/net/${name}`));
  const [four, six] = await Promise.all(tables);
  if (four === undefined) return undefined;
  return [...parseListeners(four), ...parseListeners(six ?? "")];
}

/** The sockets in the state LISTEN of `/proc/net/tcp` or `/proc/net/tcp6` (proc(5)). */
export function parseListeners(text: string): readonly ListeningSocket[] {
  return text.split("\n").flatMap((line) => {
    const [, where = "", , state, , , , , , inode = ""] = line.trim().split(/\s+/);
    const [hex = "", port = ""] = where.split(":");
    if (state !== "0A" || !/^([0-9A-F]{8}|[0-9A-F]{32})$/.test(hex)) return [];
    // Words of four bytes in the order of the machine, which is little-endian wherever Node.js runs.
    const ip = formatIp(Buffer.from(hex, "hex").swap32());
    return [{ ip, port: Number.parseInt(port, 16), inode }];
  });
}

/** Whether others reach something at a port, or at which ones else. */
export function portStateOf(
  listeners: readonly ListeningSocket[] | undefined,
  port: number,
): { port: number; listens: PortListening; others: readonly number[] } {
  if (listeners === undefined) return { port, listens: "unknown", others: [] };
  const own = listeners.filter((one) => one.port === port);
  const listens = own.length === 0 ? "no" : own.every(isOnLoopback) ? "loopback" : "yes";
  const others = new Set(listeners.filter((one) => !isOnLoopback(one)).map((one) => one.port));
  others.delete(port);
  const sorted = [...others].sort((one, other) => one - other);
  return { port, listens, others: sorted.slice(0, maxOthers) };
}

/** Those that would take a connection to `ip`. */
export function listenersAt(
  listeners: readonly ListeningSocket[],
  ip: string,
): readonly ListeningSocket[] {
  return listeners.filter((one) => one.ip === ip || one.ip === "0.0.0.0" || one.ip === "::");
}

function isOnLoopback({ ip }: ListeningSocket): boolean {
  // Only 127.0.0.1 itself: the other addresses of its net are where tests and demos put machines.
  return ip === "127.0.0.1" || ip === "::1";
}

export interface Owner {
  readonly pid: number;
  /** Of its program. */
  readonly name: string;
}

/** The process that has a socket; undefined if that is not for us to see. */
export async function ownerOf({ inode }: ListeningSocket): Promise<Owner | undefined> {
  const pids = await readdir("/proc").catch((): string[] => []);
  for (const pid of pids.map(Number).filter(Number.isSafeInteger)) {
    if (!(await socketsOf(pid))?.has(inode)) continue;
    const name = (await procText(`${pid}/comm`)) ?? "?";
    return { pid, name: name.trim() };
  }
  return undefined;
}

/** At most so many processes of one application are looked into. */
const mostProcesses = 256;

/** What a process and its children listen on; undefined where the system does not tell, as of other users. */
export async function listenersOf(pid: number): Promise<readonly ListeningSocket[] | undefined> {
  const family = await familyOf(pid, mostProcesses);
  const [listeners, ...sockets] = await Promise.all([readListeners(), ...family.map(socketsOf)]);
  if (sockets.includes(undefined)) return undefined;
  return listeners?.filter(({ inode }) => sockets.some((own) => own?.has(inode)));
}

/** Whether a process waits for connections; undefined if that is not for us to see. */
export async function isListening(pid: number): Promise<boolean | undefined> {
  const [listeners, sockets] = await Promise.all([readListeners(pid), socketsOf(pid)]);
  return sockets && listeners?.some(({ inode }) => sockets.has(inode));
}

/** The inodes of the sockets that a process has open; undefined if they are not for us to see. */
async function socketsOf(pid: number): Promise<ReadonlySet<string> | undefined> {
  const folder = `/proc/${pid}/fd`;
  const files = await readdir(folder).catch(() => undefined);
  if (files === undefined) return undefined;
  // In a container root may list the files of another user's process, but not see what they are.
  const links = await Promise.all(
    files.map((file) =>
      readlink(`${folder}/${file}`).catch((error: NodeJS.ErrnoException) =>
        error.code === "ENOENT" ? "" : undefined,
      ),
    ),
  );
  if (links.includes(undefined)) return undefined;
  return new Set(links.flatMap((link = "") => /^socket:\[(\d+)\]$/.exec(link)?.[1] ?? []));
}

/** Listens for a moment. Gives the system's code if that fails, such as `EADDRINUSE`. */
export function tryListening(address: ListenOptions): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once("error", ({ code }: NodeJS.ErrnoException) => resolve(code ?? "unknown"));
    server.listen({ ...address, exclusive: true }, () => server.close(() => resolve(undefined)));
  });
}

/** Connects for a moment, and sends nothing. Gives the error if that fails, or takes longer than `limit`. */
export async function tryConnecting(to: NetConnectOpts, limit = longestTimer): Promise<unknown> {
  const socket = connect(to);
  const cancel = schedule(limit, () => socket.destroy(new Error(`no answer in ${limit} ms`)));
  const fault = await new Promise((resolve) => socket.on("connect", resolve).on("error", resolve));
  cancel();
  socket.destroy();
  return fault;
}
