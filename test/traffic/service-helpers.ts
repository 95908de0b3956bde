import { type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";

export interface Target {
  readonly host: string;
  readonly port: number;
}

/** Sends a request with the given Host header, and returns as soon as the response starts. */
export function openRequest(target: Target, host: string, path = "/"): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    request({ ...target, path, agent: false, headers: { host } }, resolve)
      .once("error", reject)
      .end();
  });
}

/** Returns the trimmed body of a successful response for `host`, or else its status code. */
export async function fetchHost(target: Target, host: string): Promise<string | number> {
  const response = await openRequest(target, host);
  const body = await text(response);
  return response.statusCode === 200 ? body.trim() : (response.statusCode ?? 0);
}
