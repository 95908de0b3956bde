import { defaultWaitTimeout, eventually } from "#harness/waiting.js";
import { HttpConnection } from "./http-connection.js";
import type { LoadOptions } from "./load-client.js";

/**
 * Requests `/` from a virtual host. Returns the name of the server that responded, or the reason for
 * the failure, such as `status 404`.
 */
export async function requestHost(target: LoadOptions["target"], host: string): Promise<string> {
  const connection = new HttpConnection(target);
  const request = { method: "GET", path: "/", host, keepAlive: false } as const;
  const outcome = await connection.send(request, defaultWaitTimeout);
  connection.destroy();
  return outcome.kind === "answer" ? outcome.server : outcome.detail;
}

/** Waits until {@link requestHost} returns `expected`. */
export async function waitForResponse(
  target: LoadOptions["target"],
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
