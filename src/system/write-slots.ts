/**
 * Limits the disk writes in flight. Each occupies a thread of libuv's pool for as long as its disk
 * stalls, and file reads and name lookups need the same pool. A larger pool is no alternative,
 * because libuv aborts if a limit on tasks keeps it from creating every thread.
 */
import { stat } from "node:fs/promises";
import { dirname } from "node:path";
import { setLruEntry } from "../base/collections.js";

/** Identifies a file system (`st_dev`). */
export type DeviceId = number;

/** Admits writes in the order of their arrival, except that a busy device holds up no other. */
export class WriteSlots {
  readonly #maxTotal: number;
  readonly #maxPerDevice: number;
  /** The device of each write in flight. */
  readonly #active: DeviceId[] = [];
  /** Bounded by the number of files, because the writer of each file waits for its last write. */
  readonly #waiting: { readonly device: DeviceId; readonly start: () => void }[] = [];

  /** One of the `threads` is reserved for reads and lookups, and one for writes to other devices. */
  constructor(threads: number) {
    this.#maxTotal = Math.max(1, threads - 1);
    this.#maxPerDevice = Math.max(1, threads - 2);
  }

  async run<T>(device: DeviceId, write: () => Promise<T>): Promise<T> {
    if (this.#hasSlotFor(device)) this.#active.push(device);
    else await new Promise<void>((start) => this.#waiting.push({ device, start }));
    try {
      return await write();
    } finally {
      this.#release(device);
    }
  }

  #hasSlotFor(device: DeviceId): boolean {
    const onDevice = this.#active.filter((active) => active === device).length;
    return this.#active.length < this.#maxTotal && onDevice < this.#maxPerDevice;
  }

  #release(device: DeviceId): void {
    this.#active.splice(this.#active.indexOf(device), 1);
    const next = this.#waiting.find((waiter) => this.#hasSlotFor(waiter.device));
    if (next === undefined) return;
    this.#waiting.splice(this.#waiting.indexOf(next), 1);
    this.#active.push(next.device);
    next.start();
  }
}

const defaultThreadPoolSize = 4;

/** The slots of this process. */
export const writeSlots = new WriteSlots(
  Number(process.env.UV_THREADPOOL_SIZE) || defaultThreadPoolSize,
);

const maxCachedDirectories = 64;

/** The devices of recently used directories. An outdated entry affects only the limit per device. */
const devices = new Map<string, DeviceId>();

/**
 * Runs `write`, which changes `path` or its directory, once a slot is free. It must make one system
 * call at a time, and must not request another slot, which could deadlock.
 */
export async function withWriteSlot<T>(path: string, write: () => Promise<T>): Promise<T> {
  return await writeSlots.run(await findDevice(dirname(path)), write);
}

async function findDevice(directory: string): Promise<DeviceId> {
  const device = devices.get(directory) ?? (await stat(directory).catch(() => undefined))?.dev;
  // The write reports why the directory is inaccessible.
  if (device === undefined) return 0;
  setLruEntry(devices, directory, device, maxCachedDirectories);
  return device;
}
