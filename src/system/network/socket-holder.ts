import {
  listProcesses,
  type ProcessEntry,
  readProcessName,
  readProcStatusNumbers,
  yieldIfDue,
} from "../processes/processes.ts";
import { readSocketInodes, type SocketTableRow } from "./socket-table.ts";

interface HolderSearch {
  readonly holder?: ProcessEntry;
  /** The processes of the socket's user whose descriptors are hidden, newest first. */
  readonly candidates: readonly ProcessEntry[];
}

export interface SocketHolder {
  /** The name of the program, if it is known. */
  readonly program?: string | undefined;
  /** Names the holder in messages, such as `prometheus (PID 812)`. */
  readonly label: string;
}

/** A service's user runs few programs. Those of root or of a person are too many to be of help. */
const maxNamedCandidates = 3;

/**
 * Looks for the process that has a socket open. Only a privileged user can see the sockets of another
 * user's processes, so the result may have only candidates.
 */
export async function findSocketHolder(
  { inode, uid }: SocketTableRow,
  processes: readonly ProcessEntry[],
): Promise<HolderSearch> {
  const newestFirst = processes.toSorted((a, b) => b.startTicks - a.startTicks || b.pid - a.pid);
  const candidates: ProcessEntry[] = [];
  for (const entry of newestFirst) {
    await yieldIfDue();
    // A socket belongs to the file system UID of its creator, which is the last of the four UIDs.
    if (readProcStatusNumbers(entry.pid, "Uid").at(-1) !== uid) continue;
    const inodes = await readSocketInodes(entry.pid);
    if (inodes?.has(inode)) return { holder: entry, candidates: [] };
    if (inodes === undefined) candidates.push(entry);
  }
  return { candidates };
}

/** Names the holder of a socket as precisely as this user's privileges allow. */
export async function describeSocketHolder(socket: SocketTableRow): Promise<SocketHolder> {
  const { candidates, holder } = await findSocketHolder(socket, await listProcesses());
  if (holder !== undefined) {
    const program = await readProcessName(holder.pid);
    return { program, label: `${program} (PID ${holder.pid})` };
  }
  const label = `a local process of user ${socket.uid}`;
  const samples = [...new Map(candidates.map(({ name, pid }) => [name, pid])).values()];
  if (samples.length === 0 || samples.length > maxNamedCandidates) return { label };
  const programs = await Promise.all(samples.map(readProcessName));
  return {
    program: programs.length === 1 ? programs[0] : undefined,
    label: `${label} (probably ${programs.sort().join(" or ")})`,
  };
}
