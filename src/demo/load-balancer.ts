import type { Millis } from "../base/units.js";
import { requestOnce } from "./load.js";

/** How long a proxy may take to answer a question about itself. */
export const answerBound: Millis = 1_000;

/** Where a proxy listens. */
export interface Listen {
  readonly ip: string;
  /** For the users of the web nodes. */
  readonly port: number;
  /** For the demo: what does it serve? */
  readonly statusPort: number;
}

/** A load balancer that the demo started, and how to have it follow the cluster. */
export interface DemoProxy {
  /** `HAProxy 2.6.12`. */
  readonly title: string;
  /** The event handler for the agent beside it, by its path in the package, and its environment. */
  readonly handler: string;
  readonly env: Readonly<Record<string, string>>;
  /** The file that the handler writes. */
  readonly written: string;
  /**
   * The `ip:port` of each backend that it really serves, as the running process tells; undefined if
   * it does not answer, which is normal while it reloads.
   */
  served(): Promise<readonly string[] | undefined>;
}

/** What the status port says, on a connection of its own; undefined if there is no answer in time. */
export async function askStatus({ ip, statusPort }: Listen): Promise<string | undefined> {
  const options = { host: ip, port: statusPort, agent: false };
  const answer = await requestOnce(options, answerBound).catch(() => undefined);
  return answer?.status === 200 ? answer.body : undefined;
}
