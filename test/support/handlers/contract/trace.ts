/** Records what one agent was given and what it ran, as an observer outside the dispatcher sees it. */

import { formatIp } from "../../../../src/base/cluster/address.js";
import {
  matchesEventFilter,
  matchesJoinLeaveAndFailedEvents,
} from "../../../../src/handlers/dispatch/handler-spec.js";

export function formatServer({ ip, node }): string {
  return `${node} ${ip}`;
}

export function formatMember({ address, name }): string {
  return `${name} ${formatIp(address.ip)}`;
}

const typeByKind = {
  "member-join": "join",
  "member-leave": "departure",
  "member-failed": "departure",
};

export class Trace {
  readonly hasPool: boolean;
  readonly now: () => number;
  /** The event scripts in configuration order. */
  scripts = [];
  /** The lines of the current servers, or undefined while a pool is starting. */
  rotation: string[] | undefined;
  /** Each server, by line, with the time of its join and of its departure. */
  readonly servers = new Map();
  /** The user events and queries, each with the scripts that have yet to finish it. */
  messages = [];
  readonly runs = [];
  running = [];
  /** The servers whose joins stem from a restart. */
  readonly inherited = new Set<string>();
  /** Those of them that the previous agent has saved. */
  restored = new Set<string>();
  /** When a reload last ended the backoffs. */
  reloadedAt = -1;
  /** Whether the agent has restarted and has seen no server yet, so that the next one may be old. */
  inheritsNext = false;
  isStopped = false;
  lastSuccessAt = Number.NEGATIVE_INFINITY;
  firstMessageAt: number | undefined;

  constructor(specs, hasPool: boolean, now: () => number) {
    this.hasPool = hasPool;
    this.now = now;
    this.recordReload(specs);
    this.reloadedAt = -1;
  }

  recordReload(specs): void {
    const events = specs.filter(({ tags }) => tags === undefined);
    this.scripts = [...new Set(events.map(({ script }) => script))].map((name, index) => {
      const own = events.filter(({ script }) => script === name);
      const filters = own.map(({ filter }) => filter);
      const takes = (event) => filters.some((filter) => matchesEventFilter(filter, event));
      const takesChanges = takes({ kind: "member-join" }) || takes({ kind: "member-leave" });
      const isPartial = takesChanges && !matchesJoinLeaveAndFailedEvents(filters);
      const known = this.scripts.find((script) => script.name === name);
      const created = {
        ...{ name, takes, since: this.now(), runs: [] },
        runsByServer: { join: new Map(), departure: new Map() },
        group: isPartial ? "partial" : name,
        join: takes({ kind: "member-join" }),
        departure: takes({ kind: "member-leave" }),
        followsPool: this.hasPool && takesChanges,
      };
      return Object.assign(known ?? created, { index });
    });
    for (const message of this.messages)
      message.pending = message.pending.filter((script) => this.scripts.includes(script));
    this.messages = this.messages.filter(({ pending }) => pending.length > 0);
    this.reloadedAt = this.now();
  }

  recordInherited(servers): void {
    for (const server of servers) this.inherited.add(formatServer(server));
  }

  recordServers(servers): void {
    const isFirst = this.rotation === undefined;
    this.rotation = servers.map(formatServer).sort();
    if (this.inheritsNext) this.recordInherited(servers);
    this.inheritsNext &&= servers.length === 0;
    for (const [line, server] of this.servers)
      if (!this.rotation.includes(line)) server.departure ??= this.now();
    for (const line of this.rotation) {
      const known = this.servers.get(line);
      if (known !== undefined && known.departure === undefined) continue;
      const related = [...this.servers.values()].filter((it) => isSameHost(it.line, line));
      const isReturn = known !== undefined || (!isFirst && this.inherited.has(line));
      const server = { line, join: this.now(), isReturn };
      for (const it of related) it.successor ??= server;
      server.isReused =
        isReturn ||
        related.length > 0 ||
        [...this.inherited].some((it) => it !== line && isSameHost(it, line));
      this.servers.set(line, server);
    }
  }

  recordMessage(event): void {
    const takers = this.scripts.filter(({ takes }) => takes(event));
    const message = { event, at: this.now(), takers, pending: takers, attempted: new Set() };
    if (takers.length > 0) this.messages.push(message);
  }

  /** `script` is undefined for a state handler, and for one that a reload has removed. */
  describeRun(name, event, origin, draining) {
    const lines = (event.members ?? []).map(formatMember);
    const type = typeByKind[event.kind] ?? event.kind;
    return {
      ...{ name, event, origin, lines, type, at: this.now(), draining: new Set(draining) },
      script: this.scripts.find((script) => script.name === name),
      message: this.messages.find((it) => it.event.ltime === event.ltime),
      isUndo:
        this.hasPool && type === "departure" && origin.cause === "retry" && origin.attempt === 1,
      isRetry: origin.cause === "retry",
    };
  }

  recordStart(run, { background = 0, reloads, result }): void {
    Object.assign(run, { background, reloads, hasTimedOut: result === "timed out" });
    this.runs.push(run);
    this.running.push(run);
    run.script?.runs.push(run);
    const index = run.isUndo ? undefined : run.script?.runsByServer[run.type];
    for (const line of run.lines) index?.set(line, [...(index.get(line) ?? []), run]);
  }

  recordEnd(run, isOk: boolean): void {
    const { message, origin, script } = run;
    Object.assign(run, { end: this.now(), isOk });
    if (isOk) this.lastSuccessAt = run.end;
    this.running = this.running.filter((it) => it !== run);
    if (message === undefined) return;
    message.attempted.add(script);
    if (isOk || !origin.again || run.type === "query")
      message.pending = message.pending.filter((it) => it !== script);
    this.messages = this.messages.filter(({ pending }) => pending.length > 0);
  }

  /** Lists a script's runs for a server, apart from undos. */
  listRuns(script, type, line) {
    return script.runsByServer[type].get(line) ?? [];
  }

  listGroup(group) {
    return this.scripts.filter((script) => script.group === group);
  }

  findRunning(group) {
    return this.running.find(({ script }) => script?.group === group);
  }

  /**
   * Lists the servers for which a script has yet to start a join or a departure. It leaves out those
   * whose change may have been merged into another, which only the outcome can judge.
   */
  listOwed(script, type) {
    if (!script[type]) return [];
    const isAdded = ({ line }) =>
      this.listGroup(script.group).some((it) => this.listRuns(it, "join", line).length > 0);
    return [...this.servers.values()].filter(
      (server) =>
        !server.isReturn &&
        server.join >= script.since &&
        (type === "join"
          ? server.departure === undefined
          : server.departure !== undefined && isAdded(server)) &&
        this.listRuns(script, type, server.line).length === 0,
    );
  }

  /** Lists the scripts that wait for their own retry of a user event, or behind another script's. */
  listStalled(messages) {
    const users = this.messages.filter(({ event }) => event.kind === "user");
    const stalled = new Set(
      users.flatMap((it) => it.pending.filter((script) => it.attempted.has(script))),
    );
    for (const { pending } of messages)
      if (stalled.has(pending[0])) for (const script of pending) stalled.add(script);
    return stalled;
  }
}

/** Scripts remove a server by its name or by its address, so two lines conflict if they share either. */
export function isSameHost(a: string, b: string): boolean {
  return a.split(" ").some((field) => b.split(" ").includes(field));
}
