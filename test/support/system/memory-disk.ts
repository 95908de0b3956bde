import type { SnapshotFileSystem } from "../../../src/agent/disk/snapshot-disk.ts";
import type { Bytes } from "../../../src/base/units.ts";
import type { OutputFile } from "../../../src/system/output/output-file.ts";

/** Creates an error with a system error code. */
function systemError(code: string): Error {
  return Object.assign(new Error(code), { code });
}

type DiskCall = keyof SnapshotFileSystem | keyof OutputFile;

interface Inode {
  content: Buffer;
  /** The content that survives a power failure. */
  synced: Buffer;
  mode: number;
}

/** An in-memory disk that can inject errors and stalls. After a simulated crash, it stops changing. */
export class MemoryDisk implements SnapshotFileSystem {
  readonly files = new Map<string, Inode>();
  readonly directories = new Set<string>();
  /** The number of calls and written bytes remaining until a simulated crash. */
  crashAfter = Number.POSITIVE_INFINITY;
  /** Free space in bytes. */
  freeBytes = Number.POSITIVE_INFINITY;
  /** Maps each method that should fail to its error code. */
  readonly failures = new Map<DiskCall, string>();
  /** The calls that wait for {@link resume}. */
  readonly stalls = new Set<DiskCall>();
  openHandles = 0;
  readonly #stalled: (() => void)[] = [];

  constructor(files: Readonly<Record<string, string | Bytes>> = {}) {
    for (const [path, text] of Object.entries(files)) {
      const content = Buffer.from(text);
      this.files.set(path, { content, synced: content, mode: 0o644 });
    }
  }

  /**
   * Returns the disk as the next process sees it. After a power failure, only synced data remains.
   */
  afterRestart(powerLost = false): MemoryDisk {
    const disk = new MemoryDisk();
    for (const [path, { content, synced, mode }] of this.files) {
      const surviving = powerLost ? synced : content;
      disk.files.set(path, { content: surviving, synced: surviving, mode });
    }
    return disk;
  }

  text(path: string): string | undefined {
    return this.files.get(path)?.content.toString("latin1");
  }

  /** Ends all stalls. */
  async resume(): Promise<void> {
    this.stalls.clear();
    for (const resume of this.#stalled.splice(0)) resume();
    await this.settle();
  }

  /** Waits until every call has finished, unless it is stalled. */
  async settle(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
  }

  get hasCrashed(): boolean {
    return this.crashAfter <= 0;
  }

  kindOf(path: string): "nothing" | "file" | "directory" {
    this.#throwIfFailing("kindOf");
    if (this.directories.has(path)) return "directory";
    return this.files.has(path) ? "file" : "nothing";
  }

  read(path: string): Iterable<Bytes> {
    this.#throwIfFailing("read");
    return [this.#getByPath(path).content];
  }

  realPath(path: string): string {
    return path;
  }

  async open(path: string, mode: number): Promise<OutputFile> {
    await this.#call("open");
    return this.#allocateHandle(this.files.get(path) ?? this.#createInode(path, mode));
  }

  async create(path: string, mode: number): Promise<OutputFile> {
    await this.#call("create");
    return this.#allocateHandle(this.#createInode(path, mode));
  }

  getMode(path: string): number {
    return this.#getByPath(path).mode;
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#call("rename");
    const inode = this.#getByPath(from);
    this.#unlink(to);
    this.files.delete(from);
    this.files.set(to, inode);
  }

  async rewrite(path: string, bytes: Bytes): Promise<void> {
    await this.#call("rewrite");
    const inode = this.#getByPath(path);
    const growth = bytes.length - inode.content.length;
    if (growth > this.freeBytes) throw systemError("ENOSPC");
    this.freeBytes -= growth;
    inode.content = Buffer.from(bytes);
    inode.synced = inode.content;
  }

  async duplicate(from: string, to: string): Promise<void> {
    await this.#call("duplicate");
    if (this.files.has(to)) throw systemError("EEXIST");
    this.files.set(to, this.#getByPath(from));
  }

  async remove(path: string): Promise<void> {
    await this.#call("remove");
    this.#unlink(path);
  }

  #unlink(path: string): void {
    const inode = this.files.get(path);
    if (inode === undefined) return;
    this.files.delete(path);
    if (![...this.files.values()].includes(inode)) this.freeBytes += inode.content.length;
  }

  async #call(name: DiskCall): Promise<void> {
    if (this.stalls.has(name)) await new Promise<void>((resume) => this.#stalled.push(resume));
    this.crashAfter -= 1;
    if (this.hasCrashed) throw systemError("EIO");
    this.#throwIfFailing(name);
  }

  #throwIfFailing(name: DiskCall): void {
    const code = this.failures.get(name);
    if (code !== undefined) throw systemError(code);
  }

  #createInode(path: string, mode: number): Inode {
    this.#unlink(path);
    const inode = { content: Buffer.alloc(0), synced: Buffer.alloc(0), mode };
    this.files.set(path, inode);
    return inode;
  }

  #getByPath(path: string): Inode {
    const inode = this.files.get(path);
    if (inode === undefined) throw systemError("ENOENT");
    return inode;
  }

  #allocateHandle(inode: Inode): OutputFile {
    let isOpen = true;
    this.openHandles += 1;
    const call = async (name: DiskCall): Promise<void> => {
      await this.#call(name);
      if (!isOpen) throw systemError("EBADF");
    };
    return {
      write: async (bytes) => {
        await call("write");
        return this.#append(inode, bytes);
      },
      truncate: async (length) => {
        await call("truncate");
        this.freeBytes += inode.content.length - length;
        inode.content = inode.content.subarray(0, length);
      },
      chmod: async (mode) => {
        await call("chmod");
        inode.mode = mode;
      },
      sync: async () => {
        await call("sync");
        inode.synced = inode.content;
      },
      close: async () => {
        await call("close");
        isOpen = false;
        this.openHandles -= 1;
      },
    };
  }

  /** Performs a short write for anything longer than 8 bytes. */
  #append(inode: Inode, bytes: Bytes): number {
    const wanted = bytes.length > 8 ? bytes.length - 3 : bytes.length;
    const written = Math.min(wanted, this.freeBytes, this.crashAfter);
    if (written === 0) throw systemError("ENOSPC");
    inode.content = Buffer.concat([inode.content, bytes.subarray(0, written)]);
    this.freeBytes -= written;
    this.crashAfter -= written;
    return written;
  }
}
