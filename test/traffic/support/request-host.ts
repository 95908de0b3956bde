import { get, type IncomingMessage } from "node:http";
import { defaultWaitTimeout, eventually } from "../../support/harness/waiting.ts";
import { HttpConnection } from "./http-connection.ts";
import type { LoadOptions } from "./load-client.ts";

type Target = LoadOptions["target"];

/**
 * Requests `/` from a virtual host. Returns the name of the server that responded, or the reason for
 * the failure, such as `status 404`.
 */
export async function requestHost(target: Target, host: string): Promise<string> {
  const connection = new HttpConnection(target);
  const request = { method: "GET", path: "/", host, keepAlive: false } as const;
  const outcome = await connection.send(request, defaultWaitTimeout);
  connection.destroy();
  return outcome.kind === "answer" ? outcome.server : outcome.detail;
}

/**
 * Waits until {@link requestHost} returns `expected`. A single request is not enough after a reload,
 * because the outgoing worker briefly accepts connections.
 */
export async function waitForResponse(
  target: Target,
  host: string,
  expected: string,
): Promise<void> {
  let last = "";
  const matches = async (): Promise<boolean> => {
    last = await requestHost(target, host);
    return last === expected;
  };
  await eventually(`${host} responds with ${expected}`, matches, {
    interval: 20,
    last: () => last,
  });
}

/** Requests `path` from a virtual host, and returns as soon as the response starts. */
export function openRequest(target: Target, host: string, path: string): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    get({ ...target, path, agent: false, headers: { host } }, resolve).once("error", reject);
  });
}
