import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { MsgpackStreamReader, packMsgpackValues } from "../../../src/rpc/framing.ts";

/**
 * A decoded value in a form that is easy to assert on: maps become objects and bytes become
 * `hex:...`.
 */
export type PlainValue =
  null | boolean | number | bigint | string | PlainValue[] | { [key: string]: PlainValue };

/** A low-level RPC client that sends arbitrary values and returns the decoded responses. */
export class RawRpcClient {
  readonly #socket: Socket;
  readonly #reader = new MsgpackStreamReader(64 * 1024 * 1024);
  readonly #values: PlainValue[] = [];
  #wake: () => void = () => {};
  #closed = false;
  readonly #chunks: Buffer[] = [];

  static async connect(
    port: number,
    options: { allowHalfOpen?: boolean; host?: string } = {},
  ): Promise<RawRpcClient> {
    const socket = connect({ host: "127.0.0.1", port, ...options });
    await once(socket, "connect");
    return new RawRpcClient(socket);
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("data", (chunk: Buffer) => {
      this.#chunks.push(chunk);
      this.#reader.feed(chunk);
      for (let item = this.#reader.next(); item !== undefined; item = this.#reader.next()) {
        this.#values.push(toPlainValue(item.value));
      }
      this.#wake();
    });
    socket.on("error", () => {});
    socket.on("close", () => {
      this.#closed = true;
      this.#wake();
    });
  }

  /** All bytes received so far. */
  get bytes(): Buffer {
    return Buffer.concat(this.#chunks);
  }

  write(bytes: Uint8Array): this {
    this.#socket.write(bytes);
    return this;
  }

  send(...values: readonly unknown[]): this {
    return this.write(packMsgpackValues(...values));
  }

  /** Sends a request header, followed by `body` if it is defined. */
  request(Command: string, Seq: number | bigint, body?: object): this {
    return body === undefined ? this.send({ Command, Seq }) : this.send({ Command, Seq }, body);
  }

  /** Performs the handshake as request 1 and consumes the response. */
  async handshake(): Promise<this> {
    await this.request("handshake", 1, { Version: 1 }).read(1);
    return this;
  }

  /** Returns the next `count` values. Rejects if the connection closes first. */
  async read(count: number): Promise<PlainValue[]> {
    while (this.#values.length < count) {
      if (this.#closed) throw new Error(`closed after ${JSON.stringify(this.#values)}`);
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.#values.splice(0, count);
  }

  /** Waits for the server to close the connection and returns the unread values. */
  async readUntilClose(): Promise<PlainValue[]> {
    while (!this.#closed) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.#values.splice(0);
  }

  /** Stops reading from the socket. */
  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /** Half-closes the connection. */
  end(): void {
    this.#socket.end();
  }

  destroy(): void {
    this.#socket.destroy();
  }
}

/** Returns the header of a successful response. */
export const ok = (Seq: number): PlainValue => ({ Error: "", Seq });

function toPlainValue(value: unknown): PlainValue {
  if (value instanceof Map) {
    return Object.fromEntries([...value].map(([key, item]) => [String(key), toPlainValue(item)]));
  }
  if (value instanceof Uint8Array) return `hex:${Buffer.from(value).toString("hex")}`;
  return Array.isArray(value) ? value.map(toPlainValue) : (value as PlainValue);
}
