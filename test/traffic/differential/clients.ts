import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { withDeadline } from "../../support/harness/waiting.ts";

export const frontendPort = 8000;

/** What a client sees of one response. */
export interface Reply {
  /** Name of the server that responded, or the status line if the proxy itself did. */
  readonly origin: string;
  /** How the proxy reached the server. */
  readonly transport: string;
  readonly cookie: string | undefined;
}

/**
 * Sends one request as the client with the number `client`, which determines the source address,
 * path, query and header that hashing algorithms use.
 */
export async function sendRequest(
  protocol: "tcp" | "udp",
  ip: string,
  client: number,
  cookie?: string,
): Promise<Reply> {
  // nginx's `ip_hash` uses only the first three octets.
  const source = `127.${220 + (client % 7)}.${client % 251}.${1 + ((client * 37) % 253)}`;
  const headers = [`Host: shop`, `X-Key: ${client * 7919}`, "Connection: close"];
  if (cookie !== undefined) headers.push(`Cookie: ${cookie}`);
  const request = `GET /item/${client * 31}?key=${client * 131} HTTP/1.1\r\n${headers.join("\r\n")}\r\n\r\n`;
  const exchange = protocol === "udp" ? exchangeUdp : exchangeTcp;
  const response = await withDeadline("a request", 30_000, exchange(source, ip, request));
  const [, origin = response.split("\r\n")[0] ?? "", transport = ""] =
    /origin=(\S+) (.*)/.exec(response) ?? [];
  return { origin, transport, cookie: /^set-cookie: ([^;\r]+)/im.exec(response)?.[1] };
}

function exchangeTcp(localAddress: string, host: string, request: string): Promise<string> {
  const socket = connect({ host, port: frontendPort, localAddress });
  socket.write(request);
  return text(socket).catch(({ code }) => code);
}

async function exchangeUdp(source: string, host: string, request: string): Promise<string> {
  const socket = createSocket("udp4").bind(0, source);
  socket.send(request, frontendPort, host);
  const [response] = await once(socket, "message").finally(() => socket.close());
  return String(response);
}
