/** Plays a generated history against the production dispatcher and against a model of Serf. */

import fc from "fast-check";
import { parseAnyHandlerSpec } from "../../../../src/handlers/dispatch/handler-spec.js";
import { createMember } from "../../members.js";
import { memberEvent, query, userEvent } from "../handler-events.js";
import { VirtualHub } from "../virtual-hub.js";
import { checkRun, checkWaits } from "./rules.js";
import { SerfModel } from "./serf-model.js";
import { listHandlers, Site } from "./setups.js";
import { formatMember, formatServer, Trace } from "./trace.js";

const step = (weight, name, ...args) => ({
  weight,
  arbitrary: fc.tuple(fc.constant(name), ...args),
});

const anyServer = fc.nat(4);

export const histories = fc.array(
  fc.tuple(
    fc.oneof(
      step(8, "start", fc.constantFrom("new", "new", "new", "name", "address", "both")),
      step(6, "stop", anyServer, fc.constantFrom("leave", "crash", "drain")),
      step(1, "retag", anyServer),
      step(2, "toggleOutage"),
      step(4, "send", fc.constantFrom("notify", "fetch", "switch", "deploy")),
      step(2, "ask"),
      step(1, "reload"),
      step(1, "restart", fc.boolean()),
    ),
    fc.constantFrom(1, 1, 53, 407, 701, 1_503, 2_507, 6_001, 40_003),
  ),
  { maxLength: 24, size: "max" },
);

/** Longer than every timeout and backoff. */
const quietTime = 65_000;

/** How often to wait for that long. An appending script with a duplicate line fails forever. */
const maxQuietWaits = 8;

export class World {
  readonly setup;
  readonly site: Site;
  readonly serf: SerfModel;
  /** What the current agent has been given and has run. */
  trace: Trace;
  agent: VirtualHub;
  /** Every server that was started, in order. `rotation` is undefined once it has stopped. */
  readonly servers = [];
  /** The traces of all agents. */
  readonly traces: Trace[] = [];
  readonly violations: string[] = [];
  /** Whether an agent has stopped without saving its pending departures. */
  hasLostState = false;
  #handlers: string[];
  #messages = 0;
  /** The timers of the scripts' background work and of Serf, which outlive an agent. */
  readonly #timers = new Set();

  constructor(setup) {
    this.setup = setup;
    this.site = new Site(setup);
    this.serf = new SerfModel(this);
    this.#handlers = listHandlers(setup);
    this.#startAgent([], 0);
  }

  async play(history): Promise<void> {
    for (const [[name, ...args], pause] of history) {
      await this[name](...args);
      await this.agent.advance(pause);
    }
    if (this.site.hasOutage) this.toggleOutage();
    for (let count = 0; count < maxQuietWaits || !this.serf.isIdle; count += 1)
      if ((await this.agent.advance(quietTime)).length === 0 && this.serf.isIdle) break;
  }

  /** Starts a server, which may reuse the name or the address of the last one that has stopped. */
  start(reuse): void {
    const count = this.servers.length + 1;
    const isFree = (field, old) => !this.#running.some((it) => it[field] === old[field]);
    const old = this.servers.findLast(
      (it) => !it.rotation && isFree("node", it) && isFree("ip", it),
    );
    const server = {
      node: old && ["name", "both"].includes(reuse) ? old.node : `web${count}`,
      ip: old && ["address", "both"].includes(reuse) ? old.ip : `10.0.0.${count}`,
      port: 80,
      tags: new Map([["id", `${count}`]]),
      rotation: "ready",
    };
    this.servers.push(server);
    this.#publish("member-join", server);
  }

  stop(index, how): void {
    const ready = this.#running.filter(({ rotation }) => rotation === "ready");
    const server = ready[index % ready.length];
    if (server === undefined) return;
    const leave = () => {
      server.rotation = undefined;
      server.status = how === "crash" ? "failed" : "left";
      this.agent.draining.delete(server.node);
      this.#publish(how === "crash" ? "member-failed" : "member-leave", server);
    };
    if (how !== "drain") return void leave();
    server.rotation = "drained";
    this.agent.draining.add(server.node);
    this.#publish("member-update", server);
    this.schedule(30_000, leave);
  }

  retag(index): void {
    const server = this.#running[index % this.#running.length];
    if (server === undefined) return;
    server.tags = new Map([...server.tags, ["load", `${this.agent.now}`]]);
    this.#publish("member-update", server);
  }

  toggleOutage(): void {
    this.site.hasOutage = !this.site.hasOutage;
    this.serf.site.hasOutage = this.site.hasOutage;
  }

  send(name): void {
    this.#dispatch(userEvent(name, "", ++this.#messages));
  }

  ask(): void {
    this.#dispatch({
      ...query("load", { deadline: this.agent.now + 5_000 }),
      ltime: ++this.#messages,
    });
  }

  /** Adds or removes a handler at the end. The others stay as they are. */
  reload(): void {
    const extra = "*=extra";
    const others = this.#handlers.filter((handler) => handler !== extra);
    this.#handlers = this.#handlers.includes(extra) ? others : [...others, extra];
    this.trace.recordReload(this.#specs);
    this.agent.setHandlers(this.#handlers);
  }

  /** Stops the agent once its scripts have ended, and starts another. */
  async restart(hasStateDirectory): Promise<void> {
    this.trace.isStopped = true;
    this.hasLostState ||= !hasStateDirectory || !this.setup.hasPool;
    await this.agent.hub.stop();
    while (this.trace.running.length > 0) await this.agent.advance(1_000);
    const saved = hasStateDirectory ? this.agent.pool?.readProgress().servers : undefined;
    this.#startAgent(saved ?? [], this.agent.now);
    this.agent.hasRestarted = true;
    for (const timer of this.#timers) this.#arm(timer);
    if (!this.setup.hasPool) {
      for (const server of this.#running) this.#publish("member-join", server);
      return;
    }
    // A user event arrives while the pool is starting.
    this.send("deploy");
    await this.agent.advance(hasStateDirectory ? 1_000 : 12_000);
    this.trace.recordInherited([...(saved ?? []), ...this.#running]);
    this.trace.restored = new Set(saved?.map(formatServer));
    this.trace.inheritsNext = this.#running.length === 0;
    this.#setTarget();
  }

  schedule(delay, run): void {
    const timer = { at: this.agent.now + delay, run };
    this.#timers.add(timer);
    this.#arm(timer);
  }

  /** Lists the alive members as a script writes them. */
  listAlive(): string[] {
    return this.#running.map(formatServer).sort();
  }

  get #running() {
    return this.servers.filter(({ rotation }) => rotation !== undefined);
  }

  get #specs() {
    return this.#handlers.flatMap(parseAnyHandlerSpec);
  }

  #arm(timer): void {
    this.agent.schedule(timer.at - this.agent.now, () => this.#timers.delete(timer) && timer.run());
  }

  #startAgent(restored, startAt): void {
    const { hasPool } = this.setup;
    const agent = new VirtualHub(this.#handlers, {
      restored: hasPool ? restored : undefined,
      startAt,
    });
    const trace = new Trace(this.#specs, hasPool, () => agent.now);
    for (const { node, rotation } of this.#running)
      if (rotation === "drained") agent.draining.add(node);
    Object.assign(this, { agent, trace });
    this.traces.push(trace);
    agent.members = this.#listMembers();
    agent.script = (_line, script, event, origin) => this.#run(script, event, origin);
    agent.onStep = () => this.#report(checkWaits(trace));
    if (hasPool && this.traces.length === 1) this.#setTarget();
  }

  #run(script, event, origin) {
    const { agent, trace } = this;
    const run = trace.describeRun(script, event, origin, agent.draining);
    this.#report(checkRun(trace, run));
    const lines = (event.members ?? []).map(formatMember);
    const listMembers = () =>
      (event.rotation && this.agent.pool.readRotation()?.map(formatMember)) ?? this.listAlive();
    const outcome = this.site.run(script, event.kind, lines, listMembers, (...args) =>
      this.schedule(...args),
    );
    trace.recordStart(run, outcome);
    const onExit = (isOk) => {
      outcome.onExit?.(isOk);
      trace.recordEnd(run, isOk);
    };
    return { ...outcome, onExit };
  }

  #report(violations: Iterable<string>): void {
    for (const text of violations) this.violations.push(`${this.agent.now} ms: ${text}`);
  }

  #listMembers() {
    const byName = new Map(this.servers.map((server) => [server.node, toMember(server)]));
    return [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  #publish(kind, server): void {
    this.agent.members = this.#listMembers();
    this.agent.hub.onMembersChanged();
    if (this.setup.hasPool && this.trace.rotation !== undefined) this.#setTarget();
    if (!this.setup.hasPool && kind !== "member-update") this.trace.recordServers(this.#running);
    this.#dispatch(memberEvent(kind, toMember(server)));
  }

  #setTarget(): void {
    this.trace.recordServers(this.#running.filter(({ rotation }) => rotation === "ready"));
    this.agent.pool.setTarget(this.#running.map((server) => ({ ...server })));
  }

  #dispatch(event): void {
    if (event.members === undefined) this.trace.recordMessage(event);
    this.serf.enqueue(this.#specs, event, (event.members ?? []).map(formatMember));
    this.agent.hub.dispatch(event);
  }
}

function toMember({ ip, node, status = "alive", tags }) {
  return createMember(node, { ip, status, tags: Object.fromEntries(tags) });
}
