import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { onTestFinished } from "vitest";
import { eventually } from "../harness/waiting.ts";

/** A raw TCP client for sending arbitrary bytes to the HTTP server. */
export class RawHttpClient {
  readonly socket: Socket;
  text = "";
  readonly closed: Promise<unknown>;

  private constructor(socket: Socket) {
    this.socket = socket;
    this.closed = new Promise((resolve) => socket.once("close", resolve));
    socket.setEncoding("utf8");
    socket.on("data", (chunk: string) => {
      this.text += chunk;
    });
    socket.on("error", () => {});
    onTestFinished(() => {
      socket.destroy();
    });
  }

  /** Connects to `address`, given as `ip:port`. */
  static async open(address: string): Promise<RawHttpClient> {
    const [host, port] = address.split(":");
    const socket = connect(Number(port), host);
    await once(socket, "connect");
    return new RawHttpClient(socket);
  }

  send(text: string): void {
    this.socket.write(text);
  }

  /** The status codes of all responses received so far. */
  get statuses(): number[] {
    return [...this.text.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map(([, status]) => Number(status));
  }

  waitForResponses(count = 1): Promise<unknown> {
    return eventually(`${count} answers have come`, () => this.statuses.length >= count, {
      interval: 5,
      last: () => this.text,
    });
  }
}

/** Formats a GET request without a body. */
export function formatGetRequest(path: string, headers = ""): string {
  return `GET ${path} HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n`;
}
