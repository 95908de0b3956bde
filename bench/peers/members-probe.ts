import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { MsgpackStreamReader, packMsgpackValues } from "../../src/rpc/framing.ts";
import { rpcPort } from "../../test/support/harness/agent-process.ts";
import { withDeadline } from "../../test/support/harness/waiting.ts";

/** A fixed sequence number keeps all responses the same length. */
const seq = 7;

const maxResponseBytes = 64 * 1_048_576;
const responseTimeout = 10_000;

/**
 * Times the `members` RPC without decoding the response, because decoding thousands of members
 * takes longer than the agent needs to send them. The response length is measured once and then
 * used to detect the end.
 */
export class MembersProbe {
  readonly #socket: Socket;
  readonly #request = packMsgpackValues({ Command: "members", Seq: seq });
  #responseBytes = 0;
  /** Bytes still expected for the response in flight. */
  #remainingBytes = 0;
  #onResponse: () => void = () => {};

  static async connect(ip: string): Promise<MembersProbe> {
    const socket = connect({ host: ip, port: rpcPort, noDelay: true });
    await once(socket, "connect");
    const probe = new MembersProbe(socket);
    socket.write(packMsgpackValues({ Command: "handshake", Seq: 0 }, { Version: 1 }));
    await probe.#read(1);
    await probe.#measureResponseSize();
    socket.on("data", (chunk: Buffer) => {
      probe.#remainingBytes -= chunk.length;
      if (probe.#remainingBytes <= 0) probe.#onResponse();
    });
    return probe;
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Size of one response. */
  get responseBytes(): number {
    return this.#responseBytes;
  }

  /** Sends one request and returns the time in ms until the response is complete. */
  async measure(): Promise<number> {
    const arrived = new Promise<void>((resolve) => {
      this.#onResponse = resolve;
    });
    this.#remainingBytes = this.#responseBytes;
    const startedAt = performance.now();
    this.#socket.write(this.#request);
    await withDeadline("a members response", responseTimeout, arrived);
    return performance.now() - startedAt;
  }

  close(): void {
    this.#socket.destroy();
  }

  async #measureResponseSize(): Promise<void> {
    this.#socket.write(this.#request);
    this.#responseBytes = await this.#read(2);
  }

  /** Reads `values` msgpack values and resolves with their total size in bytes. */
  async #read(values: number): Promise<number> {
    const reader = new MsgpackStreamReader(maxResponseBytes);
    let bytes = 0;
    let remaining = values;
    while (remaining > 0) {
      const [chunk] = (await withDeadline(
        "a members response",
        responseTimeout,
        once(this.#socket, "data"),
      )) as [Buffer];
      bytes += chunk.length;
      reader.feed(chunk);
      while (remaining > 0 && reader.next() !== undefined) remaining -= 1;
    }
    return bytes;
  }
}
