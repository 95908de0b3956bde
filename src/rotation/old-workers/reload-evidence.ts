// Recognises the reload of a proxy that cannot be queried, from the process table.
//
// HAProxy, nginx and similar proxies start new workers for each configuration. A process that has
// appeared since a change began and that listens on a port is a new worker if it has a parent or a
// sibling of the same name. The siblings that no longer listen are the old workers. That excludes
// servers that merely fork for each client, or that add workers under load.
//
// The sockets of another user's process are hidden, so its name then has to be that of a known proxy.
import { groupBy, weakMemoize } from "../../base/collections.ts";
import {
  hasListeningSocket,
  readListeningSockets,
} from "../../system/network/listening-sockets.ts";
import { sharesNetwork } from "../../system/processes/namespaces.ts";
import { isKnownProxy, type ProcessEntry } from "../../system/processes/processes.ts";
import { defersSignal } from "./master-signals.ts";

export type Process = Pick<ProcessEntry, "id" | "name" | "pid" | "ppid">;

/** What the system shows about a process, apart from its entry in the process table. */
export interface ProcessProbe {
  /** Whether the process may be the proxy at all. */
  isCandidate(process: Process): Promise<boolean>;
  /** Whether the process has a listening socket, or undefined if its sockets are hidden. */
  isListening(process: Process): Promise<boolean | undefined>;
  /** Whether a master process is loading its configuration. */
  isLoading(pid: number): boolean;
}

export type ReloadEvidence =
  | { readonly kind: "none" | "loading" }
  | { readonly kind: "reloaded"; readonly oldWorkers: readonly Process[] };

/**
 * Returns a probe for one observation, which inspects each process at most once. It considers the
 * processes in this network namespace, because the others belong to other containers.
 */
export function createLocalProbe(isProxy?: (process: Process) => Promise<boolean>): ProcessProbe {
  let listeners: ReturnType<typeof readListeningSockets> | undefined;
  const readListeners = () => {
    listeners ??= readListeningSockets();
    return listeners;
  };
  return {
    // Another balancer's proxy is likely to reload at the same time, for the same member.
    isCandidate: weakMemoize(
      async (it: Process) => sharesNetwork(it.pid) === true && ((await isProxy?.(it)) ?? true),
    ),
    isListening: weakMemoize(({ pid }: Process) => hasListeningSocket(pid, readListeners)),
    // nginx reloads on SIGHUP, but blocks all of its signals meanwhile.
    isLoading: (pid) => defersSignal(pid, "SIGUSR2"),
  };
}

/** Returns what `processes` show about a change, before which only `previousPids` were running. */
export async function findReloadEvidence(
  processes: readonly Process[],
  previousPids: ReadonlySet<number>,
  probe: ProcessProbe,
): Promise<ReloadEvidence> {
  const isNew = ({ pid }: Process): boolean => !previousPids.has(pid);
  const newNames = new Set(processes.filter(isNew).map(({ name }) => name));
  const relevant = processes.filter(({ name }) => newNames.has(name) || isKnownProxy(name));
  const previousNames = new Map(relevant.map((it) => [it.pid, isNew(it) ? undefined : it.name]));
  const reloads: Process[][] = [];
  for (const siblings of groupBy(relevant, ({ ppid, name }) => `${ppid} ${name}`).values()) {
    const [{ name, ppid }] = siblings;
    const hasMaster = previousNames.get(ppid) === name;
    const hasPredecessor = hasMaster || !siblings.every(isNew);
    const isKnown = isKnownProxy(name);
    if (!isKnown && !hasPredecessor) continue;
    // `haproxy -sf` replaces processes that have another parent, such as the previous master.
    const isReplacement = isKnown && !hasMaster && siblings.some(isNew);
    const related = isReplacement ? listChildless(relevant, name) : siblings;
    const isLoading = isKnown && hasMaster && probe.isLoading(ppid);
    if (isLoading && (await filterAsync(related, probe.isCandidate)).length > 0)
      return { kind: "loading" };
    const isListening = async (it: Process): Promise<boolean> =>
      (await probe.isCandidate(it)) &&
      ((await probe.isListening(it)) ?? (isKnown && hasPredecessor && isNew(it)));
    // The earlier processes may be numerous, and matter only once there is a new worker.
    const started = await filterAsync(related.filter(isNew), isListening);
    if (started.length === 0) continue;
    const others = related.filter((it) => !started.includes(it));
    if ((await filterAsync(others, isListening)).length === 0)
      reloads.push(await filterAsync(others, probe.isCandidate));
  }
  return reloads.length === 0
    ? { kind: "none" }
    : { kind: "reloaded", oldWorkers: [...new Set(reloads.flat())] };
}

/** Returns the processes with this name that are not the master of another. */
function listChildless(processes: readonly Process[], name: string): readonly Process[] {
  const named = processes.filter((process) => process.name === name);
  const masters = new Set(named.map(({ ppid }) => ppid));
  return named.filter(({ pid }) => !masters.has(pid));
}

/** Returns the `processes` that satisfy `predicate`, inspecting one at a time. */
export async function filterAsync(
  processes: readonly Process[],
  predicate: (process: Process) => Promise<boolean>,
): Promise<Process[]> {
  const selected: Process[] = [];
  for (const process of processes) if (await predicate(process)) selected.push(process);
  return selected;
}
