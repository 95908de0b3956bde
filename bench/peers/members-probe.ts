import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { rpcPort } from "#kit/agent-program.js";
import { withDeadline } from "#kit/waiting.js";
import { packValues, ValueReader } from "#rpc/framing.js";

/** A fixed sequence number keeps all responses the same length. */
const seq = 7;

const longestAnswer = 64 * 1_048_576;
const answerLimit = 10_000;

/**
 * Times the `members` RPC without decoding the response, because decoding thousands of members
 * takes longer than the agent needs to send them. The response length is measured once and then
 * used to detect the end.
 */
export class MembersProbe {
  readonly #socket: Socket;
  readonly #request = packValues({ Command: "members", Seq: seq });
  #answerBytes = 0;
  /** Bytes still expected for the response in flight. */
  #missing = 0;
  #arrived: () => void = () => {};

  static async connect(ip: string): Promise<MembersProbe> {
    const socket = connect({ host: ip, port: rpcPort, noDelay: true });
    await once(socket, "connect");
    const probe = new MembersProbe(socket);
    socket.write(packValues({ Command: "handshake", Seq: 0 }, { Version: 1 }));
    await probe.#read(1);
    await probe.#learn();
    socket.on("data", (chunk: Buffer) => {
      probe.#missing -= chunk.length;
      if (probe.#missing <= 0) probe.#arrived();
    });
    return probe;
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Size of one response. */
  get answerBytes(): number {
    return this.#answerBytes;
  }

  /** Sends one request and returns the time in ms until the response is complete. */
  async ask(): Promise<number> {
    const arrived = new Promise<void>((resolve) => {
      this.#arrived = resolve;
    });
    this.#missing = this.#answerBytes;
    const begin = performance.now();
    this.#socket.write(this.#request);
    await withDeadline("an answer", answerLimit, arrived);
    return performance.now() - begin;
  }

  close(): void {
    this.#socket.destroy();
  }

  async #learn(): Promise<void> {
    this.#socket.write(this.#request);
    this.#answerBytes = await this.#read(2);
  }

  /** Reads `values` msgpack values and resolves with their total size in bytes. */
  async #read(values: number): Promise<number> {
    const reader = new ValueReader(longestAnswer);
    let bytes = 0;
    let left = values;
    while (left > 0) {
      const [chunk] = (await withDeadline(
        "an answer",
        answerLimit,
        once(this.#socket, "data"),
      )) as [Buffer];
      bytes += chunk.length;
      reader.feed(chunk);
      while (left > 0 && reader.next() !== undefined) left -= 1;
    }
    return bytes;
  }
}
