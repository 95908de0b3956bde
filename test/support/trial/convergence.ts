import { type Address, formatAddress, isSameAddress } from "../../../src/base/cluster/address.ts";
import type { Member } from "../../../src/base/cluster/member.ts";
import type { SimNode } from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import { getEventKey } from "./checkers.ts";
import type { InvariantMonitor } from "./invariant-monitor.ts";
import type { SentEvent } from "./operator.ts";

/** The actual cluster state, to which all views must converge. */
interface ActualState {
  /** The processes that are up and not leaving. */
  readonly live: readonly SimProcess[];
  readonly nodes: readonly SimNode[];
  readonly tags: ReadonlyMap<SimProcess, ReadonlyMap<string, string>>;
}

/**
 * Describes the first view that differs from the actual state or from another view, or returns
 * undefined if all agree. Live members must be alive with the right address and tags. Departed
 * members must have the same status in every view that knows them.
 */
export function findDisagreement({ live, nodes, tags }: ActualState): string | undefined {
  const processes = new Map(live.map((process) => [process.name, process]));
  if (processes.size < live.length) return describeDuplicateNames(live);
  const gone = new Map<string, { viewer: string; status: string }>();
  for (const viewer of live) {
    const view = new Map(viewer.serf.members().map((member) => [member.name, member]));
    for (const name of new Set(nodes.map((node) => node.name))) {
      const process = processes.get(name);
      const member = view.get(name);
      const text =
        process === undefined
          ? describeGoneMismatch(viewer.name, member, gone)
          : describeLiveMismatch(member, process, tags.get(process) ?? new Map());
      if (text !== undefined) return `${viewer.name} holds ${name} ${text}`;
    }
  }
  return undefined;
}

function describeDuplicateNames(live: readonly SimProcess[]): string {
  const counts = new Map<string, number>();
  for (const { name } of live) counts.set(name, (counts.get(name) ?? 0) + 1);
  return [...counts]
    .filter(([, count]) => count > 1)
    .map(([name, count]) => `${count} processes have the name ${name}`)
    .join(", ");
}

function describeLiveMismatch(
  member: Member | undefined,
  process: SimProcess,
  tags: ReadonlyMap<string, string>,
): string | undefined {
  if (member === undefined) return "for unknown, and it is here";
  if (member.status !== "alive") return `for ${member.status}, and it is here`;
  if (!isSameAddress(member.address, process.address)) return "to be elsewhere than it is";
  for (const [tag, value] of tags) {
    if (member.tags.get(tag) !== value) {
      return `to have tag ${tag}=${member.tags.get(tag) ?? ""}, it is ${value}`;
    }
  }
  return undefined;
}

function describeGoneMismatch(
  viewer: string,
  member: Member | undefined,
  firstSeen: Map<string, { viewer: string; status: string }>,
): string | undefined {
  if (member === undefined) return undefined;
  const { name, status } = member;
  if (status !== "failed" && status !== "left") return `for ${status}, and it is gone`;
  const first = firstSeen.get(name);
  if (first === undefined) firstSeen.set(name, { viewer, status });
  else if (first.status !== status) return `for ${status}, ${first.viewer} for ${first.status}`;
  return undefined;
}

/**
 * Describes a user event that some live member received but an eligible member did not. Events that
 * have dropped out of the event buffer are exempt.
 */
export function findUndeliveredEvent(
  live: readonly SimProcess[],
  sentEvents: readonly SentEvent[],
  { processChecks }: InvariantMonitor,
  eventBuffer: number,
): string | undefined {
  const latest = Math.max(0, ...live.map(({ serf }) => serf.stats().eventTime));
  for (const { coalesce, listeners, ltime, name, text } of sentEvents) {
    const hasReceived = (process: SimProcess) => {
      const delivery = processChecks.get(process)?.delivery;
      return (
        delivery?.wasDelivered(getEventKey(name, text)) ||
        (coalesce && delivery?.wasDeliveredSince(name, ltime))
      );
    };
    if (ltime < latest - eventBuffer || !live.some(hasReceived)) continue;
    const missed = listeners.find((process) => process.up && !hasReceived(process));
    if (missed !== undefined) return `${missed.name} was not told ${name}`;
  }
  return undefined;
}

/**
 * Describes a member whose broadcast queues have not drained, which they must once the cluster is
 * idle.
 */
export function findUndrainedQueue(live: readonly SimProcess[]): string | undefined {
  if (live.length < 2) return undefined;
  for (const { name, serf } of live) {
    const { eventQueue, intentQueue, queryQueue } = serf.stats();
    const waiting = serf.queuedBroadcasts + eventQueue + intentQueue + queryQueue;
    if (waiting > 0) return `${name} still has ${waiting} messages to gossip`;
  }
  return undefined;
}

/**
 * Groups processes into connected components by whether they know of each other. Only an operator
 * can merge two components, because members neither look for a peer that has left nor find one that
 * has moved. While `remembers` is true for a process, the members in its snapshot count as known.
 */
export function findComponents(
  processes: readonly SimProcess[],
  remembers: (process: SimProcess) => boolean = () => true,
): SimProcess[][] {
  const componentByProcess = new Map<SimProcess, SimProcess[]>(
    processes.map((process) => [process, [process]]),
  );
  const byIdentity = new Map(processes.map((process) => [formatIdentity(process), process]));
  for (const process of processes) {
    const view = new Map(process.serf.members().map((member) => [member.name, member]));
    const known = [...view.values()].filter(({ status }) => status !== "left");
    const alive = remembers(process) ? process.recovered?.alive : undefined;
    const remembered = Array.from(alive ?? [], ([name, address]) => ({ name, address })).filter(
      ({ name }) => !view.has(name),
    );
    for (const identity of [...known, ...remembered].map(formatIdentity)) {
      const peer = byIdentity.get(identity);
      if (peer !== undefined) mergeComponents(componentByProcess, process, peer);
    }
  }
  return [...new Set(componentByProcess.values())];
}

function formatIdentity({
  address,
  name,
}: {
  readonly address: Address;
  readonly name: string;
}): string {
  return `${name} ${formatAddress(address)}`;
}

function mergeComponents(
  componentByProcess: Map<SimProcess, SimProcess[]>,
  a: SimProcess,
  b: SimProcess,
): void {
  const [component, joining] = [componentByProcess.get(a), componentByProcess.get(b)];
  if (component === undefined || joining === undefined || component === joining) return;
  for (const process of joining) {
    component.push(process);
    componentByProcess.set(process, component);
  }
}
