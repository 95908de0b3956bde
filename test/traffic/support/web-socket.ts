import { once } from "node:events";
import { get } from "node:http";
import type { Socket } from "node:net";
import type { LoadOptions } from "./load-client.ts";

/** Rejects if the response does not switch protocols. */
export function openWebSocket(target: LoadOptions["target"], host: string): Promise<Socket> {
  const headers = {
    host,
    connection: "Upgrade",
    upgrade: "websocket",
    "sec-websocket-version": "13",
    "sec-websocket-key": Buffer.alloc(16).toString("base64"),
  };
  return new Promise((resolve, reject) => {
    get({ ...target, headers, agent: false })
      .once("upgrade", (_response, socket) => resolve(socket.setEncoding("utf8")))
      .once("response", ({ statusCode }) => reject(new Error(`no upgrade: status ${statusCode}`)))
      .once("error", reject);
  });
}

/** Returns what the server sends back, or undefined if the connection is closed. */
export async function echo(socket: Socket, message: string): Promise<string | undefined> {
  if (!socket.writable) return undefined;
  socket.write(message);
  const [reply] = await Promise.race([once(socket, "data"), once(socket, "end")]);
  return reply;
}
