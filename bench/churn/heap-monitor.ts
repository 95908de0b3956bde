import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";

/** A statsd server that reads an agent's heap size from its `runtime.alloc_bytes` gauge. */
export class HeapMonitor {
  readonly #socket: Socket;
  #lowestBytes: number | undefined;

  static async listen(): Promise<HeapMonitor> {
    const socket = createSocket("udp4").bind(0, "127.0.0.1");
    await once(socket, "listening");
    return new HeapMonitor(socket);
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("message", (packet) => {
      const bytes = /runtime\.alloc_bytes:([\d.]+)\|g/.exec(String(packet))?.[1];
      if (bytes === undefined) return;
      this.#lowestBytes = Math.min(this.#lowestBytes ?? Number.POSITIVE_INFINITY, Number(bytes));
    });
  }

  /** The value for the agent's `statsd_addr`. */
  get address(): string {
    return `127.0.0.1:${this.#socket.address().port}`;
  }

  /**
   * Returns the smallest heap size in MiB since the last call, or NaN if none was reported. The
   * smallest size contains the least garbage.
   */
  takeLowest(): number {
    const bytes = this.#lowestBytes ?? Number.NaN;
    this.#lowestBytes = undefined;
    return bytes / 1_048_576;
  }

  close(): void {
    this.#socket.close();
  }
}
