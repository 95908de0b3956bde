import { sameBytes } from "#base/address.js";
import { OperatorError } from "#base/errors.js";
import { type Bytes, type Millis, seconds } from "#base/units.js";
import type { KeyChange } from "#serf/key-answers.js";
import type { Process } from "#sim/process.js";
import type { World } from "#sim/world.js";
import { Keyring } from "#wire/keyring.js";
import type { Operator } from "./operator.js";

/** Before an operation that some have not done is tried again. */
const retryInterval: Millis = seconds(5);

/** The member that was asked to tell the group may have ended: after this another one is. */
const patience: Millis = seconds(30);

/** Keys by their numbers, the one in use first. */
type Keys = readonly number[];

/** What all members have to do before a rotation goes on. */
interface KeyOrder {
  readonly change: KeyChange;
  readonly key: number;
  /** The node that tells the group, if it can. */
  readonly node: number;
  /** The rings that are of use meanwhile. A member that starts with another one is given the first. */
  readonly useful: readonly [Keys, ...Keys[]];
}

const hasDone: Readonly<Record<KeyChange, (keys: Keys, key: number) => boolean>> = {
  install: (keys, key) => keys.includes(key),
  use: (keys, key) => keys[0] === key,
  remove: (keys, key) => !keys.includes(key),
};

/**
 * The keys of an encrypted group and its operator, who keeps to the rule: a key is used when all have
 * it, and removed when all use the next one. A member that was down meanwhile, and has a ring on its disk that
 * is of no use any more, is given another before it starts.
 */
export class KeyCustody {
  readonly #world: World;
  readonly #operator: Operator;
  /** By node: the keys on its disk, and the ring of its latest process. */
  readonly #files = new Map<number, Keys>();
  readonly #rings = new Map<number, Keyring>();
  /** Nodes whose disks take nothing. */
  readonly full = new Set<number>();
  /** The first is under way; three for each rotation of the plan. */
  readonly #orders: KeyOrder[] = [];
  /** The only key once all orders are done. */
  #wanted = 0;

  constructor(world: World, operator: Operator) {
    this.#world = world;
    this.#operator = operator;
  }

  /** The ring that the node starts with: its own if that is of use. */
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

  /** From now on the group is to use another key, when what was wanted before is done. */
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

  /** What is not as it was wanted; undefined if all is. */
  difference(here: readonly Process[]): string | undefined {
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

  /** Tells the group until all have done it; members that are down or leave do not count. */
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
    const able = here.filter(({ runs }) => runs);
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

/** Not a number for a key that the operator never gave. */
function numberOf(bytes: Bytes): number {
  const key = (bytes[0] ?? 0) / 16;
  return sameBytes(bytes, bytesOf(key)) ? key : Number.NaN;
}

function namesOf(keys: Keys = []): string {
  return keys.map((key) => `k${key}`).join();
}
