import { bytesEqual } from "../../../src/base/cluster/address.ts";
import { OperatorError } from "../../../src/base/errors.ts";
import { type Bytes, type Millis, seconds } from "../../../src/base/units.ts";
import type { KeyChangeOperation } from "../../../src/serf/queries/key-query-handler.ts";
import type { ClusterSimulator } from "../../../src/sim/engine/cluster-simulator.ts";
import type { SimProcess } from "../../../src/sim/engine/sim-process.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import type { Operator } from "./operator.ts";

/** Delay before retrying a key operation that not all members have applied. */
const retryInterval: Millis = seconds(5);

/** Timeout after which a key operation is retried, in case the member that ran it has stopped. */
const operationTimeout: Millis = seconds(30);

/** Key IDs, with the primary key first. */
type Keys = readonly number[];

/** One stage of a rotation, which all members must apply before the next begins. */
interface RotationStage {
  readonly change: KeyChangeOperation;
  readonly key: number;
  /** The node that should run the operation, if it is running. */
  readonly node: number;
  /**
   * The keyrings that are valid during this stage. A node that starts with any other gets the
   * first.
   */
  readonly useful: readonly [Keys, ...Keys[]];
}

const isApplied: Readonly<Record<KeyChangeOperation, (keys: Keys, key: number) => boolean>> = {
  install: (keys, key) => keys.includes(key),
  use: (keys, key) => keys[0] === key,
  remove: (keys, key) => !keys.includes(key),
};

/**
 * Manages the keys of an encrypted cluster as a careful operator would: a key is used only after
 * all members have it, and removed only after all use its successor. A node that was down and has
 * an outdated keyring on disk gets a valid one before it starts.
 */
export class KeyRotator {
  readonly #world: ClusterSimulator;
  readonly #operator: Operator;
  /** For each node, the keys on its disk and the keyring of its latest process. */
  readonly #files = new Map<number, Keys>();
  readonly #rings = new Map<number, Keyring>();
  /** Nodes whose disks are full. */
  readonly fullDisks = new Set<number>();
  /** Pending stages, three per rotation. The first is in progress. */
  readonly #stages: RotationStage[] = [];
  /** The only key that should remain once all stages are done. */
  #targetKey = 0;

  constructor(world: ClusterSimulator, operator: Operator) {
    this.#world = world;
    this.#operator = operator;
  }

  /** Returns the keyring that a node starts with: its saved one if that is still valid. */
  createKeyring(node: number): Keyring {
    const useful: RotationStage["useful"] = this.#stages[0]?.useful ?? [[this.#targetKey]];
    const saved = formatKeys(this.#files.get(node));
    const keys = useful.find((candidate) => formatKeys(candidate) === saved) ?? useful[0];
    const ring = new Keyring(keys.map(toKeyBytes));
    this.#files.set(node, keys);
    this.#rings.set(node, ring);
    return ring;
  }

  save(node: number, keys: readonly Bytes[]): void {
    if (this.fullDisks.has(node)) throw new OperatorError("no space left on device");
    this.#files.set(node, keys.map(toKeyId));
  }

  /** Queues a rotation to `key`, after any rotations in progress. */
  rotate(node: number, key: number): void {
    const previous = this.#targetKey;
    if (key === previous) return;
    this.#targetKey = key;
    const wasIdle = this.#stages.length === 0;
    const installed = [previous, key];
    const used = [key, previous];
    this.#stages.push(
      { node, change: "install", key, useful: [installed, [previous]] },
      { node, change: "use", key, useful: [used, installed] },
      { node, change: "remove", key: previous, useful: [[key], used] },
    );
    if (wasIdle) this.#advance();
  }

  /** Describes an unfinished rotation or a wrong keyring, or returns undefined if there is none. */
  findMismatch(live: readonly SimProcess[]): string | undefined {
    const [stage] = this.#stages;
    if (stage !== undefined) return `not all have done ${stage.change}`;
    const expected = formatKeys([this.#targetKey]);
    for (const { name, node } of live) {
      const [keys, saved] = [formatKeys(this.#getKeys(node)), formatKeys(this.#files.get(node))];
      if (keys !== expected) return `${name} has the keys ${keys}, wanted is ${expected}`;
      if (keys !== saved) return `${name} has the keys ${keys}, on its disk are ${saved}`;
    }
    return undefined;
  }

  /**
   * Repeats the current stage until all members have applied it, ignoring those that are down or
   * leaving.
   */
  #advance(): void {
    const live = this.#operator.staying();
    const isDone = ({ change, key }: RotationStage) =>
      live.every(({ node }) => isApplied[change](this.#getKeys(node), key));
    while (this.#stages[0] !== undefined && isDone(this.#stages[0])) this.#stages.shift();
    const [stage] = this.#stages;
    if (stage === undefined) return;
    let hasRetried = false;
    const scheduleRetry = (wait: Millis): void => {
      this.#world.at(this.#world.now + wait, () => {
        if (!hasRetried) this.#advance();
        hasRetried = true;
      });
    };
    const running = live.filter(({ isRunning }) => isRunning);
    const process = running.find(({ node }) => node === stage.node) ?? running[0];
    scheduleRetry(process === undefined ? retryInterval : operationTimeout);
    if (process === undefined) return;
    this.#operator.changeKeys(process, stage.change, toKeyBytes(stage.key), () =>
      scheduleRetry(retryInterval),
    );
  }

  #getKeys(node: number): Keys {
    return this.#rings.get(node)?.keys().map(toKeyId) ?? [];
  }
}

function toKeyBytes(key: number): Bytes {
  return Uint8Array.from({ length: 16 }, (_, index) => (index + 16 * key) & 0xff);
}

/** Returns the ID of a key, or NaN if the operator never issued it. */
function toKeyId(bytes: Bytes): number {
  const key = (bytes[0] ?? 0) / 16;
  return bytesEqual(bytes, toKeyBytes(key)) ? key : Number.NaN;
}

function formatKeys(keys: Keys = []): string {
  return keys.map((key) => `k${key}`).join();
}
