import type { Millis } from "../src/base/units.ts";
import { requestOnce } from "./load.ts";

/** Timeout for a status request to a proxy. */
export const statusTimeout: Millis = 1_000;

/** The address and ports on which a proxy listens. */
export interface ListenConfig {
  readonly ip: string;
  /** Port for client traffic. */
  readonly port: number;
  /** Port on which the demo queries the current backends. */
  readonly statusPort: number;
}

/** A proxy started by the demo, with the settings that keep it in sync with the cluster. */
export interface DemoProxy {
  /** Display name, such as `HAProxy 2.6.12`. */
  readonly title: string;
  /** The event handler's path relative to the package root, and its environment. */
  readonly handler: string;
  readonly env: Readonly<Record<string, string>>;
  /** The proxy's entry in `lb.json`, without `config` and `pools`. */
  readonly balancer: Readonly<Record<string, unknown>>;
  /** The file that the handler or the balancer writes. */
  readonly configFile: string;
  /**
   * Returns the `ip:port` of each live backend, as reported by the running proxy. Returns undefined
   * if it does not respond, which is normal during a reload.
   */
  served(): Promise<readonly string[] | undefined>;
}

/** Fetches the status port over a new connection. Returns undefined on error or timeout. */
export async function fetchStatus({ ip, statusPort }: ListenConfig): Promise<string | undefined> {
  const options = { host: ip, port: statusPort, agent: false };
  const response = await requestOnce(options, statusTimeout).catch(() => undefined);
  return response?.status === 200 ? response.body : undefined;
}
