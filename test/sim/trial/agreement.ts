import { type Address, formatAddress, sameAddress } from "#base/address.js";
import type { SimProcess } from "#sim/process.js";
import type { WorldNode } from "#sim/world.js";
import type { Member } from "../../../src/base/member.js";
import { identityOf } from "./checkers.js";
import type { Saying } from "./operator.js";
import type { Watch } from "./watch.js";

/** The actual cluster state, to which all views must converge. */
interface Expectation {
  /** The processes that are up and not leaving. */
  readonly here: readonly SimProcess[];
  readonly nodes: readonly WorldNode[];
  readonly tags: ReadonlyMap<SimProcess, ReadonlyMap<string, string>>;
}

/**
 * Describes the first view that differs from the actual state or from another view, or returns
 * undefined if all agree. Live members must be alive with the right address and tags. Departed
 * members must have the same status in every view that knows them.
 */
export function disagreement({ here, nodes, tags }: Expectation): string | undefined {
  const processes = new Map(here.map((process) => [process.name, process]));
  if (processes.size < here.length) return twins(here);
  const gone = new Map<string, { viewer: string; status: string }>();
  for (const viewer of here) {
    const view = new Map(viewer.serf.members().map((member) => [member.name, member]));
    for (const name of new Set(nodes.map((node) => node.name))) {
      const process = processes.get(name);
      const member = view.get(name);
      const text =
        process === undefined
          ? describeGone(viewer.name, member, gone)
          : describeHere(member, process, tags.get(process) ?? new Map());
      if (text !== undefined) return `${viewer.name} holds ${name} ${text}`;
    }
  }
  return undefined;
}

function twins(here: readonly SimProcess[]): string {
  const counts = new Map<string, number>();
  for (const { name } of here) counts.set(name, (counts.get(name) ?? 0) + 1);
  return [...counts]
    .filter(([, count]) => count > 1)
    .map(([name, count]) => `${count} processes have the name ${name}`)
    .join(", ");
}

function describeHere(
  member: Member | undefined,
  process: SimProcess,
  tags: ReadonlyMap<string, string>,
): string | undefined {
  if (member === undefined) return "for unknown, and it is here";
  if (member.status !== "alive") return `for ${member.status}, and it is here`;
  if (!sameAddress(member.address, process.address)) return "to be elsewhere than it is";
  for (const [tag, value] of tags) {
    if (member.tags.get(tag) !== value) {
      return `to have tag ${tag}=${member.tags.get(tag) ?? ""}, it is ${value}`;
    }
  }
  return undefined;
}

function describeGone(
  viewer: string,
  member: Member | undefined,
  said: Map<string, { viewer: string; status: string }>,
): string | undefined {
  if (member === undefined) return undefined;
  const { name, status } = member;
  if (status !== "failed" && status !== "left") return `for ${status}, and it is gone`;
  const first = said.get(name);
  if (first === undefined) said.set(name, { viewer, status });
  else if (first.status !== status) return `for ${status}, ${first.viewer} for ${first.status}`;
  return undefined;
}

/**
 * Describes a user event that some live member received but an eligible member did not. Events that
 * have dropped out of the event buffer are exempt.
 */
export function unheard(
  here: readonly SimProcess[],
  said: readonly Saying[],
  { lives }: Watch,
  eventBuffer: number,
): string | undefined {
  const latest = Math.max(0, ...here.map(({ serf }) => serf.stats().eventTime));
  for (const { coalesce, listeners, ltime, name, text } of said) {
    const heard = (process: SimProcess) => {
      const delivery = lives.get(process)?.delivery;
      return (
        delivery?.wasTold(identityOf(name, text)) ||
        (coalesce && delivery?.wasToldSince(name, ltime))
      );
    };
    if (ltime < latest - eventBuffer || !here.some(heard)) continue;
    const missed = listeners.find((process) => process.up && !heard(process));
    if (missed !== undefined) return `${missed.name} was not told ${name}`;
  }
  return undefined;
}

/**
 * Describes a member whose broadcast queues have not drained, which they must once the cluster is
 * idle.
 */
export function unsaid(here: readonly SimProcess[]): string | undefined {
  if (here.length < 2) return undefined;
  for (const { name, serf } of here) {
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
export function acquainted(
  processes: readonly SimProcess[],
  remembers: (process: SimProcess) => boolean = () => true,
): SimProcess[][] {
  const groupOf = new Map<SimProcess, SimProcess[]>(
    processes.map((process) => [process, [process]]),
  );
  const byPlace = new Map(processes.map((process) => [placeOf(process), process]));
  for (const process of processes) {
    const view = new Map(process.serf.members().map((member) => [member.name, member]));
    const known = [...view.values()].filter(({ status }) => status !== "left");
    const alive = remembers(process) ? process.recovered?.alive : undefined;
    const remembered = Array.from(alive ?? [], ([name, address]) => ({ name, address })).filter(
      ({ name }) => !view.has(name),
    );
    for (const place of [...known, ...remembered].map(placeOf)) {
      const other = byPlace.get(place);
      if (other !== undefined) unite(groupOf, process, other);
    }
  }
  return [...new Set(groupOf.values())];
}

function placeOf({ address, name }: { readonly address: Address; readonly name: string }): string {
  return `${name} ${formatAddress(address)}`;
}

function unite(groupOf: Map<SimProcess, SimProcess[]>, one: SimProcess, other: SimProcess): void {
  const [group, joining] = [groupOf.get(one), groupOf.get(other)];
  if (group === undefined || joining === undefined || group === joining) return;
  for (const process of joining) {
    group.push(process);
    groupOf.set(process, group);
  }
}
