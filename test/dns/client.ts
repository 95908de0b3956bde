import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { connect } from "node:net";
import { type Heard, heard, question } from "./asking.js";

/** Creates a c-ares resolver that queries the server at `address`. */
export function resolverAt(address: string): Resolver {
  const resolver = new Resolver({ timeout: 5_000, tries: 1 });
  resolver.setServers([address]);
  return resolver;
}

/** Sends a `TYPE name` query over UDP and resolves with the decoded response. */
export async function askUdp(address: string, text: string): Promise<Heard> {
  const [host, port] = splitAddress(address);
  const socket = createSocket("udp4");
  socket.send(question(text), port, host);
  const [bytes] = (await once(socket, "message")) as [Buffer];
  socket.close();
  return heard(bytes);
}

/**
 * Pipelines all `queries` over one TCP connection and resolves with the first `count` responses.
 */
export async function askTcp(
  address: string,
  texts: readonly string[],
  count = texts.length,
): Promise<Heard[]> {
  const [host, port] = splitAddress(address);
  const socket = connect({ host, port });
  const frames = texts.map((text) => framed(question(text)));
  socket.write(Buffer.concat(frames));
  const answers: Heard[] = [];
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of socket) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 2 && rest.length >= 2 + rest.readUInt16BE(0)) {
      const end = 2 + rest.readUInt16BE(0);
      answers.push(heard(rest.subarray(2, end)));
      rest = rest.subarray(end);
    }
    if (answers.length >= count) break;
  }
  return answers;
}

function framed(bytes: Buffer): Buffer {
  return Buffer.concat([Buffer.from([bytes.length >> 8, bytes.length & 255]), bytes]);
}

export function splitAddress(address: string): [host: string, port: number] {
  const [host = "", port] = address.split(":");
  return [host, Number(port)];
}
