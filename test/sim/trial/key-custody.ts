import { sameBytes } from "#base/address.js";
import { OperatorError } from "#base/errors.js";
import { type Bytes, type Millis, seconds } from "#base/units.js";
import type { KeyChange } from "#serf/key-answers.js";
import type { SimProcess } from "#sim/process.js";
import type { World } from "#sim/world.js";
import { Keyring } from "#wire/keyring.js";
import type { Operator } from "./operator.js";

/** Delay before retrying a key operation that not all members have applied. */
const retryInterval: Millis = seconds(5);

/** Timeout after which a key operation is retried, in case the member that ran it has stopped. */
const patience: Millis = seconds(30);

/** Key IDs, with the primary key first. */
type Keys = readonly number[];

/** One stage of a rotation, which all members must apply before the next begins. */
interface KeyOrder {
  readonly change: KeyChange;
  readonly key: number;
  /** The node that should run the operation, if it is running. */
  readonly node: number;
  /**
   * The keyrings that are valid during this stage. A node that starts with any other gets the
   * first.
   */
  readonly useful: readonly [Keys, ...Keys[]];
}

const hasDone: Readonly<Record<KeyChange, (keys: Keys, key: number) => boolean>> = {
  install: (keys, key) => keys.includes(key),
  use: (keys, key) => keys[0] === key,
  remove: (keys, key) => !keys.includes(key),
};

/**
 * Manages the keys of an encrypted cluster as a careful operator would: a key is used only after
 * all members have it, and removed only after all use its successor. A node that was down and has
 * an outdated keyring on disk gets a valid one before it starts.
 */
export class KeyCustody {
  readonly #world: World;
  readonly #operator: Operator;
  /** For each node, the keys on its disk and the keyring of its latest process. */
  readonly #files = new Map<number, Keys>();
  readonly #rings = new Map<number, Keyring>();
  /** Nodes whose disks are full. */
  readonly full = new Set<number>();
  /** Pending stages, three per rotation. The first is in progress. */
  readonly #orders: KeyOrder[] = [];
  /** The only key that should remain once all stages are done. */
  #wanted = 0;

  constructor(world: World, operator: Operator) {
    this.#world = world;
    this.#operator = operator;
  }

  /** Returns the keyring that a node starts with: its saved one if that is still valid. */
  ringFor(node: number): Keyring {
    const useful: KeyOrder["useful"] = this.#orders[0]?.useful ?? [[this.#wanted]];
    const saved = namesOf(this.#files.get(node));
    const keys = useful.find((one) => namesOf(one) === saved) ?? useful[0];
    const ring = new Keyring(keys.map(bytesOf));
    this.#files.set(node, keys);
    this.#rings.set(node, ring);
    return ring;
  }

  save(node: number, keys: readonly Bytes[]): void {
    if (this.full.has(node)) throw new OperatorError("no space left on device");
    this.#files.set(node, keys.map(numberOf));
  }

  /** Queues a rotation to `key`, after any rotations in progress. */
  rotate(node: number, key: number): void {
    const former = this.#wanted;
    if (key === former) return;
    this.#wanted = key;
    const wasIdle = this.#orders.length === 0;
    const installed = [former, key];
    const used = [key, former];
    this.#orders.push(
      { node, change: "install", key, useful: [installed, [former]] },
      { node, change: "use", key, useful: [used, installed] },
      { node, change: "remove", key: former, useful: [[key], used] },
    );
    if (wasIdle) this.#advance();
  }

  /** Describes an unfinished rotation or a wrong keyring, or returns undefined if there is none. */
  difference(here: readonly SimProcess[]): string | undefined {
    const [order] = this.#orders;
    if (order !== undefined) return `not all have done ${order.change}`;
    const wanted = namesOf([this.#wanted]);
    for (const { name, node } of here) {
      const [keys, saved] = [namesOf(this.#keysOf(node)), namesOf(this.#files.get(node))];
      if (keys !== wanted) return `${name} has the keys ${keys}, wanted is ${wanted}`;
      if (keys !== saved) return `${name} has the keys ${keys}, on its disk are ${saved}`;
    }
    return undefined;
  }

  /**
   * Repeats the current stage until all members have applied it, ignoring those that are down or
   * leaving.
   */
  #advance(): void {
    const here = this.#operator.staying();
    const isDone = ({ change, key }: KeyOrder) =>
      here.every(({ node }) => hasDone[change](this.#keysOf(node), key));
    while (this.#orders[0] !== undefined && isDone(this.#orders[0])) this.#orders.shift();
    const [order] = this.#orders;
    if (order === undefined) return;
    let isOver = false;
    const again = (wait: Millis): void => {
      this.#world.at(this.#world.now + wait, () => {
        if (!isOver) this.#advance();
        isOver = true;
      });
    };
    const able = here.filter(({ isRunning }) => isRunning);
    const process = able.find(({ node }) => node === order.node) ?? able[0];
    again(process === undefined ? retryInterval : patience);
    if (process === undefined) return;
    this.#operator.changeKeys(process, order.change, bytesOf(order.key), () =>
      again(retryInterval),
    );
  }

  #keysOf(node: number): Keys {
    return this.#rings.get(node)?.keys().map(numberOf) ?? [];
  }
}

function bytesOf(key: number): Bytes {
  return Uint8Array.from({ length: 16 }, (_, index) => (index + 16 * key) & 0xff);
}

/** Returns the ID of a key, or NaN if the operator never issued it. */
function numberOf(bytes: Bytes): number {
  const key = (bytes[0] ?? 0) / 16;
  return sameBytes(bytes, bytesOf(key)) ? key : Number.NaN;
}

function namesOf(keys: Keys = []): string {
  return keys.map((key) => `k${key}`).join();
}
