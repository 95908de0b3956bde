import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { connect } from "node:net";
import { type DecodedResponse, decodeResponse, encodeQuery } from "./query-helpers.ts";

/** Creates a c-ares resolver that queries the server at `address`. */
export function createResolver(address: string): Resolver {
  const resolver = new Resolver({ timeout: 5_000, tries: 1 });
  resolver.setServers([address]);
  return resolver;
}

/** Sends a `TYPE name` query over UDP and resolves with the decoded response. */
export async function queryUdp(address: string, query: string): Promise<DecodedResponse> {
  const [host, port] = splitAddress(address);
  const socket = createSocket("udp4");
  socket.send(encodeQuery(query), port, host);
  const [bytes] = (await once(socket, "message")) as [Buffer];
  socket.close();
  return decodeResponse(bytes);
}

/**
 * Pipelines all `queries` over one TCP connection and resolves with the first `count` responses.
 */
export async function queryTcp(
  address: string,
  queries: readonly string[],
  count = queries.length,
): Promise<DecodedResponse[]> {
  const [host, port] = splitAddress(address);
  const socket = connect({ host, port });
  const frames = queries.map((query) => addLengthPrefix(encodeQuery(query)));
  socket.write(Buffer.concat(frames));
  const responses: DecodedResponse[] = [];
  let buffered: Buffer = Buffer.alloc(0);
  for await (const chunk of socket) {
    buffered = Buffer.concat([buffered, chunk]);
    while (buffered.length >= 2 && buffered.length >= 2 + buffered.readUInt16BE(0)) {
      const end = 2 + buffered.readUInt16BE(0);
      responses.push(decodeResponse(buffered.subarray(2, end)));
      buffered = buffered.subarray(end);
    }
    if (responses.length >= count) break;
  }
  return responses;
}

function addLengthPrefix(bytes: Buffer): Buffer {
  return Buffer.concat([Buffer.from([bytes.length >> 8, bytes.length & 255]), bytes]);
}

export function splitAddress(address: string): [host: string, port: number] {
  const [host = "", port] = address.split(":");
  return [host, Number(port)];
}
