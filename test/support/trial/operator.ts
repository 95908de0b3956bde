import { OperatorError } from "../../../src/base/errors.ts";
import type { RandomSource } from "../../../src/base/random.ts";
import { type Bytes, type Instant, type Millis, seconds } from "../../../src/base/units.ts";
import type { KeyChangeOperation } from "../../../src/serf/queries/key-query-handler.ts";
import { createDefaultQueryParams } from "../../../src/serf/queries/query-manager.ts";
import type { LeaveKind } from "../../../src/serf/snapshot/snapshot-recorder.ts";
import type { ClusterSimulator, SimNode } from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import type { JoinResult } from "../../../src/swim/join.ts";
import type { LamportTime } from "../../../src/wire/serf-messages.ts";
import { encodeText } from "../../../src/wire/text.ts";
import { Violation } from "./checkers.ts";
import type { OperatorAction } from "./faults.ts";
import { pick } from "./plan.ts";

/** Delay before retrying a failed join. */
const retryInterval: Millis = seconds(5);

/**
 * Number of seeds per join attempt. On its first start, a node picks only nodes with lower indices.
 */
const joinTargets = 2;

/** A user event that was sent, and the processes that must receive it. */
export interface SentEvent {
  readonly name: string;
  readonly text: string;
  readonly ltime: LamportTime;
  /** Whether a later event with the same name may replace this one. */
  readonly coalesce: boolean;
  /** The processes that had joined before the event was sent. */
  readonly listeners: readonly SimProcess[];
}

/**
 * How long a join may be pending. A node that reaches no peer retries forever, and each attempt can
 * be slow.
 */
const joinTime: Millis = seconds(60);

/** The simulated operator, which issues commands and tracks their expected results. */
export class Operator {
  /** The tags that were set on each process. */
  readonly tags = new Map<SimProcess, ReadonlyMap<string, string>>();
  readonly sentEvents: SentEvent[] = [];
  readonly #world: ClusterSimulator;
  readonly #random: RandomSource;
  /** The nodes that others may have as seeds. Workers and the members of other clusters are not. */
  readonly #seedNames: readonly string[];
  /** Commands that have not completed. */
  readonly #pending = new Set<{ what: string; by: SimProcess; since: Instant }>();
  /**
   * Each process's event clock at the time when it joined, or started as the first node. It need
   * not receive older events.
   */
  readonly #joined = new Map<SimProcess, LamportTime>();
  readonly leaving = new Set<SimProcess>();

  constructor(world: ClusterSimulator, random: RandomSource, seedNames: readonly string[]) {
    this.#world = world;
    this.#random = random;
    this.#seedNames = seedNames;
  }

  staying(): SimProcess[] {
    return this.#world.processes().filter((process) => !this.leaving.has(process));
  }

  /**
   * Joins a newly started process to the cluster, unless it has a snapshot and `introduced` is
   * false.
   */
  onProcessStart(process: SimProcess, introduced: boolean): void {
    const remembers = (process.recovered?.alive.size ?? 0) > 0;
    if (introduced || !remembers) this.#join(process);
  }

  leave(node: SimNode, kind?: LeaveKind): void {
    const { process } = node;
    if (process?.isRunning !== true || this.leaving.has(process)) return;
    this.leaving.add(process);
    // Stop the process only after its remaining outputs have been sent.
    const end = () => this.#world.at(this.#world.now, () => this.#world.crash(node));
    this.#runCommand(process, "leave", (now, done) => process.serf.leave(now, done, kind), end);
  }

  /** Runs a cluster-wide key operation on `process`. */
  changeKeys(
    process: SimProcess,
    change: KeyChangeOperation,
    key: Bytes,
    onDone: () => void,
  ): void {
    const { serf } = process;
    this.#runCommand(
      process,
      `${change}-key`,
      (now, done) => serf.keys(now, change, key, done),
      onDone,
    );
  }

  act(action: Exclude<OperatorAction, { readonly kind: "rotation" | "twin" }>): void {
    const { process } = this.#world.node(action.node);
    if (process?.isRunning !== true || this.leaving.has(process)) return;
    const { serf } = process;
    switch (action.kind) {
      case "event":
        this.#sendEvent(process, action.name, "x".repeat(action.bytes), action.coalesce);
        return;
      case "burst":
        for (let number = 1; number <= action.count; number += 1) {
          this.#sendEvent(process, `${action.name}-${number}`, "", false);
        }
        return;
      case "query":
        this.#query(process, action.name, action.relayFactor);
        return;
      case "tags": {
        const tags = new Map([["tag", action.value]]);
        this.tags.set(process, tags);
        this.#runCommand(process, "tags", (now, done) => serf.setTags(now, tags, done));
        return;
      }
      case "force-leave": {
        const { name } = this.#world.node(action.target);
        // Skip unknown members: one that is forced to leave before it joins may then join with an
        // older Lamport time.
        if (!serf.members().some((member) => member.name === name)) return;
        this.#runCommand(process, "force-leave", (now, done) =>
          serf.forceLeave(now, name, action.prune, done),
        );
      }
    }
  }

  /** Joins `process` to `peer`. A failure is an invariant violation. */
  introduce(process: SimProcess, peer: SimProcess): void {
    this.#joinPeers(process, [peer], true, ({ contacted }) => {
      if (contacted > 0) return;
      throw new Violation("joins succeed when all is well", `${process.name} reached nobody`);
    });
  }

  /** Describes a command on a live process that has not completed, if there is one. */
  findPendingCommand(): string | undefined {
    for (const { by, since, what } of this.#pending) {
      if (what === "join" && this.#world.now - since < joinTime) continue;
      if (by.up) return `${what} of ${by.name} has not ended`;
    }
    return undefined;
  }

  #sendEvent(process: SimProcess, name: string, padding: string, coalesce: boolean): void {
    const { serf } = process;
    const text = `${this.sentEvents.length} ${padding}`;
    const ltime = serf.stats().eventTime;
    const listeners = this.#world
      .processes()
      .filter((candidate) => (this.#joined.get(candidate) ?? Number.POSITIVE_INFINITY) <= ltime);
    this.sentEvents.push({ name, text, ltime, coalesce, listeners });
    process.dispatch((now) => serf.userEvent(now, name, encodeText(text), coalesce));
  }

  /** Retries joining until a seed responds, like `-retry-join`. */
  #join(process: SimProcess): void {
    const { startCount } = this.#world.node(process.node);
    const seeds = this.#world.nodes.filter(({ name }) => this.#seedNames.includes(name));
    const peers = seeds.filter(({ index }) =>
      startCount === 1 ? index < process.node : index !== process.node,
    );
    if (!process.up || this.leaving.has(process)) return;
    const succeed = () => this.#joined.set(process, process.serf.stats().eventTime);
    const retry = () => this.#world.at(this.#world.now + retryInterval, () => this.#join(process));
    if (peers.length === 0) succeed();
    else if (process.paused) retry();
    else {
      const targets = Array.from({ length: joinTargets }, () => pick(this.#random, peers));
      this.#joinPeers(process, targets, false, ({ contacted }) =>
        contacted > 0 ? succeed() : retry(),
      );
    }
  }

  #joinPeers(
    process: SimProcess,
    peers: readonly Pick<SimProcess, "address">[],
    replay: boolean,
    onDone: (result: JoinResult) => void,
  ): void {
    const targets = peers.map(({ address }) => address);
    this.#runCommand(
      process,
      "join",
      (now, done) => process.serf.join(now, targets, replay, done),
      onDone,
    );
  }

  #query(process: SimProcess, name: string, relayFactor: number): void {
    const responders = new Set<string>();
    let isDone = false;
    const check = (from: string): void => {
      if (isDone)
        throw new Violation("queries end once", `${name}: ${from} answered after the end`);
    };
    const params = {
      ...createDefaultQueryParams(name, encodeText("?")),
      requestAck: true,
      relayFactor,
    };
    this.#runCommand(process, "query", (now, done) => {
      process.serf.query(now, params, {
        handleAck: (_, from) => check(from),
        handleResponse: (_, from) => {
          check(from);
          if (responders.has(from)) {
            throw new Violation("answers come at most once", `${name}: ${from} answered twice`);
          }
          responders.add(from);
        },
        handleDone: () => {
          isDone = true;
          done();
        },
      });
    });
  }

  /** Runs a command and checks that it completes exactly once. */
  #runCommand<Result extends unknown[]>(
    process: SimProcess,
    what: string,
    start: (now: Instant, done: (...result: Result) => void) => void,
    onDone?: (...result: Result) => void,
  ): void {
    const command = { what, by: process, since: this.#world.now };
    this.#pending.add(command);
    const done = (...result: Result): void => {
      if (this.#pending.delete(command)) onDone?.(...result);
      else throw new Violation("commands end once", `${what} of ${process.name} ended twice`);
    };
    try {
      process.dispatch((now) => start(now, done));
    } catch (error) {
      // An `OperatorError` means that the command was rejected, which is a valid outcome.
      if (!(error instanceof OperatorError)) throw error;
      this.#pending.delete(command);
    }
  }
}
