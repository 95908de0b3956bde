import type { Socket } from "node:net";
import type { Millis } from "../base/units.js";

/** Lazily encodes a record. Called only when the socket can accept it. */
export type Encode = () => Uint8Array;

/**
 * The non-blocking write side of an RPC connection.
 *
 * Responses are written immediately, and the session applies backpressure by not reading the next
 * request until the socket has drained. Subscription records arrive at any time, so each {@link
 * RecordQueue} buffers a bounded number while the socket is full and drops the rest.
 */
export class Outlet {
  readonly #socket: Socket;
  /** The open subscription queues. */
  readonly feeds = new Set<OutletFeed>();
  /** Whether the socket is corked until the end of the current tick. */
  #holds = false;
  /**
   * Resolves the pending {@link ready} call. There is at most one, because a session serves
   * requests sequentially.
   */
  #wake: () => void = () => {};

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("drain", () => {
      this.#wake();
      this.pump();
    });
    socket.on("close", () => this.#wake());
  }

  send(bytes: Uint8Array): void {
    if (this.#socket.writable) this.#socket.write(bytes);
  }

  /** Resolves when the socket has drained or closed. */
  async ready(): Promise<void> {
    if (!this.#socket.writableNeedDrain || this.#socket.destroyed) return;
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
  }

  /** Resolves when all written data has been flushed to the kernel, or after `timeout`. */
  async flushed(limit: Millis): Promise<void> {
    if (!this.#socket.writable) return;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, limit);
      this.#socket.write("", () => {
        clearTimeout(timer);
        resolve();
      });
    });
  }

  /** Writes queued records round-robin until the socket is full. */
  pump(): void {
    this.#hold();
    let wrote = true;
    while (wrote) {
      wrote = false;
      for (const feed of this.feeds) {
        if (this.#socket.writableNeedDrain || !this.#socket.writable) break;
        const encode = feed.take();
        if (encode === undefined) continue;
        this.#write(encode());
        wrote = true;
      }
    }
  }

  /**
   * Batches writes, because gossip delivers records in bursts and a system call costs more than a
   * record.
   */
  #hold(): void {
    if (this.#holds) return;
    this.#holds = true;
    this.#socket.cork();
    process.nextTick(() => {
      this.#holds = false;
      this.#socket.uncork();
    });
  }

  #write(bytes: Uint8Array): void {
    const { writableHighWaterMark, writableLength } = this.#socket;
    if (writableLength + bytes.length >= writableHighWaterMark) {
      // Flush first, or the corked data would trigger backpressure as if the client were slow.
      this.#socket.uncork();
      this.#socket.cork();
    }
    this.#socket.write(bytes);
  }
}

/** A bounded queue of one subscription's records that wait to be written. */
export class OutletFeed {
  readonly #outlet: Outlet;
  /**
   * Holds at most `capacity` records plus a final one. Records pushed while it is full are dropped.
   */
  readonly #waiting: Encode[] = [];
  readonly #capacity: number;
  readonly #onDropped: (count: number, over: boolean) => void;
  #dropped = 0;
  #concluded = false;

  /**
   * `onDropped` is called when the queue starts dropping records, and again with the total and
   * `caughtUp` set once the client has caught up.
   */
  constructor(outlet: Outlet, capacity: number, onDropped: (count: number, over: boolean) => void) {
    this.#outlet = outlet;
    this.#capacity = capacity;
    this.#onDropped = onDropped;
  }

  /**
   * Starts writing records, beginning with those already queued. The session calls this after
   * sending the response.
   */
  open(): void {
    this.#outlet.feeds.add(this);
    this.#outlet.pump();
  }

  close(): void {
    this.#concluded = true;
    this.#outlet.feeds.delete(this);
    this.#waiting.length = 0;
    this.#concludeDrops();
  }

  push(encode: Encode): void {
    if (this.#concluded) return;
    if (this.#waiting.length >= this.#capacity) {
      this.#dropped += 1;
      if (this.#dropped === 1) this.#onDropped(1, false);
      return;
    }
    this.#waiting.push(encode);
    this.#outlet.pump();
  }

  /** Enqueues a final record regardless of capacity, and ignores all later ones. */
  conclude(encode: Encode): void {
    if (this.#concluded) return;
    this.#concluded = true;
    this.#waiting.push(encode);
    this.#outlet.pump();
  }

  take(): Encode | undefined {
    const encode = this.#waiting.shift();
    if (this.#waiting.length > 0) return encode;
    if (encode !== undefined) this.#concludeDrops();
    if (this.#concluded) this.#outlet.feeds.delete(this);
    return encode;
  }

  #concludeDrops(): void {
    const count = this.#dropped;
    this.#dropped = 0;
    if (count > 0) this.#onDropped(count, true);
  }
}
