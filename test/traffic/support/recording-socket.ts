import { once } from "node:events";
import { connect, createServer, type Server } from "node:net";

/** A proxy for a Unix socket that records everything that clients send. */
export class RecordingSocket {
  readonly #server: Server;
  readonly #chunks: Buffer[] = [];

  private constructor(server: Server) {
    this.#server = server;
  }

  /** Listens on `path` and forwards connections to `target`. */
  static async open(path: string, target: string): Promise<RecordingSocket> {
    const server = createServer({ allowHalfOpen: true });
    const recording = new RecordingSocket(server);
    server.on("connection", (client) => {
      const proxy = connect({ path: target, allowHalfOpen: true });
      client.on("data", (chunk: Buffer) => recording.#chunks.push(chunk));
      client.pipe(proxy).pipe(client);
      // If either side fails, close the other.
      client.once("error", () => proxy.destroy());
      proxy.once("error", () => client.destroy());
    });
    server.listen(path);
    await once(server, "listening");
    return recording;
  }

  /** Everything that clients have sent so far. */
  get sent(): string {
    return Buffer.concat(this.#chunks).toString();
  }

  async close(): Promise<void> {
    this.#server.close();
    await once(this.#server, "close");
  }
}
