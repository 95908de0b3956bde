/**
 * Limits the disk writes in flight. Each occupies a thread of libuv's pool for as long as its disk
 * stalls, and file reads and name lookups need the same pool. A larger pool is no alternative,
 * because libuv aborts if a limit on tasks keeps it from creating every thread.
 */
import { stat, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import { setLruEntry } from "../../base/collections.ts";
import { parseThreadPoolSize } from "../processes/thread-pool.ts";

/** Identifies a file system (`st_dev`). */
type DeviceId = number;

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

/** The slots of this process. */
export const writeSlots = new WriteSlots(parseThreadPoolSize(process.env.UV_THREADPOOL_SIZE));

/** The type of a tmpfs in statfs(2). */
const tmpfsMagic = 0x01021994;

const maxCachedDirectories = 64;

/** The devices of recently used directories. */
const devices = new Map<string, DeviceId | "memory">();

/**
 * Runs `write`, which changes `path` or its directory, once a slot is free. It must make one system
 * call at a time, and must not request another slot, which could deadlock.
 */
export async function withWriteSlot<T>(path: string, write: () => Promise<T>): Promise<T> {
  const device = await findDevice(dirname(path));
  // Memory cannot stall, and keepalived's track file in /run must not wait behind stalled disks.
  return await (device === "memory" ? write() : writeSlots.run(device, write));
}

async function findDevice(directory: string): Promise<DeviceId | "memory"> {
  try {
    const device = devices.get(directory) ?? (await readDevice(directory));
    setLruEntry(devices, directory, device, maxCachedDirectories);
    return device;
  } catch {
    // The write reports why the directory is inaccessible.
    return 0;
  }
}

async function readDevice(directory: string): Promise<DeviceId | "memory"> {
  const [{ type }, { dev }] = await Promise.all([statfs(directory), stat(directory)]);
  return type === tmpfsMagic ? "memory" : dev;
}
