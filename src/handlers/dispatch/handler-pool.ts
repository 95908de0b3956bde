import { type Member, memberEventKinds } from "../../base/cluster/member.js";
import type {
  PoolController,
  PoolHandlers,
  PoolProgress,
  PoolServer,
  TargetServer,
} from "../../base/cluster/pool-handlers.js";
import { groupBy } from "../../base/collections.js";
import type { MemberEvent } from "../../serf/events.js";
import type { HandlerId } from "../journal/run-record.js";
import { getPoolServerKey, type PoolChange } from "./applied-servers.js";
import { DepartureIndex, identifyServer } from "./departure-index.js";
import { HandlerOrder } from "./handler-order.js";
import {
  type AnyHandlerSpec,
  type EventHandlerSpec,
  isEventHandlerSpec,
  isStateHandlerSpec,
  matchesStateFilter,
  type StateHandlerSpec,
} from "./handler-spec.js";
import { PoolEventGroup, type PoolEventGroupContext } from "./pool-event-group.js";
import type { PoolGroup } from "./pool-group.js";
import { PoolScript } from "./pool-script.js";
import { PoolStateGroup } from "./pool-state-group.js";
import { type DepartureKind, PoolTarget, toMembers } from "./pool-target.js";
import type { HandlerDeps } from "./script-runner.js";
import type { StateHandlerRunner } from "./state-handlers.js";
import type { HandlerWorkerContext, RetryBackoff } from "./worker-context.js";
import { groupHandlersByWorker } from "./worker-set.js";

type PoolContext = HandlerWorkerContext &
  Pick<HandlerDeps, "hasRestarted" | "journal" | "members" | "self">;

/**
 * Runs the member and state handlers for `-handler-pool`.
 *
 * The load balancer sets the target and reads the progress. In between, each group of scripts works
 * towards the target in a loop of its own, so that no group waits for another's backlog or retries.
 */
export class HandlerPool implements PoolHandlers {
  readonly #context: PoolContext & PoolEventGroupContext;
  readonly #stateHandlers: Pick<StateHandlerRunner, "replace">;
  #controller: PoolController | undefined;
  #specs: readonly AnyHandlerSpec[] = [];
  #eventGroups: readonly PoolEventGroup[] = [];
  #stateGroups: readonly PoolStateGroup[] = [];
  #target: PoolTarget | undefined;
  /** The event for each pending departure. It is fixed, because it selects the script to run. */
  #departures = new Map<string, DepartureKind>();
  /** The state handlers that have been reported for missing their members. */
  readonly #reported = new WeakSet<PoolScript>();
  #hasReportedUnselected = false;
  #isStopped = false;

  /** `stateHandlers` takes the state handlers whose filter no server of the pool can match. */
  constructor(context: PoolContext, stateHandlers: Pick<StateHandlerRunner, "replace">) {
    this.#stateHandlers = stateHandlers;
    this.#context = {
      ...context,
      order: new HandlerOrder(context, (script) => findGroup(this.#eventGroups, script)),
      getTarget: () => this.#target,
      getDepartureKind: (server) => this.#getDepartureKind(server),
      onLateDepartures: (script, servers) => this.#repeatDepartures(script, servers),
      controller: {
        isPaused: () => this.#isStopped || this.#controller?.isPaused() !== false,
        onChange: () => this.#controller?.onChange(),
        onRunStart: (departures) => this.#controller?.onRunStart(departures) ?? (() => {}),
      },
    };
  }

  /** The members in rotation, or undefined until the balancer has warmed up. */
  get members(): readonly Member[] | undefined {
    return this.#target && toMembers(this.#target.wanted);
  }

  attach(controller: PoolController): void {
    this.#controller = controller;
    this.#assign(this.#specs);
    if (this.#target !== undefined) return;
    for (const script of this.#scripts) script.applied.inherit(script.select(controller.restored));
  }

  /** Replaces the handlers. A new script receives every join, and the pending departures. */
  setHandlers(specs: readonly AnyHandlerSpec[]): void {
    this.#assign(specs);
    this.#controller?.onChange();
  }

  setTarget(servers: readonly TargetServer[]): void {
    const members = this.#context.members() ?? [];
    const target = new PoolTarget(servers, members, this.#listServers(), this.#target);
    const inheritedJoins = this.#context.hasRestarted() ? target.initialJoins : [];
    for (const script of this.#scripts) {
      script.applied.assume(script.select(target.inheritedDrains));
      script.applied.inherit(script.select(inheritedJoins));
    }
    this.#target = target;
    this.#departures = new Map(
      Array.from(this.#indexPending("departure"), ([key, server]) => [
        key,
        this.#getDepartureKind(server),
      ]),
    );
    for (const group of this.#groups) {
      group.repeatUnhiddenDepartures();
      group.loop.wake();
    }
    this.#context.order.notify();
  }

  readProgress(): PoolProgress {
    const errors = this.#groups.flatMap((group) => group.listErrors());
    const retryTimes = this.#groups.flatMap(({ loop }) => loop.backoff?.until ?? []);
    return {
      servers: this.#listServers(),
      isApplied: this.#scripts.every((script) => this.#listChanges(script).length === 0),
      error:
        errors.length === 0
          ? undefined
          : `${errors.join("; ")}; see "gossipd handlers log -failed -output"`,
      possiblyKept: this.#groups.flatMap((group) => group.possiblyKept),
      retryAt: retryTimes.length === 0 ? undefined : Math.min(...retryTimes),
    };
  }

  retryNow(): void {
    for (const { loop } of this.#groups) loop.retryNow();
  }

  /** Called for each member event, which the pool's handlers do not receive. */
  onMemberEvent({ members }: MemberEvent): void {
    this.#reportUnselected(members);
    for (const group of this.#groups) group.repeatUnhiddenDepartures();
    for (const script of this.#scripts) this.#reportMissedMembers(script);
  }

  /** Returns a handler's pending changes and its backoff, or undefined if it is not in the pool. */
  getStatus(
    handler: HandlerId,
  ): { pending: number; backoff: RetryBackoff | undefined } | undefined {
    const found = this.#findScripts(handler);
    if (found.length === 0) return undefined;
    const { length } = found.flatMap(([, script]) => this.#listChanges(script));
    return {
      pending: handler.kind === "state" ? Math.min(1, length) : length,
      backoff: found.map(([{ loop }]) => loop.backoff).find((it) => it?.script === handler.script),
    };
  }

  /**
   * Runs an event handler for those members of `event` to which it still applies, or a state handler
   * if there is no event. Resolves with the ID of the run, if there was one.
   */
  async rerun(script: string, event?: MemberEvent): Promise<number | undefined> {
    const found = this.#findScripts({ script, kind: event ? "event" : "state" });
    const [first] = await Promise.all(found.map(([group, it]) => group.rerun(it, event)));
    return first?.id;
  }

  /** Prevents further runs. Running scripts are not interrupted. */
  stop(): void {
    this.#isStopped = true;
    for (const { loop } of this.#groups) loop.stop();
  }

  get #groups(): readonly PoolGroup[] {
    return [...this.#eventGroups, ...this.#stateGroups];
  }

  get #scripts(): readonly PoolScript[] {
    return this.#groups.flatMap(({ scripts }) => scripts);
  }

  #assign(specs: readonly AnyHandlerSpec[]): void {
    this.#specs = specs;
    const previous = this.#groups;
    const eventSpecs = specs.filter(isEventHandlerSpec).filter(takesMemberEvents);
    const stateSpecs = groupBy(
      specs.filter(isStateHandlerSpec),
      ({ tags }) => this.#controller?.excludes(tags) === true,
    );
    const [eventGroups, stateGroups] = [
      this.#formEventGroups(eventSpecs),
      this.#formStateGroups(stateSpecs.get(false) ?? []),
    ];
    this.#eventGroups = eventGroups;
    this.#stateGroups = stateGroups;
    this.#stateHandlers.replace(stateSpecs.get(true) ?? []);
    this.#context.order.setHandlers(eventSpecs);
    for (const group of previous) if (!this.#groups.includes(group)) group.loop.stop();
    this.retryNow();
  }

  /** Keeps an existing group for its scripts, because one of them may be running. */
  #formEventGroups(specs: readonly EventHandlerSpec[]): readonly PoolEventGroup[] {
    const scriptLists: PoolScript[][] = groupHandlersByWorker(specs).map((handlers) =>
      Array.from(
        groupBy(handlers, ({ script }) => script),
        ([name, own]) => Object.assign(this.#findOrCreateScript(name), { handlers: own }),
      ),
    );
    const unclaimed = new Set(this.#eventGroups);
    return scriptLists.map((scripts) => {
      const group =
        [...unclaimed].find((it) => it.scripts.some((script) => scripts.includes(script))) ??
        new PoolEventGroup(this.#context);
      unclaimed.delete(group);
      return Object.assign(group, { scripts });
    });
  }

  #formStateGroups(specs: readonly StateHandlerSpec[]): readonly PoolStateGroup[] {
    return Array.from(groupBy(specs, (it) => `${it.filter}=${it.script}`).values(), ([spec]) => {
      const script = this.#findOrCreateScript(spec.script, spec);
      const group = this.#stateGroups.find(({ scripts }) => scripts.includes(script));
      return group ?? Object.assign(new PoolStateGroup(this.#context), { scripts: [script] });
    });
  }

  #findOrCreateScript(name: string, state?: StateHandlerSpec): PoolScript {
    const found = this.#scripts.find(
      (it) => it.script === name && it.state?.filter === state?.filter,
    );
    if (found !== undefined) return found;
    const created = new PoolScript(name, state);
    created.applied.inherit(created.select(this.#listServers()));
    return created;
  }

  #findScripts({ kind, script }: HandlerId): readonly (readonly [PoolGroup, PoolScript])[] {
    const groups: readonly PoolGroup[] = kind === "state" ? this.#stateGroups : this.#eventGroups;
    return groups.flatMap((group) =>
      group.scripts.filter((it) => it.script === script).map((it) => [group, it] as const),
    );
  }

  /**
   * Delivers departures again to the scripts that are configured after `earlier`. They have not waited
   * for its retries, so one that only reloads the proxy has not applied the removal yet.
   */
  #repeatDepartures(earlier: PoolScript, servers: readonly PoolServer[]): void {
    if (servers.length === 0 || earlier.state !== undefined) return;
    const getRank = ({ handlers: [first] }: PoolScript): number =>
      first === undefined ? -1 : this.#specs.indexOf(first);
    const departures = new DepartureIndex(servers, identifyServer);
    const wanted = this.#target?.wanted ?? [];
    const superseded = new Set(
      wanted.flatMap((it) => departures.findConflicts(identifyServer(it))),
    );
    const repeated = servers.filter((server) => !superseded.has(server));
    for (const script of this.#scripts)
      if (getRank(script) > getRank(earlier)) script.applied.assume(repeated);
    for (const { loop } of this.#eventGroups) loop.wake();
  }

  #getDepartureKind(server: PoolServer): DepartureKind {
    const known = this.#departures.get(getPoolServerKey(server));
    return known ?? this.#target?.classifyDeparture(server) ?? "member-leave";
  }

  #listChanges(script: PoolScript): readonly PoolChange[] {
    return script.listChanges(this.#target?.wanted ?? []);
  }

  #listServers(): PoolProgress["servers"] {
    const joins = this.#indexPending("join");
    const servers = this.#indexPending("departure");
    for (const { rotation, ...server } of this.#target?.wanted ?? [])
      servers.set(getPoolServerKey(server), server);
    return Array.from(servers, ([key, server]) => ({ ...server, isJoinPending: joins.has(key) }));
  }

  /** Returns the servers for which any script has a pending change of this kind. */
  #indexPending(kind: "departure" | "join"): Map<string, PoolServer> {
    const changes = this.#scripts.flatMap((script) => this.#listChanges(script));
    const servers = changes.flatMap((change) => (change.kind === kind ? change.server : []));
    return new Map(servers.map((server) => [getPoolServerKey(server), server]));
  }

  /** Says once that event handlers miss a member, which they would not without the pool. */
  #reportUnselected(members: readonly Member[]): void {
    if (this.#hasReportedUnselected || this.#eventGroups.length === 0) return;
    const { name: self } = this.#context.self();
    const member = members.find(
      ({ name, tags }) => name !== self && this.#controller?.selects(tags) === false,
    );
    if (member === undefined) return;
    this.#hasReportedUnselected = true;
    this.#context.log.warn(
      { member: member.name },
      "event handlers get no events for members that -handler-pool does not select; if a script maintains several services, select them all, as in 'role in (web|api)', and filter by role in the script",
    );
  }

  /** Warns once if members match a state handler's filter, but none of them is in the pool. */
  #reportMissedMembers(script: PoolScript): void {
    const { state } = script;
    if (!state?.tags.size || this.#reported.has(script)) return;
    const matching = (this.#context.members() ?? []).filter(
      ({ status, tags }) => status === "alive" && matchesStateFilter(state, tags),
    );
    const [member] = matching;
    if (member === undefined || matching.some(({ tags }) => this.#controller?.selects(tags)))
      return;
    this.#reported.add(script);
    this.#context.log.warn(
      { filter: state.filter, script: script.script, member: member.name },
      "state handler gets none of its members, because -handler-pool does not select them; add a tag that the selector excludes to its filter",
    );
  }
}

function takesMemberEvents({ filter }: EventHandlerSpec): boolean {
  return filter.kind === "*" || memberEventKinds.some((kind) => kind === filter.kind);
}

function findGroup(groups: readonly PoolEventGroup[], name: string): PoolEventGroup | undefined {
  return groups.find(({ scripts }) => scripts.some(({ script }) => script === name));
}
