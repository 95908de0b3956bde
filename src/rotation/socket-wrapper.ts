import type { Socket } from "node:net";
import { Duplex } from "node:stream";

/**
 * Hides a socket behind a plain stream. The HTTP client of Node.js refuses a socket
 * that has unread data, which would fail a service that greets first, such as MySQL or SMTP.
 *
 * `Duplex.from` does the same at a higher cost, which adds up in a large pool.
 */
export class SocketWrapper extends Duplex {
  readonly #socket: Socket;

  /** The caller remains responsible for closing `socket`. */
  constructor(socket: Socket) {
    super();
    this.#socket = socket;
    socket.on("data", (chunk) => {
      if (!this.push(chunk)) socket.pause();
    });
    socket.on("end", () => this.push(null));
    socket.on("error", (error) => this.destroy(error));
    socket.on("close", () => this.destroy());
    // Nothing may arrive before the HTTP client has taken the stream and starts to read.
    socket.pause();
  }

  override _read(): void {
    this.#socket.resume();
  }

  override _write(chunk: Buffer, _encoding: string, done: (error?: Error | null) => void): void {
    this.#socket.write(chunk, done);
  }
}
